"""A file system that is really full: of bytes, and of names."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from store_driver import PIECE, fill, listing, make_tree, store_for

from peer.files.source.scan import scan
from tracker_raft.errors import LocalError


@pytest.fixture
def tiny(tmp_path: Path) -> Iterator[Path]:
    """A file system of 256 KiB."""
    mount = tmp_path / "tiny"
    mount.mkdir()
    command = ["mount", "-t", "tmpfs", "-o", "size=256k", "tmpfs", str(mount)]
    if os.geteuid() != 0 or subprocess.run(command, capture_output=True).returncode != 0:
        pytest.skip("no file system can be mounted here")
    yield mount
    subprocess.run(["umount", str(mount)], check=True)


def test_a_disk_that_is_really_full(tiny: Path, tmp_path: Path) -> None:
    """Broken if a full disk stays full of what cannot be completed."""
    (tmp_path / "source").mkdir()
    for name in ("a", "b", "c", "d"):
        (tmp_path / "source" / name).write_bytes(os.urandom(6 * PIECE))
    scanned = scan(tmp_path / "source", piece_bytes=PIECE)
    with pytest.raises(LocalError, match=r"no space for .*393216 bytes, 262144 are free"):
        store_for(scanned, tiny / "copy")
    store = store_for(scanned, tiny / "copy", free=lambda _: 10**9)  # it fills up meanwhile
    with pytest.raises(LocalError, match="copy: No space left on device"):
        fill(store, scanned)
    store.close()
    assert store.kept is None
    assert listing(tiny) == [], "the space is given back"


def test_a_disk_without_a_name_left_is_a_clear_error(tiny: Path, tmp_path: Path) -> None:
    """Broken if a file system that can be read only is found out in the middle."""
    scanned = make_tree(tmp_path / "source")
    subprocess.run(["mount", "-o", "remount,ro", str(tiny)], check=True)
    with pytest.raises(LocalError, match=r"is not writable; nothing was fetched|Read-only"):
        store_for(scanned, tiny / "copy")
    assert listing(tiny) == []
