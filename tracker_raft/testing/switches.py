"""What one tracker of a test reads at each write: how its disk and its clock behave now.

A mapped file, so that looking costs no system call: ``with Switches(path) as switches``.
"""

from __future__ import annotations

import mmap
import struct
from dataclasses import astuple
from pathlib import Path

from tracker_raft.support.structs import dataclass


@dataclass(frozen=True, slots=True)
class Disturbance:
    """Of one tracker's disk and clock."""

    sync_s: float = 0.0
    """Every sync takes so much longer."""
    clock_rate: float = 1.0
    """Seconds that pass for the tracker in one second."""
    full: bool = False
    """No file can be made."""
    fails: bool = False
    """Every sync fails."""


UNDISTURBED = Disturbance()
_FORMAT = struct.Struct("=dd??")


def path_of(directory: Path, node: str) -> Path:
    """The file for ``node`` in the directory of a run."""
    return directory / f"{node}.switches"


class Switches:
    """The file, shared by a test and its tracker."""

    def __init__(self, path: Path) -> None:
        """Made if it is not there; then nothing is disturbed."""
        if not path.exists():
            path.write_bytes(_FORMAT.pack(*astuple(UNDISTURBED)))
        with path.open("r+b") as file:
            self._map = mmap.mmap(file.fileno(), _FORMAT.size)

    def get(self) -> Disturbance:
        return Disturbance(*_FORMAT.unpack_from(self._map))

    def set(self, disturbance: Disturbance) -> None:
        self._map[:] = _FORMAT.pack(*astuple(disturbance))
