"""Tells a trickle from a slow transfer, for peers, origins and other servers. Pure.

A time-out alone would not do, because it begins anew with each byte.
"""

from __future__ import annotations

from typing import Final

PROGRESS_BYTES: Final = 16 * 1024
"""The fewest bytes that a sender must deliver within each time-out period. TLS delivers no less at
a time."""


class Lag:
    """The time by which a sender has fallen behind a least rate of ``bytes_s``.

    Waiting adds to it, and each byte takes its time off. A fast start earns no credit. So silence
    and a trickle reach a limit at about the same time, and a sender above the rate never does.
    """

    def __init__(self, bytes_s: float) -> None:
        self._bytes_s = bytes_s
        self.seconds = 0.0

    def add(self, waited_s: float, got: int) -> None:
        """Record a wait for the sender that brought ``got`` bytes. The receiver's own pauses are
        no such waits."""
        self.seconds = max(self.seconds + waited_s - got / self._bytes_s, 0.0)


def too_slow(limit_s: float) -> str:
    """Return the error text for a sender that did not deliver :data:`PROGRESS_BYTES` within
    ``limit_s``."""
    return f"it sends less than {PROGRESS_BYTES // 1024} KiB in {limit_s:g} s"
