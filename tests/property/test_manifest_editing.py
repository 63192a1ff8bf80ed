"""A manifest that is made from an older one and changes.

If a test here fails, an invalid manifest can exist, or an edit gives another id than a fresh scan.
"""

from __future__ import annotations

import copy
import pickle
import random
from copy import replace

import pytest

from peer.content import editing
from peer.content.editing import edited
from peer.content.manifest import FileEntry, Kind, Manifest, Symlink, content_id, decode
from tracker_raft.errors import BadRequest

PIECE = 16 * 1024
NAMES = ["a", "a.b", "a0", "b", "é", "\uffff", "\U0001f600"]


def some_path(chance: random.Random) -> str:
    if chance.random() < 0.02:
        return chance.choice(["", "a//b", "../a", "a\0", "\ud800", "x" * 256])
    return "/".join(chance.choices(NAMES, k=chance.randint(1, 3)))


def some_file(chance: random.Random, path: str) -> FileEntry:
    pieces = chance.randint(0, 2)
    hashes = chance.randbytes(32 * pieces + (chance.random() < 0.02))
    return FileEntry(path, pieces * PIECE, chance.random() < 0.5, hashes)


def one_file(path: str, fill: bytes = b"h") -> FileEntry:
    return FileEntry(path, 1, False, fill * 32)


@pytest.mark.parametrize("entries_per_search", [0, editing.ENTRIES_PER_SEARCH])
def test_an_edit_gives_what_the_constructor_gives(
    entries_per_search: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(editing, "ENTRIES_PER_SEARCH", entries_per_search)
    chance, old, refused = random.Random(1), Manifest(Kind.TREE, PIECE, ()), 0
    for _ in range(1000):
        files = [some_file(chance, some_path(chance)) for _ in range(chance.randint(0, 2))]
        removed = [one.path for one in old.files if chance.random() < 0.05] + [some_path(chance)]
        directories = [one for one in old.directories if chance.random() < 0.9]
        links = [one for one in old.links if chance.random() < 0.9]
        if chance.random() < 0.3:
            directories.append(chance.choice([some_path(chance), *directories[:1]]))
        if chance.random() < 0.3:
            links.append(Symlink(some_path(chance), chance.choice(["a", "../a"])))
        by_path = {one.path: one for one in old.files if one.path not in removed}
        by_path |= {one.path: one for one in files}
        try:
            expected = Manifest(
                Kind.TREE,
                PIECE,
                tuple(by_path[path] for path in sorted(by_path)),
                tuple(sorted(directories)),
                tuple(sorted(links, key=lambda link: link.path)),
            )
        except BadRequest:
            refused += 1
            with pytest.raises(BadRequest):
                edited(old, files, removed, directories, links)
            continue
        old = edited(old, files, removed, directories, links)
        assert old == expected
        assert old.id == content_id(expected.encode())
        assert vars(old.pieces) == vars(expected.pieces)
    assert 200 < refused < 800


def test_unchanged_entries_are_shared_and_directories_and_links_stay() -> None:
    files = tuple(one_file(f"f{number:02}") for number in range(20))
    old = Manifest(Kind.TREE, PIECE, files, ("d",), (Symlink("l", "d"),))
    new = edited(old, [one_file("f00", b"x")])
    assert all(one is other for one, other in zip(new.files[1:], files[1:], strict=True))
    assert new == replace(old, files=(one_file("f00", b"x"), *files[1:]))


def test_a_single_file_stays_a_single_file() -> None:
    old = Manifest(Kind.FILE, PIECE, (one_file(""),))
    assert edited(old, [one_file("", b"x")]).files == (one_file("", b"x"),)
    for files, removed in ([one_file("a")], []), ([one_file("a")], [""]), ([], [""]):
        with pytest.raises(BadRequest, match="exactly one file"):
            edited(old, files, removed)


def test_the_encoding_is_made_once_and_is_no_part_of_the_value() -> None:
    manifest = Manifest(Kind.FILE, PIECE, (one_file(""),))
    pickled, encoded = pickle.dumps(manifest), manifest.encode()
    assert manifest.encode() is encoded
    assert decode(encoded).encode() is encoded
    assert manifest.id == content_id(encoded)
    assert pickle.dumps(manifest) == pickled
    assert copy.deepcopy(manifest) == manifest
    other = replace(manifest, files=(one_file("", b"x"),))
    assert other.id == decode(other.encode()).id != manifest.id
