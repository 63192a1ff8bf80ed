"""Waits that have a limit: for a condition, and for processes to finish their work."""

from __future__ import annotations

import ctypes
import os
import time
from collections.abc import Callable

PIDFD_OPEN = 434
LIMIT_S = 300.0
QUIET_S, QUIET_SHARE, QUIET_MAX_S = 0.3, 0.15, 30.0
"""Processes that took less than this share of one core for ``QUIET_S`` have nothing to do. After
``QUIET_MAX_S`` the benchmark goes on all the same."""


def end_of(pid: int) -> int:
    """Return a descriptor that is readable once the process has ended. Portable builds of Python
    lack ``os.pidfd_open``."""
    handle: int = ctypes.CDLL(None, use_errno=True).syscall(PIDFD_OPEN, pid, 0)
    if handle < 0:
        raise OSError(number := ctypes.get_errno(), os.strerror(number))
    return handle


def wait_until(
    condition: Callable[[], object], what: str, *, poll_s: float = 0.02, limit_s: float = LIMIT_S
) -> None:
    """Raises TimeoutError, which names ``what``."""
    until_s = time.monotonic() + limit_s
    while not condition():
        if time.monotonic() > until_s:
            raise TimeoutError(f"not within {limit_s:g} s: {what}")
        time.sleep(poll_s)


def wait_quiet(
    cpu_s: Callable[[], float], quiet_s: float = QUIET_S, max_s: float = QUIET_MAX_S
) -> None:
    """Wait until the CPU time of some processes is flat."""
    until_s, before_s = time.monotonic() + max_s, cpu_s()
    while time.monotonic() < until_s:
        time.sleep(quiet_s)
        now_s = cpu_s()
        if now_s - before_s < QUIET_SHARE * quiet_s:
            return
        before_s = now_s
