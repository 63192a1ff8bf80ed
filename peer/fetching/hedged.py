"""A look-up that has little time, and must not spend it on one dead tracker.

The client tries one tracker after the other, and a host that is switched off takes a second. So if
the answer is late, each tracker is asked at once too.
"""

from __future__ import annotations

import queue
from collections.abc import Callable
from functools import partial
from typing import Final

from peer.tasks import Cancel, Scope, interrupted_by
from peer.trackers import Trackers
from tracker_raft.client.calls.names import lookup_at
from tracker_raft.errors import Refused
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system.cancel import interrupting

HEAD_START: Final = 0.2
"""The share of the time in which only the usual look-up runs."""


def hedged_lookup(scope: Scope, client: Trackers, name: str, deadline_s: float) -> FileRecord:
    """Look up ``name``, and ask all trackers at once if the answer is late. The first record or
    refusal counts. The other look-ups go on until their deadline or the end of ``scope``, so that
    the client learns which trackers are dead."""
    cancel = Cancel(scope.cancel, interrupting() or scope.cancel)
    results: queue.SimpleQueue[FileRecord | Exception] = queue.SimpleQueue()  # gevent replaces it

    def ask(look_up: Callable[[], FileRecord], conclusive: type[Exception]) -> None:
        try:
            with interrupted_by(cancel):
                results.put(look_up())
        except Exception as error:  # noqa: BLE001  # the caller raises it
            if isinstance(error, conclusive):
                results.put(error)

    def start(look_up: Callable[[], FileRecord], conclusive: type[Exception]) -> None:
        scope.spawn("lookup", partial(ask, look_up, conclusive), abandon=True)

    start(partial(client.lookup, name, deadline_s=deadline_s), Exception)
    try:
        result = results.get(timeout=deadline_s * HEAD_START)
    except queue.Empty:
        left_s = deadline_s * (1 - HEAD_START)
        for tracker in client.endpoints:
            start(partial(lookup_at, client, tracker, name, left_s), Refused)
        result = results.get()  # the usual one ends at its deadline
    if isinstance(result, Exception):
        raise result
    return result
