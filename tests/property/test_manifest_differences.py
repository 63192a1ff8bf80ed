"""The difference between two manifests, and any bytes offered as one.

If a test here fails, an edit costs more than it changes, or a peer's bytes cost unbounded memory.
"""

from __future__ import annotations

import random
from copy import replace

import msgpack
import pytest
from manifest_edits import PIECE, entry, folder, renamed, some_edit

from peer.content import comparing
from peer.content.comparing import difference
from peer.content.difference import applied
from peer.content.editing import edited
from peer.content.manifest import FileEntry, Kind, Manifest, Symlink
from tracker_raft.errors import BadRequest

FOLDER = folder(1000)
HUGE = Manifest(Kind.FILE, PIECE, (entry("", 1, pieces=4096),))


def size_of(old: Manifest, new: Manifest) -> int:
    found = difference(old, new)
    assert applied(old, found, len(new.encode())).id == new.id
    return len(found)


def packed(*values: object) -> bytes:
    return b"".join(map(msgpack.packb, values))


def with_piece(file: FileEntry, piece: int, replaced: int = 1) -> FileEntry:
    hashes = file.hashes[: 32 * piece] + b"n" * 32 + file.hashes[32 * (piece + replaced) :]
    return replace(file, size=len(hashes) // 32 * PIECE, hashes=hashes)


@pytest.mark.parametrize("anchors_max", [2, comparing.ANCHORS_MAX])
def test_a_difference_leads_from_any_version_to_any_other(
    anchors_max: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(comparing, "ANCHORS_MAX", anchors_max)
    chance, versions = random.Random(anchors_max), [folder(30)]
    for _ in range(150):
        versions.append(some_edit(chance, versions[-1]))
        size_of(versions[-2], versions[-1])
        size_of(versions[-1], chance.choice(versions))


@pytest.mark.parametrize(
    "new",
    [
        FOLDER,
        edited(FOLDER, [entry(FOLDER.files[500].path, "other")]),
        edited(FOLDER, [entry("a new file", "new")]),
        edited(FOLDER, removed=[one.path for one in FOLDER.files[100:900]]),
        edited(FOLDER, directories=["empty"], links=[Symlink("link", "empty")]),
        renamed(FOLDER, "run000/", "zoo/first/"),
        renamed(FOLDER, "", "all/"),
        renamed(FOLDER, "run005/sample00500.csv", "a.txt"),
        edited(FOLDER, renamed(FOLDER, "", "copy/").files),
        replace(FOLDER, piece_bytes=2 * PIECE),
    ],
    ids=[
        "same",
        "edit",
        "add",
        "remove",
        "links",
        "directory",
        "all",
        "file",
        "copy",
        "pieces",
    ],
)
def test_one_change_among_many_files_is_small(new: Manifest) -> None:
    assert size_of(FOLDER, new) < 100


def test_a_renamed_directory_of_equal_files_is_small() -> None:
    old = edited(FOLDER, [entry(f"d{number:03}/__init__.py", 0, 0) for number in range(300)])
    assert size_of(old, renamed(old, "d", "src/d")) < 50


@pytest.mark.parametrize(("piece", "replaced"), [(0, 1), (2000, 1), (4095, 1), (4096, 0), (7, 0)])
def test_only_the_new_hashes_of_a_huge_file_travel(piece: int, replaced: int) -> None:
    assert size_of(HUGE, edited(HUGE, [with_piece(HUGE.files[0], piece, replaced)])) < 80


def test_a_huge_file_that_is_renamed_or_copied_and_changed_is_small() -> None:
    old = edited(FOLDER, [file := entry("step1", 1, pieces=4096)])
    new = replace(with_piece(file, 0), path="step2")
    assert size_of(old, edited(old, [new], ["step1"])) < 80
    assert size_of(old, edited(old, [new])) < 80


@pytest.mark.parametrize(
    ("old", "rows"),
    [
        (HUGE, [["", 1, False, [[0, 0, 4096]] * 100_000]]),
        (FOLDER, [[0, 1000, 0, "x"]] * 100_000),
        (FOLDER, [[0, 1000, 0, "x" * 100_000]]),
    ],
    ids=["hashes", "files", "paths"],
)
def test_a_small_difference_cannot_describe_gigabytes(old: Manifest, rows: list[object]) -> None:
    with pytest.raises(BadRequest, match="more than the manifest can hold"):
        applied(old, packed(PIECE, [], rows, [], [], [], []), 200_000)


@pytest.mark.parametrize(
    ("removed", "rows"),
    [
        ([1], []),
        ([1000, 1], []),
        ([-1, 1], []),
        ([], [[-1, 1, 0, "x"]]),
        ([], [[999, 2, 0, "x"]]),
        ([], [[0, 1, 0, "../"]]),
        ([], [[0, 1, 0, b"x"]]),
        ([], [["run000", 0, False, []]]),
        ([], [["a", 1, False, []]]),
        ([], [["a", 1, 0, [bytes(32)]]]),
        ([], [["a", 1, False, [[0, 1, 1]]]]),
        ([], [["a", 1, False, [[1000, 0, 1]]]]),
        ([], [["a", 1, False, [[[[0]]]]]]),
    ],
)
def test_an_invalid_difference_is_refused(removed: list[int], rows: list[object]) -> None:
    with pytest.raises(BadRequest):
        applied(FOLDER, packed(PIECE, removed, rows, [], [], [], []), 200_000)


def test_changed_bytes_are_refused_or_give_a_valid_manifest() -> None:
    chance, old, refused = random.Random(1), folder(30), 0
    for _ in range(500):
        data = bytearray(difference(old, some_edit(chance, some_edit(chance, old))))
        data[chance.randrange(len(data))] = chance.choice([0, 1, 0x93, chance.randrange(256)])
        try:
            found = applied(old, bytes(data), 10_000)
        except BadRequest:
            refused += 1
        else:
            assert replace(found) == found  # the constructor checks it again
    assert 100 < refused < 500
