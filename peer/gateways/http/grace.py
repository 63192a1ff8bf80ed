"""Keeps a fetch going between two requests: clients read a file as a series of ranges."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Final

from peer.boundary import BOUNDARY

GRACE_S: Final = 10.0


class Grace:
    """Calls functions after :data:`GRACE_S`, in one thread. Until :meth:`close`; any thread."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._due: deque[tuple[float, Callable[[], object]]] = deque()
        self._closed = False
        self._thread = threading.Thread(target=self._run, name="agent-grace", daemon=True)
        self._thread.start()

    def end(self, leave: Callable[[], object], *, later: bool) -> None:
        """Call ``leave``, now or ``later``."""
        with self._changed:
            if later and not self._closed:
                if not self._due:
                    self._changed.notify()
                self._due.append((time.monotonic() + GRACE_S, leave))
                return
        leave()

    def close(self) -> None:
        """Call the remaining functions now. Idempotent."""
        with self._changed:
            self._closed = True
            self._changed.notify()
        self._thread.join()

    def _run(self) -> None:
        while (leave := self._next()) is not None:
            BOUNDARY.guard("ending a fetch", leave)

    def _next(self) -> Callable[[], object] | None:
        with self._changed:
            while not self._closed:
                left_s = self._due[0][0] - time.monotonic() if self._due else None
                if left_s is not None and left_s <= 0:
                    break
                self._changed.wait(left_s)
            return self._due.popleft()[1] if self._due else None
