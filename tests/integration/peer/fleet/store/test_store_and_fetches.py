"""The store of a host with real fetches and real kills. If a test here fails, a new version costs
more than what is new in it, or a killed agent leaves a store that is damaged or leaks."""

from __future__ import annotations

import os
import random
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from fleet.content_store_driver import check_store, put, random_file, stored_files
from fleet.store_copies import copy_to
from peer_world import PIECE, World, world_in
from store_driver import make_tree

from peer.files import failpoints
from peer.files.source.scan import scan
from peer.fleet.store.store import ContentStore
from peer.transfer.download.options import DownloadOptions

TURNOVER = """
import sys
from pathlib import Path
from fleet.content_store_driver import put
from peer.fleet.store.store import ContentStore
from peer.files.source.scan import scan
top = Path(sys.argv[1])
store = ContentStore(top / "store", limit_bytes=100_000)
put(store, scan(top / "new", piece_bytes=16384), "models/new")
"""


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    with world_in(tmp_path) as world:
        yield world


def test_a_new_version_costs_what_is_new(world: World) -> None:
    """Broken if files, or pieces of a file, are fetched though an older version here has them."""
    old, new = world.directory / "old", world.directory / "new"
    for top in (old, new):
        (top / "deep").mkdir(parents=True)
    noise = random.Random(1).randbytes
    same, large = noise(20 * PIECE + 3), bytearray(noise(30 * PIECE))
    (old / "same").write_bytes(same)
    (new / "deep/moved").write_bytes(same)
    (old / "large").write_bytes(large)
    large[7 * PIECE + 5] ^= 1
    (new / "large").write_bytes(large)
    store = ContentStore(world.directory / "store")
    put(store, scan(old, piece_bytes=PIECE))

    manifest, content = scan(new, piece_bytes=PIECE).manifest, world.seed(new)
    assert store.room_for(content, manifest) == 30 * PIECE
    options = DownloadOptions(local=store.pieces)
    fetched = world.download(content, f"{store.incoming(content)}", options=options).run()
    assert sum(size for _, size in fetched.bytes_by_peer) == PIECE
    store.adopt(content)
    copy_to(store, content, world.directory / "copy")
    assert scan(world.directory / "copy", piece_bytes=PIECE).manifest == manifest
    assert len(stored_files(store)) == 3


def test_a_version_without_new_files_costs_nothing(world: World) -> None:
    """Broken if a fetch waits for pieces that it does not need."""
    store, tree = ContentStore(world.directory / "store"), world.directory / "tree"
    put(store, random_file(world.directory / "file", 3 * PIECE))
    tree.mkdir()
    (tree / "file").write_bytes((world.directory / "file").read_bytes())
    manifest, content = scan(tree, piece_bytes=PIECE).manifest, world.seed(tree)
    options = DownloadOptions(local=store.pieces)
    assert store.room_for(content, manifest) == 0
    fetched = world.download(content, f"{store.incoming(content)}", options=options).run()
    assert fetched.bytes_by_peer == ()
    assert store.adopt(content).manifest == manifest


@pytest.mark.parametrize("stage", [*failpoints.STORE, "store.file:3", "store.unlinked:2"])
def test_a_kill_leaves_a_sound_store(tmp_path: Path, stage: str) -> None:
    """Broken if a content is listed that is not whole, or the space of a file is never freed."""
    store = ContentStore(tmp_path / "store")
    old = put(store, make_tree(tmp_path / "old"), "models/old")
    kept = put(store, random_file(tmp_path / "kept", PIECE), "models/kept")
    store.pin(kept)
    new = make_tree(tmp_path / "new")
    root = Path(__file__).resolve().parents[5]
    killed = subprocess.run(
        [sys.executable, "-c", TURNOVER, str(tmp_path)],
        capture_output=True,
        text=True,
        timeout=60,
        env={
            **os.environ,
            "PYTHONPATH": f"{root}:{root}/tests/drivers",
            failpoints.ENVIRONMENT: stage,
        },
    )
    assert killed.returncode == -signal.SIGKILL, killed.stderr

    again = ContentStore(tmp_path / "store", limit_bytes=100_000)
    check_store(again)
    stored = {one.content for one in again.contents()}
    assert old not in stored, "each kill comes after room was made"
    assert kept in stored
    if stage != "store.stored":
        assert len(stored) == 1
    put(again, new, "models/new")
    check_store(again)
    assert {name for one in again.contents() for name in one.names} == {"models/new", "models/kept"}
    assert not again.unfinished()
