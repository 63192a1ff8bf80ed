"""Locks between processes."""

from __future__ import annotations

import fcntl

from tracker_raft.support.system import real_time as time

_PAUSE_S = 0.02


def lock_within(handle: int, wait_s: float) -> bool:
    """Take the exclusive ``flock`` of an open file; False if another process still holds it after
    ``wait_s``. Raises ``OSError`` on a file system without locks."""
    until_s = time.monotonic() + wait_s
    while True:
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return True
        except BlockingIOError:
            if time.monotonic() >= until_s:
                return False
        time.sleep(_PAUSE_S)
