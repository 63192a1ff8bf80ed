"""A row of ``ls`` stays readable beside hundreds of tags."""

from peer.cli.names import _notes
from tracker_raft import FileRecord


def notes_of_the_newest(count):
    tags = tuple(sorted((f"build-{number}", number) for number in range(1, count + 1)))
    return _notes(FileRecord("m", count, bytes(32), 1, 99, 16384, tags=tags))


def test_few_tags_are_all_named_and_many_are_counted():
    assert notes_of_the_newest(2) == "build-1=v1 build-2=v2"
    assert notes_of_the_newest(300) == "build-300=v300 (299 tags on other versions; see --versions)"
