"""A manifest as a file system sees it."""

import random

import pytest

from peer.content.manifest import FileEntry, Kind, Manifest, Symlink, content_id
from peer.content.tree import FileTree, is_one_file
from tracker_raft.protocol.records import FileRecord

PIECE = 16 * 1024


def entry(path, size):
    return FileEntry(path, size, False, bytes(32 * -(-size // PIECE)))


@pytest.mark.parametrize(
    ("path", "found"),
    [
        ("", ""),
        ("a//b/./f", "a/b/f"),
        ("to-b/f", "a/b/f"),
        ("to-b/up/b", "a/b"),
        ("to-b/..", "a"),
        ("void", "void"),
        ("a/b/f/..", None),
        ("..", None),
        ("loop", None),
        ("a/x", None),
    ],
)
def test_where_a_path_leads(path, found):
    links = Symlink("a/b/up", ".."), Symlink("loop", "loop"), Symlink("to-b", "a/b")
    tree = FileTree(Manifest(Kind.TREE, PIECE, (entry("a/b/f", 1),), ("void",), links))
    assert tree.find(path) == found
    assert sorted(tree.children[""]) == ["a", "loop", "to-b", "void"]


def record(manifest):
    encoded = manifest.encode()
    return FileRecord("a", 1, content_id(encoded), manifest.size, len(encoded), PIECE)


def test_a_record_tells_an_empty_file_from_a_directory_without_bytes():
    for executable in (False, True):
        assert is_one_file(record(Manifest(Kind.FILE, PIECE, (FileEntry("", 0, executable, b""),))))
    for length in range(1, 12):  # one of these manifests is as long as that of a file
        assert not is_one_file(record(Manifest(Kind.TREE, PIECE, (), ("d" * length,))))


def test_a_record_tells_a_file_from_a_directory():
    chance = random.Random(1)
    for _ in range(300):
        sizes = [chance.randint(1, 2 ** chance.randint(1, 27)) for _ in range(chance.randint(1, 3))]
        files = tuple(entry(str(number), size) for number, size in enumerate(sizes))
        assert not is_one_file(record(Manifest(Kind.TREE, PIECE, files)))
        assert is_one_file(record(Manifest(Kind.FILE, PIECE, (entry("", sum(sizes)),))))
