"""Frees the stored versions that retention has dropped, without waiting for a full disk.

Only the trackers' record of a drop counts as proof (:mod:`tracker_raft.machine.names.retention`).
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import Final

from peer.store import ContentStore
from peer.store.local.bindings import Bindings
from tracker_raft.client import TrackerClient
from tracker_raft.client.calls.decode import read_reply
from tracker_raft.client.transport.outages import reporting_outages
from tracker_raft.errors import P2PError
from tracker_raft.protocol.commands import DROPPED_ASKED_MAX, ReadDropped
from tracker_raft.protocol.reasons import Pressure, standing

LOOK_S: Final = 4.0
"""The pause for each request of a look, while the store changes."""
IDLE_S: Final = 30.0
"""The same while the store does not change, because a policy may."""

_log = logging.getLogger(__name__)


def dropped_among(client: TrackerClient, contents: Iterable[bytes]) -> set[bytes]:
    asked = ReadDropped(tuple(contents))
    return read_reply(asked, client.call(asked), lambda body: {*body["contents"]})


class DroppedVersions:
    """Looks for dropped versions in each :meth:`step` of a loop. ``ask`` returns those of some
    contents that the trackers have dropped."""

    def __init__(self, store: ContentStore, ask: Callable[[list[bytes]], set[bytes]]) -> None:
        self._store, self._ask = store, ask
        self._revisions, self._due_s = (-1, -1), 0.0

    @reporting_outages()
    def step(self, now_s: float) -> float:
        requests = 1
        try:
            self._store.loans.receive(self._store.snapshot().stored)
            # A drop comes a moment after the next version arrives, so each change gets two looks.
            earlier, last = self._revisions
            self._revisions = last, self._store.revision()
            if self._revisions[1] != earlier or now_s >= self._due_s:
                self._due_s = now_s + IDLE_S
                requests = max(self._free(), 1)
                self._due_s = now_s + IDLE_S * requests
        except P2PError as error:
            _log.debug("dropped versions stay for now: %s", error)
        return LOOK_S * requests

    def _free(self) -> int:
        """Remove the dropped versions, and return the number of requests that this took."""
        store, stored = self._store, self._store.snapshot().stored
        contents = [*stored]
        firsts = range(0, len(contents), DROPPED_ASKED_MAX)
        for first in firsts:
            asked = contents[first : first + DROPPED_ASKED_MAX]
            dropped = self._ask(asked).intersection(asked)
            reasons = store.reasons(dropped).items() if dropped else ()
            if going := [one for one, why in reasons if not standing(why, Pressure.DROPPED)]:
                gone = store.free_dropped(going)
                names = {name for content in gone for name in stored[content].names}
                Bindings(store.directory, store.disk).forget(names, set(gone))
        return len(firsts)
