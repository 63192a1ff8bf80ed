"""Waits while a command serves contents, and ends it when none is left."""

from __future__ import annotations

import threading
from contextlib import suppress

from tracker_raft.errors import LocalError
from tracker_raft.support.output.printing import echo

LINGER_S = 2.0
"""A share without contents refuses peers for this long before it ends. That exceeds the interval at
which a fetch asks the trackers (``PeerLimits.ask_interval_s``), so by then no peer connects."""


class ServedContents:
    """Waits while contents are served, and is notified when one is withdrawn.

    After the last withdrawal this peer keeps listening for a moment: a peer that has just learned
    of it gets a definite refusal, which a closed port is not.
    """

    def __init__(self, count: int = 1) -> None:
        self._ended = threading.Event()
        self._never = threading.Event()
        self._reasons = list[str]()
        self._count = count

    def expect(self, count: int) -> None:
        """Set the number of served contents."""
        self._count = count
        self._look()

    def withdrawn(self, reason: str) -> None:
        self._reasons.append(reason)
        self._look()
        if not self._ended.is_set():
            echo(f"no longer served: {reason}; the other files still are", err=True)

    def _look(self) -> None:
        if len(self._reasons) >= self._count:
            self._ended.set()

    def wait(self, seconds: float | None = None) -> bool:
        """Wait up to ``seconds`` while files are served, and then return False. Raise
        :class:`LocalError` once all are withdrawn."""
        if not self._ended.wait(seconds):
            return False
        with suppress(KeyboardInterrupt):
            self._never.wait(LINGER_S)
        raise LocalError(
            f"the files are no longer served: {self._reasons[-1]}. Run 'share --replace' to "
            f"publish "
            f"them as a new version"
        )
