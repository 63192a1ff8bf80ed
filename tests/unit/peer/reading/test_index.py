"""Finding and listing the files of a content, and who may read a name."""

import pytest

from peer.content.manifest import FileEntry, Kind, Manifest, Symlink
from peer.gateways.access import Access
from peer.reading.index import Index
from tracker_raft.errors import NotFound

PATHS = ["a b", "a.txt", "a/b/c", "a/b/d", "a/e", "a0", "z/\uffff", "z/\U0010ffff/x", "é"]
LINKS = (Symlink("dir", "a"), Symlink("file", "a/e"), Symlink("nowhere", "none"))
FILES = tuple(FileEntry(path, 0, False, b"") for path in PATHS)
INDEX = Index(Manifest(Kind.TREE, 512 * 1024, FILES, links=LINKS))


@pytest.mark.parametrize("delimiter", ["", "/", "/b", "."])
@pytest.mark.parametrize("prefix", ["", "a", "a/", "z/", "none"])
def test_a_walk_goes_on_behind_any_path(prefix, delimiter):
    found = set()
    for path in (one for one in [*PATHS, "file"] if one.startswith(prefix)):
        head, cut, _ = path[len(prefix) :].partition(delimiter or "\0")
        found.add(prefix + head + cut)
    for after in ["", *PATHS, *found]:
        walked = [one.path for one in INDEX.walk(prefix, after=after, delimiter=delimiter)]
        assert walked == sorted((one for one in found if one > after), key=str.encode)


def test_links_are_followed():
    assert INDEX.file("file").path == INDEX.file("dir/e").path == "a/e"


@pytest.mark.parametrize("path", ["", "a", "dir", "nowhere", "a/e/", "a//e", "a/../a0", "\udcff"])
def test_what_is_no_file(path):
    with pytest.raises(NotFound, match="has no file"):
        INDEX.file(path)


def test_an_opened_prefix_has_whole_segments_and_no_ids():
    access = Access(opened=["models/", "ab" * 32])
    assert all(map(access.is_opened, ["models", "models/a", "models@v1", "models/a@stable"]))
    assert not any(map(access.is_opened, ["models2/a", "data/models", "ab" * 32]))
