"""Lets a test control the disk and the clock of a running tracker, through a shared file.

The tracker reads the file at each write. It is mapped into memory, so that a read costs no system
call.
"""

from __future__ import annotations

import errno
import mmap
import os
import struct
import time
from dataclasses import astuple, dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class Disturbance:
    """The faults of one tracker's disk and clock."""

    sync_s: float = 0.0
    """The extra seconds that every disk sync takes."""
    clock_rate: float = 1.0
    """Seconds that pass for the tracker in one second."""
    full: bool = False
    """Whether the disk acts as full, so that no file can be created."""
    fails: bool = False
    """Whether every disk sync fails."""
    hangs: bool = False
    """Whether every disk sync waits until this is false again."""


UNDISTURBED = Disturbance()
_FORMAT = struct.Struct("=dd???")
LOOK_S = 0.02


def no_space(*path: str) -> OSError:
    """Return the error of a disk that acts as full."""
    return OSError(errno.ENOSPC, f"{os.strerror(errno.ENOSPC)} (by a test)", *path)


def path_of(directory: Path, node: str) -> Path:
    """Return the file that controls the disk and clock of ``node``, in the directory of a run."""
    return directory / f"{node}.switches"


class Switches:
    """A memory-mapped file through which a test sets the disk and clock faults of one tracker."""

    def __init__(self, path: Path) -> None:
        """Map the file ``path``. If it does not exist, create it with no faults set."""
        if not path.exists():
            path.write_bytes(_FORMAT.pack(*astuple(UNDISTURBED)))
        with path.open("r+b") as file:
            self._map = mmap.mmap(file.fileno(), _FORMAT.size)

    def get(self) -> Disturbance:
        return Disturbance(*_FORMAT.unpack_from(self._map))

    def set(self, disturbance: Disturbance) -> None:
        self._map[:] = _FORMAT.pack(*astuple(disturbance))

    def before_sync(self, *path: str) -> None:
        """Hang, wait or raise ``OSError``, as a disk sync would now."""
        while (disturbance := self.get()).hangs:
            time.sleep(LOOK_S)
        if disturbance.sync_s:
            time.sleep(disturbance.sync_s)
        if disturbance.fails:
            raise OSError(errno.EIO, f"{os.strerror(errno.EIO)} (by a test)", *path)
