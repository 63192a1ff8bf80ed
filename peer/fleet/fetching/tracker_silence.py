"""Records since when the trackers have left this host without an answer.

The record is a file beside the agent's socket. So all programs of the host share it, and it needs
no write to the store.

Rules
-----
* A silence begins with the first request that gets no answer, and each further one prolongs it.
* Any answer ends it. A running agent asks until it gets one.
* It also ends if nobody asks for a while, because the trackers may have been back meanwhile.
* It is of one cluster.
"""

from __future__ import annotations

import json
import logging
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from peer.fleet.agent_socket.location import silence_beside
from peer.fleet.store.local.location import store_beside
from tracker_raft.errors import LocalError
from tracker_raft.support.system import own_files
from tracker_raft.support.system import real_time as time

UNASKED_MIN_S, UNASKED_MAX_S = 10.0, 30.0
UNASKED_FACTOR: Final = 3
"""A silence ends once nobody has asked for this many times its length, within those bounds."""

_log = logging.getLogger(__name__)


class Silence(NamedTuple):
    """The start of the first unanswered request, and the end of the last. They are on the wall
    clock, which also counts a reboot and a suspension. The methods are pure."""

    began_s: float
    last_s: float

    def lasts(self, now_s: float) -> bool:
        unasked_s = UNASKED_FACTOR * (self.last_s - self.began_s)
        return 0 <= now_s - self.last_s <= min(max(unasked_s, UNASKED_MIN_S), UNASKED_MAX_S)


def prolonged(before: Silence | None, asked_s: float, now_s: float) -> Silence:
    """Return the silence after a request that has had no answer from ``asked_s`` to ``now_s``."""
    if before is not None and before.last_s <= now_s and before.lasts(max(asked_s, before.last_s)):
        return Silence(before.began_s, now_s)
    return Silence(asked_s, now_s)


class TrackerSilence:
    """The record of the host whose agent has one of ``sockets``. ``cluster`` returns the ids of
    the caller's cluster. Any thread and process may use it, and the methods raise nothing."""

    def __init__(self, sockets: Sequence[Path], cluster: Callable[[], list[str]]) -> None:
        self._sockets, self._cluster = sockets, cluster
        self._unrecorded: Silence | None = None

    def length_s(self) -> float:
        """Return for how long the trackers have been silent, or 0."""
        found, now_s = self._read(), time.time()
        return now_s - found.began_s if found is not None and found.lasts(now_s) else 0.0

    def note_unanswered(self, waited_s: float) -> None:
        """Record that a request has just ended without an answer, after ``waited_s``."""
        before, now_s = self._read(), time.time()
        silence, place = prolonged(before, now_s - waited_s, now_s), self._place()
        try:
            own_files.make_directories(place.parent)
            own_files.require_own_directory(place.parent)
            text = json.dumps([*silence, self._cluster()])
            own_files.write_whole(place, text.encode(), syncs=False)
        except (OSError, LocalError) as error:
            _log.info("other jobs will wait for the trackers again: %s", error)
            self._unrecorded = silence
        else:
            self._unrecorded = None

    def note_answer(self) -> None:
        self._unrecorded = None
        if self._recorded() is not None:
            with suppress(OSError):
                self._place().unlink()

    def _read(self) -> Silence | None:
        return self._unrecorded or self._recorded()

    def _recorded(self) -> Silence | None:
        with suppress(OSError, LocalError, ValueError, TypeError):
            began_s, last_s, cluster = json.loads(own_files.read_own(self._place()))
            if not {*cluster}.isdisjoint(self._cluster()):
                return Silence(float(began_s), float(last_s))
        return None

    def _place(self) -> Path:
        """Prefer the socket of a running agent, and then one whose directory exists."""
        usual = (one for one in self._sockets if os.access(one.parent, os.W_OK))
        running = next(filter(store_beside, self._sockets), None)
        return silence_beside(running or next(usual, self._sockets[-1]))
