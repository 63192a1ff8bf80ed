"""Sparse files: were one of these wrong, a small image would fill a disk, or lose its zeros."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path

import pytest

from peer.content.manifest import content_id
from peer.files.deliveries.incoming import IncomingFiles
from peer.files.deliveries.inventory import Inventory
from peer.files.holes import ZeroPieces, write_sparse, zero_hash
from peer.files.partials.resume import pieces_below
from peer.files.source import scan as scan_module
from peer.files.source.hash_cache import stamps_of
from peer.files.source.scan import Scanned, scan

PIECE = 16 * 1024


def sparse(path: Path, pieces: float, data: dict[int, bytes]) -> Path:
    with path.open("wb") as file:
        file.truncate(int(pieces * PIECE))
        for offset, what in data.items():
            file.seek(offset)
            file.write(what)
    return path


def allocated(path: Path) -> int:
    return path.stat().st_blocks * 512


@pytest.fixture(autouse=True)
def _holes(tmp_path: Path) -> None:
    if allocated(sparse(tmp_path / "probe", 64, {})):
        pytest.skip("this file system has no holes")


def store_for(scanned: Scanned, path: Path, **options: int) -> IncomingFiles:
    encoded = scanned.manifest.encode()
    return IncomingFiles(
        scanned.manifest, content_id(encoded), path, free=lambda _: options.get("free", 2**40)
    )


def finish(store: IncomingFiles, source: Path) -> list[int]:
    """Bring what it lacks; the pieces that it lacked."""
    lacked = []
    for start, end in store.wanted:
        for span in store.manifest.pieces.spans(start, end - start):
            if not store.has(span.piece):
                lacked.append(span.piece)
                data = source.read_bytes()[span.offset : span.offset + span.length]
                assert store.put([span], memoryview(data)) == 1
    store.finish()
    store.close()
    return lacked


def test_a_sparse_file_stays_one_and_its_zeros_are_not_fetched(tmp_path: Path) -> None:
    """A small image of many GB would be sent whole, and fill the disk at the destination."""
    source = sparse(tmp_path / "f", 1000.5, {0: b"head", 500 * PIECE + 9000: b"middle"})
    copy = tmp_path / "copy"
    assert finish(store_for(scan(source, piece_bytes=PIECE), copy), source) == [0, 500]
    assert copy.read_bytes() == source.read_bytes()
    assert allocated(copy) <= allocated(source)


def test_holes_are_not_read_when_they_are_hashed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Sharing an image would read terabytes of nothing, or give it another content id."""
    source = sparse(tmp_path / "f", 100.25, {50 * PIECE: b"data"})
    whole = tmp_path / "whole"
    whole.write_bytes(source.read_bytes())
    read: list[int] = []
    real = scan_module.read_exactly

    def counted(fd: int, view: memoryview, offset: int, of: scan_module.SourceFile) -> None:
        read.append(offset // PIECE)
        real(fd, view, offset, of)

    monkeypatch.setattr(scan_module, "read_exactly", counted)
    first = scan(source, piece_bytes=PIECE)
    assert read == [50]
    assert first.manifest == scan(whole, piece_bytes=PIECE).manifest


def test_holes_of_an_old_destination_are_not_read(tmp_path: Path) -> None:
    """Broken if an update of a disk image of terabytes reads its holes for minutes."""
    old = sparse(tmp_path / "old", 2**20, {5 * PIECE: b"kept", 2**19 * PIECE + 7: b"too"})
    found = [(one.offset // PIECE, one.length) for one in pieces_below(old, PIECE)]
    assert found == [(5, PIECE), (2**19, PIECE)]


def test_only_zeros_is_complete_without_any_peer(tmp_path: Path) -> None:
    """A file of nothing but zeros would wait for a peer that nobody needs."""
    source = sparse(tmp_path / "f", 9, {})
    assert finish(store_for(scan(source, piece_bytes=PIECE), tmp_path / "copy"), source) == []
    assert (tmp_path / "copy").read_bytes() == bytes(9 * PIECE)


def test_what_lies_where_zeros_belong_is_overwritten(tmp_path: Path) -> None:
    """A damaged partial would be given its final name with wrong bytes in it."""
    source = sparse(tmp_path / "f", 8, {0: b"x" * PIECE, 7 * PIECE + 8000: b"end"})
    store = store_for(scan(source, piece_bytes=PIECE), tmp_path / "copy")
    store.put([next(store.manifest.pieces.spans(0, 1))], memoryview(b"x" * PIECE))
    store.close()
    with store.part.open("r+b") as partial:
        partial.seek(PIECE)
        partial.write(b"?" * 7 * PIECE)
    again = store_for(scan(source, piece_bytes=PIECE), tmp_path / "copy")
    assert again.bytes_at_start == PIECE
    assert finish(again, source) == [7]
    assert (tmp_path / "copy").read_bytes() == source.read_bytes()


def test_space_is_asked_for_what_is_no_hole_and_holes_keep_no_partial(tmp_path: Path) -> None:
    """An image that fits would be refused, or an empty partial of it left."""
    source = sparse(tmp_path / "f", 1000, {0: b"head"})
    store = store_for(scan(source, piece_bytes=PIECE), tmp_path / "copy", free=2 * PIECE)
    assert store.kept is None
    store.close()
    assert not store.part.exists()


def test_zeros_over_data_are_written(tmp_path: Path) -> None:
    """What was there before would shine through."""
    place = tmp_path / "f"
    place.write_bytes(b"?" * 5 * 4096)
    fd = os.open(place, os.O_RDWR)
    write_sparse(fd, memoryview(b"a" + bytes(3 * 4096) + b"b"), 4096)
    os.close(fd)
    assert place.read_bytes() == b"?" * 4096 + b"a" + bytes(3 * 4096) + b"b" + b"?" * 4094


def test_a_short_last_piece_of_zeros_is_one_only_in_a_sparse_file(tmp_path: Path) -> None:
    """The tail of an image would be fetched, or every small file hashed twice."""
    manifest = scan(sparse(tmp_path / "f", 2.5, {0: b"data"}), piece_bytes=PIECE).manifest
    zeros = ZeroPieces(manifest, [0])
    assert zeros.bytes == PIECE * 3 // 2
    assert not ZeroPieces(scan(sparse(tmp_path / "g", 0.5, {}), piece_bytes=PIECE).manifest, [0])
    assert zero_hash(3) == hashlib.sha256(bytes(3)).digest()


def test_an_update_hashes_the_holes_of_a_file_without_reading_them(tmp_path: Path) -> None:
    old, read = sparse(tmp_path / "old", 64, {5 * PIECE: b"kept"}), []
    files = {"": stamps_of(old.stat())}
    found = Inventory(old).read(files, PIECE, lambda: None, lambda one, *_: read.append(one.offset))
    assert (read, found[""]) == ([5 * PIECE], scan(old, piece_bytes=PIECE).manifest.files[0])
