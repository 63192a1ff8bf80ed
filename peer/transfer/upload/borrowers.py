"""Remembers which contents other peers are downloading, so that a store does not free them.

Only a request for data counts as progress. A peer that is merely connected holds nothing.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from typing import Final

PROGRESS_S: Final = 300.0
"""How long a request holds its content while its connection is in use. A slow receiver may need
minutes for what it has asked for."""
RETURN_S: Final = 15.0
"""How long a download has to connect again after its connection has ended."""


class Borrowers:
    """The latest request of each connection. Any thread may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._asking: dict[object, tuple[bytes, float]] = {}
        self._left_s: OrderedDict[bytes, float] = OrderedDict()

    def asked(self, connection: object, content: bytes, now_s: float) -> None:
        with self._lock:
            self._asking[connection] = content, now_s

    def left(self, connection: object, now_s: float) -> None:
        with self._lock:
            if (last := self._asking.pop(connection, None)) and now_s - last[1] < PROGRESS_S:
                self._left_s[last[0]] = now_s
                self._left_s.move_to_end(last[0])
                while now_s - next(iter(self._left_s.values())) >= RETURN_S:
                    self._left_s.popitem(last=False)

    def holds(self, content: bytes, now_s: float) -> bool:
        with self._lock:
            if content in self._left_s and now_s - self._left_s[content] < RETURN_S:
                return True
            asked = self._asking.values()
            return any(one == content and now_s - at_s < PROGRESS_S for one, at_s in asked)
