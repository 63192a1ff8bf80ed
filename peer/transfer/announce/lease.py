"""Keeps this peer listed by the trackers: one lease, renewed by one loop.

Unavailable trackers are retried until they answer. A lease that they have dropped meanwhile is
opened again with every content that this peer serves, however often that is interrupted. Many
contents share one request.
"""

from __future__ import annotations

import contextlib
import logging
import math
import threading
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from peer.tasks import Loop, Scope, interrupted_by
from peer.trackers import Trackers
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.client.transport.outages import NO_ANSWER, Trouble, reporting_outages
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.protocol.swarm import JOINED_MAX

LEASE_S: Final = 60.0
GRANTED_S_MIN: Final = 1.0
GRANTED_S_MAX: Final = 86_400.0
RENEWALS_PER_LEASE: Final = 3
"""The number of renewals within one lease period. Two may fail before the lease expires."""
RENEWAL_S_MAX: Final = 60.0
"""The longest time between renewals, even of a long lease, because the reply says which tickets are
valid."""
COVERED: Final = 0.6
"""The part of its lease for which a peer waits for the next heartbeat of its agent."""
SPARE_S: Final = 6.0
"""The time that a peer keeps for a renewal of its own, if the trackers have lost a heartbeat."""
RETRY_S: Final = 1.0
CALL_DEADLINE_S: Final = 5.0
LEAVE_DEADLINE_S: Final = 1.0
GATHER_S: Final = 0.25
"""The time for which :meth:`PeerLease.join_later` collects contents."""
JOINS_MAX: Final = JOINED_MAX
"""The most swarms that the peer joins again, or leaves, between two renewals of its lease."""

_log = logging.getLogger(__name__)


def covered_s(left_s: float, lease_s: float) -> float:
    """Return how long a peer waits for the next heartbeat, if its lease had ``left_s`` left at the
    last one. A renewal beside a late heartbeat would only add to the load that has delayed it."""
    return min(max(COVERED * left_s, min(left_s - SPARE_S, COVERED * lease_s)), RENEWAL_S_MAX)


class _Place(NamedTuple):
    """Where a peer is. A lease has one place for all its contents."""

    address: str
    zone: str


class PeerLease:
    """The lease of ``peer``, opened by the first :meth:`join`, renewed until :meth:`close`."""

    def __init__(
        self,
        trackers: Trackers,
        peer: str,
        address: str,
        *,
        scope: Scope | None = None,
        zone: str = "",
        lease_s: float = LEASE_S,
    ) -> None:
        self._scope = Scope() if scope is None else scope.child()
        self._swarms = SwarmClient(trackers)
        self._peer = peer
        self._place = self._listed_at = _Place(address, zone)
        """The place to announce, and the place that the last join sent to the trackers."""
        self._lease_s = lease_s
        self._granted_s = lease_s
        self._renewed_s = self._tried_s = self._scope.now_s()
        self._covered_until_s = -math.inf
        """The time until which the loop sends no renewal, because an agent's heartbeat did."""
        self._lock = threading.Lock()
        self._contents: dict[bytes, bool] = {}
        self._unlisted: dict[bytes, None] = {}
        """The served contents whose swarms the loop must join, as after a lost lease."""
        self._stale: set[bytes] = set()
        """Swarms that may still list this peer, although it has left them."""
        self._loop: Loop | None = None
        self._problem = ""
        self._trouble = Trouble(_log, f"peer {peer}")

    def join(self, content: bytes, *, complete: bool) -> None:
        """Announce that this peer serves ``content``, and keep announcing it.

        Does nothing if the trackers know. Raises :class:`P2PError` if they cannot be reached; the
        content is then not announced later either.
        """
        with self._lock:
            if self._contents.get(content) is complete and content not in self._unlisted:
                return
        self._join([content], complete)
        with self._lock:
            self._contents[content] = complete
            self._unlisted.pop(content, None)
            if complete:  # else the swarm must first forget that it was
                self._stale.discard(content)
            loop = self._running_loop()
            if self._unlisted or self._listed_at != self._place:
                loop.wake()

    def join_later(self, content: bytes) -> None:
        """Announce soon, together with others, that this peer serves all of ``content``. Until then
        it is :meth:`unlisted`."""
        with self._lock:
            if not self._contents.get(content):
                self._contents[content], self._unlisted[content] = True, None
                self._stale.discard(content)
                self._running_loop().wake(RETRY_S if self._problem else GATHER_S)

    def list_as(self, content: bytes, complete: bool | None) -> None:
        """Announce soon that this peer has all of ``content``, a part of it, or with None
        nothing."""
        with self._lock:
            if (before := self._contents.get(content)) is complete:
                return
            if complete is None:
                del self._contents[content]
                self._unlisted.pop(content, None)
            else:
                self._contents[content] = complete
            if complete:
                self._stale.discard(content)
            elif before is not None:  # a swarm forgets that a peer is complete only when it leaves
                self._stale.add(content)
            if complete is not None and content not in self._stale:
                self._unlisted[content] = None
            self._running_loop().wake(RETRY_S if self._problem else GATHER_S)

    def _running_loop(self) -> Loop:
        if self._loop is None:
            self._loop = self._scope.every("peer-lease", self._step, first_s=self._pause_s)
        return self._loop

    def leave(self, content: bytes) -> None:
        """Stop announcing ``content``, within a second. Unavailable trackers are notified
        later."""
        with self._lock:
            self._contents.pop(content, None)
            self._unlisted.pop(content, None)
            self._stale.add(content)
        with contextlib.suppress(P2PError):
            self._leave(content)

    def _leave(self, content: bytes) -> None:
        with contextlib.suppress(NotFound):
            self._swarms.leave(self._peer, content, deadline_s=LEAVE_DEADLINE_S)
        with self._lock:
            self._stale.discard(content)
            if content in self._contents and self._loop is not None:  # it has joined meanwhile
                self._unlisted[content] = None
                self._loop.wake()

    def unlisted(self) -> frozenset[bytes]:
        """Return the ids of the served contents whose swarms no longer list this peer.

        If the lease may have ended, this asks the trackers, and raises :class:`P2PError` if none
        answers. Any thread may call it.
        """
        if self._contents and self._has_ended():
            self._renew()
        with self._lock:
            return frozenset(self._unlisted)

    def move(self, address: str) -> None:
        """Announce another address for all contents, as soon as a tracker answers. Any thread may
        call it."""
        with self._lock:
            self._place = self._place._replace(address=address)
            if self._loop is not None:
                self._loop.wake()

    def set_zone(self, zone: str) -> None:
        """Announce another zone, as :meth:`move` announces an address."""
        with self._lock:
            self._place = self._place._replace(zone=zone)
            if self._loop is not None:
                self._loop.wake()

    def renew_soon(self) -> None:
        """Renew the lease within :data:`RETRY_S`, to learn which tickets are valid. Any thread may
        call it."""
        self._covered_until_s = -math.inf
        if self._loop is not None:  # not at once: anybody can show invalid tickets
            self._loop.wake(max(0.0, self._tried_s + RETRY_S - self._scope.now_s()))

    def renewed(self, left_s: float, asked_s: float) -> None:
        """Record that another request, sent at ``asked_s``, has renewed the lease when it had
        ``left_s`` left. Any thread may call it."""
        with self._lock:
            self._granted(left_s, asked_s)
            self._covered_until_s = asked_s + covered_s(self._granted_s, self._lease_s)

    def invite(self, peers: Sequence[str], token: bytes) -> None:
        """Ask peers that cannot be reached to connect to this one and to present ``token``."""
        self._swarms.invite(peers, self._place.address, token)

    def close(self) -> None:
        """Leave all swarms, if a tracker answers within a second."""
        with self._lock:  # a concurrent `join` may be starting the loop
            self._scope.cancel.set()
            has_begun = self._loop is not None
        self._scope.close()
        if has_begun:
            try:
                with interrupted_by(None):
                    self._swarms.leave(self._peer, deadline_s=LEAVE_DEADLINE_S)
            except P2PError as error:
                _log.info("the trackers were not notified that this peer leaves: %s", error)

    def problem(self) -> str:
        """Return why the trackers may no longer list this peer, or "" if they list it. Any thread
        may call it."""
        if self._loop is None or not self._has_ended():
            return ""
        return f"no tracker has renewed the lease for {self._scope.now_s() - self._renewed_s:.0f} s"

    def _has_ended(self) -> bool:
        return self._scope.now_s() - self._renewed_s >= self._granted_s

    def _join(self, contents: Sequence[bytes], complete: bool) -> Sequence[bytes]:
        """Join the swarms of the first ``contents``, at least one, and return those."""
        asked_s, place = self._scope.now_s(), self._place
        granted_s, count = self._join_many(contents, place, complete)
        with self._lock:
            self._listed_at = place
            if self._has_ended():  # the join took that long
                self._lose_all()
            self._granted(granted_s, asked_s)
        return contents[:count]

    def _join_many(
        self, contents: Sequence[bytes], place: _Place, complete: bool
    ) -> tuple[float, int]:
        """Return the granted time and the number of joined swarms."""
        join = partial(
            self._swarms.join_many,
            self._peer,
            place.address,
            contents,
            complete=complete,
            zone=place.zone,
            lease_s=self._lease_s,
        )
        with suppress(NotFound):
            return join(continues=len(self._contents) > len(self._unlisted))
        with self._lock:
            self._lose_all()
        return join()

    def _renew(self, deadline_s: float | None = CALL_DEADLINE_S) -> None:
        asked_s = self._scope.now_s()
        try:
            granted_s = self._swarms.renew(self._peer, deadline_s=deadline_s)
        except NotFound:
            with self._lock:
                self._lose_all()
                self._renewed_s = asked_s  # all is accounted for, until the next lease ends
        else:
            with self._lock:
                self._granted(granted_s, asked_s)

    def _lose_all(self) -> None:
        self._unlisted = dict.fromkeys(self._contents)
        if self._unlisted and self._loop is not None:
            self._loop.wake(RETRY_S)

    def _granted(self, lease_s: float, asked_s: float) -> None:
        """Record that the trackers granted a lease of ``lease_s``. The time is bounded, so that no
        tracker makes this peer renew without pause, or never again."""
        least_s = min(GRANTED_S_MIN, self._lease_s)
        self._granted_s = min(max(lease_s, least_s), GRANTED_S_MAX)
        self._renewed_s = max(self._renewed_s, asked_s)

    @property
    def _pause_s(self) -> float:
        return min(self._granted_s / RENEWALS_PER_LEASE, RENEWAL_S_MAX)

    @reporting_outages()
    def _step(self, now_s: float) -> float:
        self._tried_s = now_s
        try:
            will_join = self._unlisted or any(map(self._contents.__contains__, self._stale.copy()))
            is_due = not will_join and now_s >= self._covered_until_s  # a join renews it too
            if self._problem or is_due:
                self._renew()
            self._join_again()
            self._announce_move()
            for content in sorted(self._stale.copy())[:JOINS_MAX]:
                self._leave(content)
        except P2PError as error:
            self._problem = "outage" if isinstance(error, NO_ANSWER) else type(error).__name__
            if not self._scope.cancel.is_set():
                self._trouble.began(f"the lease was not renewed: {error}", self._problem)
            return min(RETRY_S, self._pause_s)
        self._problem = ""
        self._trouble.ended("the lease is renewed again")
        if self._unlisted or self._stale:
            return 0.0
        covered_s = self._covered_until_s - self._scope.now_s()
        return covered_s if covered_s > 0 else self._pause_s

    def _announce_move(self) -> None:
        """Send this peer's address and zone to the trackers if they have changed. A lease has one
        of each, so one join moves all contents. They stay listed meanwhile."""
        with self._lock:
            if self._listed_at == self._place or not self._contents:
                return
            content, complete = next(iter(self._contents.items()))
        self._join([content], complete)
        if content not in self._contents:  # this join may have overtaken its leave
            self.leave(content)

    def _join_again(self) -> None:
        """Send one request for the unlisted contents that have waited longest."""
        with self._lock:
            if not (first := [*islice(self._unlisted, JOINS_MAX)]):
                return
            complete = self._contents[first[0]]
            due = [content for content in first if self._contents[content] is complete]
            self._unlisted[due[0]] = self._unlisted.pop(due[0])  # last, if it is refused
        for content in self._join(due, complete):
            with self._lock:
                by_now = self._contents.get(content)
                if by_now is complete:
                    self._unlisted.pop(content, None)
                elif by_now is not None:  # this join may have overtaken a newer one
                    self._unlisted[content] = None
            if by_now is None:
                self.leave(content)
