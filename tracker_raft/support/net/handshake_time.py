"""Limits the time that TLS handshakes take in one turn of the event loop.

A port paces the starts of handshakes, but the clients decide when they go on. Hundreds may send
their certificates at the same moment, and checking each takes over a millisecond.
"""

from __future__ import annotations

from asyncio import AbstractEventLoop
from collections import deque
from collections.abc import Callable
from typing import Final

TURN_S: Final = 0.004
"""The time for handshakes after which a turn begins no further step of one."""


class HandshakeTime:
    """Runs the steps of one port's handshakes in the order of their arrival."""

    def __init__(self, loop: AbstractEventLoop) -> None:
        self._loop = loop
        self._waiting: deque[Callable[[], None]] = deque()
        self._used_s = 0.0
        self._is_scheduled = False

    @property
    def is_behind(self) -> bool:
        """Whether steps wait, so that no further handshake should begin."""
        return bool(self._waiting)

    def run(self, step: Callable[[], None]) -> bool:
        """Run ``step`` now and return True, or in a later turn."""
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._next_turn)
        if self._waiting or self._used_s >= TURN_S:
            self._waiting.append(step)
            return False
        self._take(step)
        return True

    def _take(self, step: Callable[[], None]) -> None:
        begun_s = self._loop.time()
        try:
            step()
        finally:
            self._used_s += self._loop.time() - begun_s

    def _next_turn(self) -> None:
        self._used_s, self._is_scheduled = 0.0, bool(self._waiting)
        if self._is_scheduled:
            self._loop.call_soon(self._next_turn)
        while self._waiting and self._used_s < TURN_S:
            self._take(self._waiting.popleft())
