"""Many files and large ones. If a test here fails, memory or time grow with the content in a way
that nobody sees with small ones."""

from __future__ import annotations

import gc
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from peer_world import World, world_in

from peer.content.manifest import FileEntry, Kind, Manifest, decode
from peer.files.deliveries.incoming import IncomingFiles
from peer.files.source.scan import scan
from peer.transfer.upload.connection import UploadConnection

MIB = 1024 * 1024
GIB = 1024 * MIB
RESIDENT_KIB_MAX = 64 * 1024


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    with world_in(tmp_path) as world:
        yield world


def bytes_read() -> int:
    """By this process, from anywhere, so far."""
    return int(Path("/proc/self/io").read_text().split()[1])


@pytest.mark.full
def test_ten_thousand_small_files(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken if each small file costs a round trip, or a sync."""
    requests, syncs = [], []
    serve = UploadConnection._serve_run

    def counted(self: UploadConnection, *request: Any) -> None:
        requests.append(request)
        serve(self, *request)

    monkeypatch.setattr(UploadConnection, "_serve_run", counted)
    monkeypatch.setattr(os, "fsync", syncs.append)
    top = world.directory / "tree"
    for number in range(10_000):
        path = top / f"{number % 100}/{number}"
        if number < 100:
            path.parent.mkdir(parents=True)
        path.write_bytes(b"%d " % number * 20)
    content = world.seed(top, piece_bytes=None)
    fetched = world.fetch(content)
    assert scan(fetched.path).manifest == scan(top).manifest
    assert 0 < len(requests) < 1000
    assert len(syncs) < 10
    assert len(scan(fetched.path).sources) == 10_000


FETCH = """
import sys
from pathlib import Path
from peer.transfer.download import downloader
from peer.transfer.download.interfaces import TrackerView
from tracker_raft.protocol.records import PeerRecord
content, address = sys.argv[1:]
record = PeerRecord("seeder", address, True)
download = downloader.Download(
    bytes.fromhex(content), Path("copy"), TrackerView(lambda: [record]),
    PeerRecord("f", "", False))
download.run()
status = Path("/proc/self/status").read_text()  # getrusage counts the process before exec too
print(next(line.split()[1] for line in status.splitlines() if line.startswith("VmHWM")))
"""


@pytest.mark.parametrize(
    "size", [128 * MIB, pytest.param(GIB, marks=pytest.mark.slow)], ids=["128 MiB", "1 GiB"]
)
def test_a_process_that_fetches_stays_small(world: World, size: int) -> None:
    """Broken if memory grows with the file: a peer holds one piece for each connection."""
    path = world.directory / "source"
    with path.open("wb") as file:
        for _ in range(size // (8 * MIB)):
            file.write(os.urandom(8 * MIB))
    content = world.seed(path, piece_bytes=None)
    done = subprocess.run(
        [sys.executable, "-c", FETCH, content.hex(), str(world.seeders["seeder"].address)],
        cwd=world.directory,
        capture_output=True,
        text=True,
        env={**os.environ, "PYTHONPATH": str(Path(__file__).resolve().parents[4])},
    )
    assert done.returncode == 0, done.stderr
    print(f"{size // MIB} MiB: {int(done.stdout) / 1024:.0f} MiB resident at the peak")
    assert int(done.stdout) < RESIDENT_KIB_MAX
    assert (world.directory / "copy").stat().st_size == size


def test_the_manifest_of_a_hundred_gibibytes_is_small_and_quick() -> None:
    """Broken if a file that fits a disk does not fit the memory that describes it, or if it takes a
    step of Python for each piece to read it or to find one."""
    piece_bytes, size = 4 * MIB, 100 * GIB
    manifest = Manifest(
        Kind.FILE,
        piece_bytes,
        (FileEntry("", size, False, os.urandom(32 * (size // piece_bytes))),),
    )
    steps = 0

    def step(frame: object, event: str, argument: object) -> None:
        nonlocal steps
        steps += 1

    gc.disable()  # the callbacks of a collection are steps too
    sys.setprofile(step)
    try:
        encoded = manifest.encode()
        decoded = decode(encoded)
        last = next(decoded.pieces.spans(decoded.pieces.count - 1, 1))
    finally:
        sys.setprofile(None)
        gc.enable()
    assert steps < 1000
    assert (decoded.size, last.offset + last.length) == (size, size)
    assert len(encoded) < MIB


def test_a_partial_of_a_hundred_gibibytes_is_taken_up_at_once(tmp_path: Path) -> None:
    """Broken if the holes of a large partial are read and hashed before a fetch goes on."""
    piece_bytes, size = 4 * MIB, 100 * GIB
    hashes = bytes(32 * (size // piece_bytes))
    manifest = Manifest(Kind.FILE, piece_bytes, (FileEntry("", size, False, hashes),))
    store = IncomingFiles(manifest, bytes(32), tmp_path / "copy", free=lambda _: size)
    store._have.add(0, 1)  # else nothing would be kept
    store.close()
    with store.part.open("r+b") as file:
        file.truncate(size)
        file.seek(77 * GIB)
        file.write(b"one piece that has come, and is wrong")
    before = bytes_read()
    again = IncomingFiles(manifest, bytes(32), tmp_path / "copy", free=lambda _: size)
    read = bytes_read() - before
    assert again.verified.count == 0
    again.discard()
    assert piece_bytes <= read < 4 * piece_bytes


def test_a_sparse_file_is_shared(world: World) -> None:
    """Broken if a file with holes arrives as something else."""
    path = world.directory / "source"
    with path.open("wb") as file:
        file.seek(48 * MIB)
        file.write(b"behind a hole")
        file.truncate(64 * MIB)
    fetched = world.fetch(world.seed(path, piece_bytes=None))
    assert scan(fetched.path).manifest == scan(path).manifest
