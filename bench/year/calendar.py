"""Lets the clocks of many processes jump by whole days together, with Debian's libfaketime."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

_SITE: Final = """\
import mmap, os, select, sys, time

_days = mmap.mmap(os.open({days!r}, os.O_RDONLY), 0, access=mmap.ACCESS_READ)


class _Clock:  # not a function, which would become a method in a class
    real = time.monotonic

    def __call__(self):
        return self.real() + int(_days[:]) * 86_400


def _sleep(seconds):  # libfaketime breaks the system call of time.sleep
    select.select((), (), (), seconds)


time.monotonic, time.sleep = _Clock(), _sleep
if "node" in sys.orig_argv:  # a leader would take the jump for a fault of its clock
    from tracker_raft.raft.proposals import logical_clock

    logical_clock.STEP_MAX_S = 400 * 86_400
"""


def library() -> Path | None:
    return next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)


class Calendar:
    """The date of all processes that have :attr:`environment`. Its files are in ``directory``."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self.day = 0
        self._days, self._offset = directory / "days", directory / "offset"
        self._days.touch()
        self.advance(0)
        (directory / "sitecustomize.py").write_text(_SITE.format(days=str(self._days)))
        self.environment = {
            "PYTHONPATH": os.pathsep.join([str(directory), str(Path(__file__).parents[2])]),
            "LD_PRELOAD": str(library()),
            "FAKETIME_TIMESTAMP_FILE": str(self._offset),
            "FAKETIME_CACHE_DURATION": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",
            "NO_FAKE_STAT": "1",
        }

    def advance(self, days: int) -> None:
        """Move the wall clock, which the processes notice within two seconds."""
        self.day += days
        (new := self._offset.with_suffix(".new")).write_text(f"+{self.day}d\n")
        new.replace(self._offset)
        if not days:
            self.fire_timers()

    def fire_timers(self) -> None:
        """Let the monotonic clock follow, so that periodic work comes due."""
        with self._days.open("r+") as file:
            file.write(f"{self.day:05}")
