"""Decides when a waiting request pings its tracker, and when it gives the tracker up. Pure.

Rules
-----
* Liveness belongs to the connection. Any byte from the tracker ends the silence for all requests,
  and one ping serves them all.
* A request pings after its ``silence_s``, and the tracker has as long again to answer. After each
  answer, the next ping waits twice as long.
* A steady poll pings after :data:`STEADY_SILENCES` times its silence. That is a little more than
  the time between two heartbeats, so an idle agent sends no ping at all.
"""

from __future__ import annotations

from typing import Final

STEADY_SILENCES: Final = 4.2


class PingTimer:
    """Times the pings of one request, which was sent at ``sent_s``."""

    __slots__ = ("_due_s", "_is_steady", "_quiet_s", "sent_s", "silence_s")

    def __init__(self, sent_s: float, silence_s: float, *, is_steady: bool = False) -> None:
        self.sent_s, self.silence_s = sent_s, silence_s
        self._is_steady = is_steady
        self._quiet_s = silence_s
        self._due_s: float | None = None

    def ping_at_s(self, heard_s: float | None) -> float:
        """Return when a ping is due. ``heard_s`` is the time of the tracker's last byte on this
        connection, or None before its first."""
        if heard_s is None:
            return self.sent_s + self.silence_s
        if self._due_s is not None and heard_s >= self._due_s:
            self._due_s, self._quiet_s = None, 2 * self._quiet_s
        quiet_s = STEADY_SILENCES * self.silence_s if self._is_steady else self._quiet_s
        return max(self.sent_s, heard_s) + quiet_s

    def pinged(self, now_s: float) -> None:
        """Record that this request has sent a ping."""
        self._due_s = now_s

    def dead_at_s(self, heard_s: float | None, pinged_s: float) -> float:
        """Return when the tracker counts as dead, if the ping of ``pinged_s`` has no answer."""
        return max(pinged_s, self.ping_at_s(heard_s)) + self.silence_s
