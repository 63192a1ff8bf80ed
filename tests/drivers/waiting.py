"""Waiting for a condition: the one way in which tests wait for anything."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path

LIMIT_S = 60.0
"""Far more than any condition takes; a busy machine must not fail a test."""

POLL_S = 0.005


def succeeding[T](attempt: Callable[[], T], limit_s: float = LIMIT_S) -> T:
    """The result of ``attempt``, which is repeated while it fails an assertion."""
    until_s = time.monotonic() + limit_s
    while True:
        try:
            return attempt()
        except AssertionError:
            if time.monotonic() > until_s:
                raise
            time.sleep(0.2)


def bytes_at(path: Path) -> bytes | None:
    """What ``path`` holds, or None if it is gone. Asking whether it exists and then reading it
    fails when another thread or process removes it in between."""
    try:
        return path.read_bytes()
    except FileNotFoundError, ProcessLookupError:  # the second is how /proc says it
        return None


def wait_until(condition: Callable[[], object], what: str, limit_s: float = LIMIT_S) -> None:
    """Poll until ``condition`` holds; fail with ``what`` after ``limit_s``."""
    until_s = time.monotonic() + limit_s
    while not condition():
        assert time.monotonic() < until_s, f"not within {limit_s} s: {what}"
        time.sleep(POLL_S)
