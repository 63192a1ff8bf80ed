"""Tells when a file's stamps prove that nothing has written to it.

The *stamps* are its size, modification time, change time, inode and device
(:func:`peer.files.source.hash_cache.stamps_of`). Each write sets both times, and no program can set
the change time back. But the kernel's clock moves in ticks, so a second write within one tick may
leave the same times. Stamps therefore count only once that clock has passed their change time.

A power cut or an unplugged disk may keep a file's stamps and lose its bytes. So the stamps of a
file that was not synced count only while its volume stays mounted.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from peer.files.mounts import kind_at, mount_below
from peer.files.source.hash_cache import COARSE_NS, change_time_in
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.native import stamps as stats
from tracker_raft.support.system.this_machine import boot_id

RELIABLE: Final = (
    b"ext4",
    b"xfs",
    b"btrfs",
    b"zfs",
    b"f2fs",
    b"bcachefs",
    b"overlay",
    b"NTFS",
    b"ReFS",
)
"""The file systems whose change times show every write. Those of a network volume come from a cache
or another machine's clock, and tmpfs misses writes through a memory mapping."""
_WAITS_MAX: Final = 30
_WAIT_S: Final = 0.001


def are_reliable(top: Path) -> bool:
    """Return whether all files at and below ``top`` have reliable change times."""
    return kind_at(f"{top}/-") in RELIABLE and mount_below(top) is None


def mount_of(top: Path) -> bytes | None:
    """Return what tells the present mount of ``top`` from all earlier ones, if the system knows."""
    boot, mount = boot_id(), stats.unique_mount_id(top)
    return None if boot is None or mount is None else b"%s %d" % (boot, mount)


def file_clock_after(time_ns: int) -> int:
    """Wait a few milliseconds for the clock of files to pass ``time_ns``, and return it."""
    for _ in range(_WAITS_MAX):
        if (now_ns := stats.file_clock_ns()) > time_ns:
            break
        time.sleep(_WAIT_S)
    return now_ns


def show_writes(stamps: bytes, from_ns: int) -> bool:
    """Return whether each write changes ``stamps`` once the clock of files is ``from_ns``."""
    changed_ns = change_time_in(stamps)
    return changed_ns < from_ns and changed_ns % COARSE_NS != 0
