"""Closes followers before uvicorn ends its process without exit handlers.

After a graceful shutdown, uvicorn restores the default action of SIGTERM and raises that signal
again. The agent would take that for a death. A signal handler cannot prevent it, because uvicorn
may have noted which one to restore before it imported the application.
"""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable
from typing import Any


class _Signals:
    """Stands for :mod:`signal`, only in ``uvicorn.server``."""

    def __init__(self, close: Callable[[], None]) -> None:
        self._close = close

    def __getattr__(self, name: str) -> Any:
        return getattr(signal, name)

    def raise_signal(self, number: int) -> None:
        try:
            if signal.getsignal(number) == signal.SIG_DFL:
                self._close()
        finally:
            signal.raise_signal(number)


def at_exit(close: Callable[[], None]) -> None:
    """Call ``close`` before uvicorn kills this process, if the program has imported uvicorn."""
    module: Any = sys.modules.get("uvicorn.server")
    if getattr(module, "signal", None) is signal:
        module.signal = _Signals(close)
