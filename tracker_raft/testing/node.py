"""A tracker started for tests, whose disk, clock and network a test can disturb.

``python -m tracker_raft.testing.node DIRECTORY --id n1 ...``: that of the run, with a file of
switches for each tracker, and the socket of the proxy between them if there is one. The rest are
the arguments of ``p2p-cluster node``.

The clock is replaced before any module keeps a reference to it: a machine has one clock, and a
tracker that sees two fails in ways that no machine can cause.
"""

from __future__ import annotations

import sys
import time
from pathlib import Path

from tracker_raft.testing.switches import Switches, path_of

_monotonic = time.monotonic


class DriftingClock:
    """A monotonic clock that runs at the speed that a test sets in ``switches``. It never goes
    back."""

    def __init__(self, switches: Switches) -> None:
        self._switches = switches
        self._rate = 1.0
        self._since_s = self._shown_s = _monotonic()

    def __call__(self) -> float:
        now_s = _monotonic()
        shown_s = self._shown_s + (now_s - self._since_s) * self._rate
        rate = self._switches.get().clock_rate
        if rate != self._rate:
            self._rate, self._since_s, self._shown_s = rate, now_s, shown_s
        return shown_s


def run(arguments: list[str]) -> None:
    """Run a tracker whose clock and disk a test can disturb. Exit the process when it stops."""
    directory, *rest = Path(arguments[0]), *arguments[1:]
    switches = Switches(path_of(directory, rest[rest.index("--id") + 1]))
    setattr(time, "monotonic", DriftingClock(switches))  # noqa: B010 mypy refuses the assignment
    from tracker_raft.testing.tracker import main

    main(directory, switches, rest)


if __name__ == "__main__":
    run(sys.argv[1:])
