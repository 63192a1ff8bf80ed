"""A job means the same for every version, and clashes with other changes to its paths."""

import pytest

from peer.content.manifest import FileEntry, Kind, Manifest
from peer.fleet.pushing.edits import Edits, files_of
from tracker_raft.errors import Conflict


def tree(text, empty=()):
    pairs = (one.split("=") for one in text.split())
    files = tuple(FileEntry(path, 1, False, value.encode() * 32) for path, value in pairs)
    return Manifest(Kind.TREE, 1 << 19, files, empty)


def test_a_job_removes_what_matches_and_then_adds_all_its_files():
    edits = Edits(tree("a=1 b=2 d/x=2 old/z=2"), ["old"])
    theirs = tree("a=3 c=3 old/x=1 old/y=3", ("d",))
    assert edits.applied(theirs) == tree("a=1 b=2 c=3 d/x=2 old/z=2")
    assert edits.after(files_of(theirs)) == files_of(edits.applied(theirs))


def test_a_job_removes_only_the_form_of_an_accent_that_it_spells():
    twins = tree("e\u0301=1 \u00e9=2")
    assert Edits(tree(""), ["e\u0301"]).applied(twins) == tree("\u00e9=2")


@pytest.mark.parametrize(
    ("theirs", "path"),
    [("a=3 b=1 s=1", "a"), ("b=1 s=1", "a"), ("a=1 b=3 s=1", "b"), ("a=1 b=1", "s"),
     ("a=1 b=1 s=1 x/b=3", "x/b"), ("a=2 c=2 s=1 z=3", None), ("a=1 b=1 s=1 z=3", None)],
)  # fmt: skip
def test_a_clash_names_the_path(theirs, path):
    edits = Edits(tree("a=2 c=2 s=1"), ["b"])
    assert edits.clash(files_of(tree("a=1 b=1 s=1")), files_of(tree(theirs))) == path


def test_a_file_gives_way_to_a_directory_only_on_request():
    with pytest.raises(Conflict, match="'a'"):
        Edits(tree("a/x=1")).applied(tree("a=1"))
    assert Edits(tree("a/x=1"), ["a"]).applied(tree("a=1")) == tree("a/x=1")
