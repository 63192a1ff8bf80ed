"""Long polls of peers: requests that wait for news about one peer.

They have fair limits, like watches (:mod:`tracker_raft.support.net.budgets`).
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from typing import Final

from msgspec import Struct

from tracker_raft.errors import P2PError, ShuttingDown
from tracker_raft.raft.interfaces import Scheduler
from tracker_raft.raft.proposals.pending import Reply
from tracker_raft.server.long_polls import LongPolls
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.net.budgets import Reservation, Reservations

STOPPING: Final = "this tracker is stopping; try another one"

PollCallback = Callable[[Reply], None]
"""A callback that receives the reply to a long poll, exactly once."""


class PeerPoll(Struct, eq=False):
    """A long poll that waits for an event about one peer."""

    peer: str
    owner: Hashable
    """The connection that sent the request."""
    answer: PollCallback
    claim: Reservation
    tick: int | None = None
    """The timer tick at which the poll ends at the latest, or None once it has ended."""
    is_patient: bool = False
    """Whether the peer accepts a reply without the news."""


class PeerPolls:
    """All requests of one kind that wait at this tracker. ``end`` settles one that is due, or whose
    time is over. While ``is_held()``, a wave of the former waits."""

    def __init__(
        self,
        loop: Scheduler,
        what: str,
        waiting_max: int,
        boundary: Boundary,
        end: Callable[[PeerPoll], None],
        is_held: Callable[[], bool] = bool,
    ) -> None:
        self.what = what
        self._boundary = boundary
        self._waiting: dict[str, dict[PeerPoll, None]] = {}
        self._owned: dict[Hashable, dict[PeerPoll, None]] = {}
        self._places = Reservations(what, waiting_max)
        self._polls: LongPolls[PeerPoll] = LongPolls(loop, boundary, end, is_held)
        self._closed = False

    def __len__(self) -> int:
        return self._places.held

    def require_open(self) -> None:
        """Raise :class:`ShuttingDown` after :meth:`close`."""
        if self._closed:
            raise ShuttingDown(STOPPING)

    def wait(
        self, peer: str, until_s: float, owner: Hashable, answer: PollCallback, source: str
    ) -> PeerPoll:
        """Start a long poll for ``peer``, and call ``answer`` once when it ends. ``source`` is the
        connection's address. Raises :class:`Busy`, and then does not call ``answer``."""

        def refused(error: P2PError) -> None:
            self.settle(poll, error.to_wire())

        claim = self._places.take(source, owner, refused)
        poll = PeerPoll(peer, owner, answer, claim)
        self._polls.begin(poll, until_s)
        self._waiting.setdefault(peer, {})[poll] = None
        self._owned.setdefault(owner, {})[poll] = None
        return poll

    @property
    def peers(self) -> Iterable[str]:
        """The peers that wait."""
        return self._waiting.keys()

    def of(self, peer: str) -> list[PeerPoll]:
        """Return the long polls that wait for an event about ``peer``."""
        return list(self._waiting.get(peer, ()))

    def due(self, peers: Iterable[str]) -> None:
        """End the requests of these peers, a few in each iteration of the event loop."""
        self._polls.due([poll for peer in peers for poll in self._waiting.get(peer, ())])
        self._polls.end_some()

    def join_wave(self, poll: PeerPoll) -> None:
        """End a request after those of the wave that is under way."""
        self._polls.join_wave((poll,))
        self._polls.end_some()

    def has_waited_in_vain(self, poll: PeerPoll) -> bool:
        return self._polls.has_waited_in_vain(poll)

    def settle(self, poll: PeerPoll, reply: Reply) -> None:
        """Answer a request, unless it was answered."""
        if self._drop(poll):
            self._boundary.guard(self.what, poll.answer, reply)

    def _drop(self, poll: PeerPoll) -> bool:
        """Forget a request; returns False if it was not waiting any more."""
        if poll.tick is None:
            return False
        self._polls.ended(poll)
        _take_out(self._waiting, poll.peer, poll)
        _take_out(self._owned, poll.owner, poll)
        self._places.release(poll.claim)
        return True

    def forget(self, owner: Hashable) -> None:
        """Drop all requests of a closed connection."""
        for poll in list(self._owned.get(owner, ())):
            self._drop(poll)

    def close(self) -> None:
        """Refuse all waiting requests, so that their clients try another tracker."""
        self._closed = True
        stopping = ShuttingDown(STOPPING).to_wire()
        for own in list(self._owned.values()):
            for poll in list(own):
                self.settle(poll, stopping)

    def __repr__(self) -> str:
        return f"<PeerPolls {len(self)} {self.what}>"


def _take_out[Key: Hashable](
    table: dict[Key, dict[PeerPoll, None]], key: Key, poll: PeerPoll
) -> None:
    del table[key][poll]
    if not table[key]:
        del table[key]
