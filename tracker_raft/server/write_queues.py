"""The leader's queues of signed writers, and of jobs, one for each name.

A signature is for one version, so of several writers that sign at once only one succeeds. The
same holds for jobs that build on one version. They wait here in the order of their arrival instead.
The queues are advice, and are not replicated: a new leader begins with none, and the log alone
decides which write is accepted.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final

from msgspec import Struct

from tracker_raft.protocol.write_queue import QueueWrite
from tracker_raft.raft.interfaces import Handle, Scheduler
from tracker_raft.server.peer_polls import PeerPoll, PeerPolls, PollCallback
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.net.budgets import Reservation, Reservations

HOLD_S: Final = 1.0
"""The first writer of a queue loses its place after this time, so a stalled one blocks nobody."""
JOB_HOLD_S: Final = 15.0
"""The same for a job, which also sends its files in its turn."""
POLL_S: Final = 1.0
"""The longest time that one request waits in a queue. The writer keeps its place for its next
request."""


class _Place(Struct, eq=False):
    name: str
    writer: int
    owner: Hashable
    """The connection that holds this place in the queue."""
    claim: Reservation
    expiry: Handle | None = None
    """The timer that ends the writer's turn. It is set once the writer is first in the queue."""

    @property
    def key(self) -> str:
        return f"{self.writer} {self.name}"


class WriteQueues:
    """The queues in which signing writers of one name take turns. They have up to ``places_max``
    places, shared fairly."""

    def __init__(
        self, loop: Scheduler, places_max: int, boundary: Boundary, hold_s: float = HOLD_S
    ) -> None:
        self._hold_s = hold_s
        self._loop = loop
        self._boundary = boundary
        self._queues: dict[str, dict[int, _Place]] = {}
        self._owned: dict[Hashable, dict[_Place, None]] = {}
        self._claims = Reservations("positions in write queues", places_max)
        self._polls = PeerPolls(loop, "waiting writers", places_max, boundary, self._not_yet)

    def __len__(self) -> int:
        return self._claims.held

    def wait(
        self, wanted: QueueWrite, until_s: float, owner: Hashable, answer: PollCallback, source: str
    ) -> None:
        """Call ``answer`` once: when the writer is first, or the request has waited long enough.
        Raises :class:`Busy`, and then does not call ``answer``."""
        place = self._queues.get(wanted.name, {}).get(wanted.writer)
        if place is None:
            place = self._enter(wanted, owner, source)
        if place.expiry is not None:
            answer({"ok": {"first": True, "alone": len(self._queues[place.name]) == 1}})
            return
        until_s = min(until_s, self._loop.time() + POLL_S)
        self._polls.wait(place.key, until_s, owner, answer, source)

    def leave(self, name: str, writer: int) -> None:
        """Give up a place, and wake the next writer. Idempotent."""
        queue = self._queues.get(name, {})
        place = queue.pop(writer, None)
        if place is None:
            return
        self._claims.release(place.claim)
        del self._owned[place.owner][place]
        if not self._owned[place.owner]:
            del self._owned[place.owner]
        if place.expiry is not None:
            place.expiry.cancel()
        if queue:
            self._wake_first(name)
        else:
            del self._queues[name]

    def forget(self, owner: Hashable) -> None:
        """Drop the requests and places of a closed connection."""
        self._polls.forget(owner)
        for place in list(self._owned.get(owner, ())):
            self.leave(place.name, place.writer)

    def close(self) -> None:
        """Refuse all waiting requests, and drop all places."""
        self._polls.close()
        for owner in list(self._owned):
            self.forget(owner)

    def _enter(self, wanted: QueueWrite, owner: Hashable, source: str) -> _Place:
        name, writer = wanted.name, wanted.writer
        claim = self._claims.take(source, owner, lambda error: self.leave(name, writer))
        place = _Place(name, writer, owner, claim)
        self._queues.setdefault(name, {})[writer] = place
        self._owned.setdefault(owner, {})[place] = None
        self._wake_first(name)
        return place

    def _wake_first(self, name: str) -> None:
        first = next(iter(self._queues[name].values()))
        if first.expiry is not None:
            return
        expire = (self._boundary.guard, "write queue", self.leave, name, first.writer)
        first.expiry = self._loop.call_at(self._loop.time() + self._hold_s, *expire)
        for poll in self._polls.of(first.key):
            self._polls.settle(poll, {"ok": {"first": True, "alone": False}})

    def _not_yet(self, poll: PeerPoll) -> None:
        self._polls.settle(poll, {"ok": {"first": False, "alone": False}})
