"""Closes objects safely when the garbage collector finalizes them.

Closing waits for threads. The collector runs in any thread and between any two steps, so also under
a lock that those threads need. It may come through a wrapper, such as a text file or a generator.
"""

from __future__ import annotations

import atexit
import gc
import sys
import threading
from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from peer.tasks.runner import THREADS
from tracker_raft.errors import Busy

THREAD_NAME = "peer-close"

_phases: OrderedDict[str, object] = OrderedDict.fromkeys(("start", "stop"))
"""The collector's latest report of each phase. The current phase is last."""
_gevent = sys.modules.get("gevent.monkey")
# gevent's replacement runs Python code, which fails while a greenlet or the program ends.
_this_thread = (threading.local if _gevent is None else _gevent.get_original("_thread", "_local"))()
"""The garbage collector's reports from this thread, which show whether it is collecting here."""
# None of these is written in Python: Ctrl-C would be raised inside of it, and be ignored there.
_CALLBACKS: list[Any] = [_phases.__setitem__, _phases.move_to_end, _this_thread.__setattr__]
gc.callbacks.extend(_CALLBACKS)


def close_outside_collector(close: Callable[[], None]) -> None:
    """Call ``close``: in a new thread if this one is collecting garbage, else here. The program
    waits for that thread when it ends."""
    if _is_collecting() and not sys.is_finalizing():
        with suppress(Busy):  # no more threads
            THREADS.once(THREAD_NAME, close)
            return
    close()


def _is_collecting() -> bool:
    return list(_phases)[-1] == "start" and _phases["start"] is getattr(_this_thread, "start", None)


@atexit.register
def _wait() -> None:
    for thread in threading.enumerate():
        if thread.name == THREAD_NAME and thread.is_alive():
            thread.join()
