"""The changes of two pushes merge unless they disagree about a path."""

import pytest

from peer.content.edits import Edits
from peer.content.manifest import FileEntry, Kind, Manifest
from tracker_raft.errors import BadRequest, Conflict


def tree(text, empty=()):
    pairs = (one.split("=") for one in text.split())
    files = tuple(FileEntry(path, 1, False, value.encode() * 32) for path, value in pairs)
    return Manifest(Kind.TREE, 1 << 19, files, empty)


def test_a_push_changes_only_what_differed_from_its_base():
    edits = Edits(tree("a=1 b=1 old/x=1", ("d",)), tree("a=1 b=2 d/x=2"), ["old"])
    assert edits.applied(tree("a=3 b=2 old/x=1 old/y=3", ("d",))) == tree("a=3 b=2 d/x=2 old/y=3")


@pytest.mark.parametrize(
    ("theirs", "path"), [("a=3 b=1", "a"), ("b=1", "a"), ("a=1 b=3", "b"), ("a=1 c/x=3", "c")]
)
def test_a_conflict_names_the_path(theirs, path):
    with pytest.raises(Conflict, match=f"'{path}'"):
        Edits(tree("a=1 b=1"), tree("a=2 c=2"), ["b"]).applied(tree(theirs))


def test_a_file_gives_way_to_a_directory_only_on_request():
    with pytest.raises(BadRequest, match="--remove"):
        Edits(tree("a=1"), tree("a/x=1"))
    assert Edits(tree("a=1"), tree("a/x=1"), ["a"]).applied(tree("a=1")) == tree("a/x=1")
