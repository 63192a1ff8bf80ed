"""If a test here fails, what `get` creates from the store of a host takes its size again, on a file
system that can share blocks; or a change of it changes the store."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from fleet.content_store_driver import check_store, put, random_file
from fleet.store_copies import copy_to

from peer.fleet.store.store import ContentStore

MIB = 1 << 20
IMAGE_BYTES = 400 * MIB
"""XFS wants 300 MiB at least. The image is sparse."""
FILE_BYTES = 40 * MIB


@pytest.fixture(params=["xfs", "btrfs"])
def shared_blocks(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Path]:
    """A directory on a new file system that can share blocks."""
    make = shutil.which(f"mkfs.{request.param}", path=f"{os.environ['PATH']}:/usr/sbin:/sbin")
    if os.geteuid() != 0 or make is None:
        pytest.skip(f"needs root and mkfs.{request.param}")
    image, directory = tmp_path / "image", tmp_path / "mounted"
    directory.mkdir()
    with image.open("wb") as file:
        file.truncate(IMAGE_BYTES)
    subprocess.run([make, "-q", image], check=True)
    mounted = subprocess.run(
        ["mount", "-o", "loop", image, directory], capture_output=True, text=True, check=False
    )
    if mounted.returncode:
        pytest.skip(f"cannot mount {request.param} here: {mounted.stderr.strip()}")
    try:
        yield directory
    finally:
        subprocess.run(["umount", directory], check=True)


def used_bytes(directory: Path) -> int:
    subprocess.run(["sync", "--file-system", directory], check=True)  # all blocks have a place now
    status = os.statvfs(directory)
    return (status.f_blocks - status.f_bfree) * status.f_frsize


@pytest.mark.full
def test_a_copy_takes_no_space_and_is_independent(shared_blocks: Path, tmp_path: Path) -> None:
    """Broken if twenty virtual environments on a host take their weights twenty times."""
    source, copy = tmp_path / "source", shared_blocks / "copy"
    store = ContentStore(shared_blocks / "store")
    content = put(store, random_file(source, FILE_BYTES))
    before = used_bytes(shared_blocks)
    copy_to(store, content, copy)
    assert used_bytes(shared_blocks) - before < MIB
    assert copy.read_bytes() == source.read_bytes()
    with copy.open("r+b") as file:
        file.write(b"\0" * MIB)
    check_store(store)
    copy_to(store, content, shared_blocks / "another")
    assert (shared_blocks / "another").read_bytes() == source.read_bytes()


def test_another_file_system_gets_a_copy(shared_blocks: Path, tmp_path: Path) -> None:
    """Broken if a destination outside of the store's file system is refused."""
    source, copy = tmp_path / "source", tmp_path / "copy"
    store = ContentStore(shared_blocks / "store")
    content = put(store, random_file(source, 3 * MIB))
    copy_to(store, content, copy)
    assert copy.read_bytes() == source.read_bytes()
