"""The clocks of this machine, also while a test of the program fakes those of :mod:`time`.

Trackers and other peers live in real time. A deadline on a frozen clock never comes, and a
certificate or signature of another year is refused. So code that runs in a program of the user
imports this module as ``time``.
"""

from __future__ import annotations

import sys
import time as _time
from collections.abc import Callable
from functools import partial
from typing import Any, Final


def _unfrozen(name: str) -> Any:
    """Return the original function ``name`` of :mod:`time`, even while freezegun has replaced
    it."""
    return getattr(sys.modules.get("freezegun.api"), f"real_{name}", None) or getattr(_time, name)


# freezegun also replaces each attribute of a module that is the original function, but no wrapper.
quick_monotonic: Final[Callable[[], float]] = partial(_unfrozen("monotonic"))
""":func:`monotonic` for hot paths. time-machine fakes it before its release 3."""


def monotonic() -> float:
    """Seconds on the clock that never goes back. time-machine fakes it before its release 3."""
    machine = getattr(sys.modules.get("time_machine"), "escape_hatch", None)
    if machine is not None and machine.is_travelling() and hasattr(machine.time, "monotonic"):
        return float(machine.time.monotonic())
    return quick_monotonic()


def _wall_clock(name: str) -> Any:
    if "time_machine" not in sys.modules and "freezegun.api" not in sys.modules:
        return getattr(_time, name)
    machine = getattr(sys.modules.get("time_machine"), "escape_hatch", None)
    if machine is not None and machine.is_travelling():
        return getattr(machine.time, name)
    return _unfrozen(name)


def time() -> float:
    """Seconds since the epoch."""
    return float(_wall_clock("time")())


def time_ns() -> int:
    """Nanoseconds since the epoch."""
    return int(_wall_clock("time_ns")())


def sleep(seconds: float) -> None:
    """Call :func:`time.sleep`. It is looked up for each call, because gevent may replace it after
    this import."""
    _time.sleep(seconds)
