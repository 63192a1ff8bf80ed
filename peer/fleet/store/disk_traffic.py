"""How much the kernel has written to a disk, which tells a busy disk from one that hangs."""

from __future__ import annotations

import mmap
import os
from contextlib import suppress
from pathlib import Path
from typing import Final

DEVICES: Final = Path("/sys/dev/block")
MEMORY: Final = Path("/proc/vmstat")
SECTOR_BYTES: Final = 512
"""The unit of a device's statistics, whatever its real sectors are."""
_SECTORS_WRITTEN: Final = 6


def bytes_written(device: int) -> int:
    """A count that rises as writes to ``device`` (an ``st_dev``) complete. It does not touch the
    disk. NFS and Btrfs have no such device, so the whole machine counts. 0 without ``/proc``."""
    with suppress(OSError, ValueError, IndexError):
        fields = (DEVICES / f"{os.major(device)}:{os.minor(device)}" / "stat").read_bytes().split()
        return int(fields[_SECTORS_WRITTEN]) * SECTOR_BYTES
    with suppress(OSError, ValueError, IndexError):
        words = MEMORY.read_bytes().split()
        return int(words[words.index(b"nr_written") + 1]) * mmap.PAGESIZE
    return 0
