"""Decides which connection of a seeder sends its run next. Pure.

A run that shares the link with many others arrives late, and a peer can pass on only what has
arrived. So a seeder sends few runs at a time, and the other connections wait in a queue.
:mod:`peer.transfer.upload.uplink` says how many, and when a run is late.

Rules, each tested in ``tests/unit/peer/transfer/upload/test_send_queue.py``:

* Connections that wait go in their order of arrival. But every other turn goes to a *brief* one, if
  one waits: it needs only this run, so large transfers must not hold it up.
* The seeder's own zone goes first (:mod:`peer.transfer.upload.own_zone`).
* While all runs go to one peer, none waits: its connections share the link with nobody.
* A connection that waited keeps its turn until it has sent a run.
* Of those that wait, an owner with fewer runs under way goes first. So many connections give it no
  larger share.
* Of an owner with more than its part of the places, only that part counts for others. So they need
  not wait until its runs end, which takes long if it reads slowly.
* A late run no longer counts: its receiver is slower than the link, which has room for others.
* A connection whose patience has ended sends at once, because its receiver would take a longer
  silence for a dead peer. But only :data:`EXTRA_RUNS_MAX` such runs fit. More would starve each
  other until their receivers give up half of a piece, so the seeder refuses them.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection
from typing import NamedTuple

from peer.limits import DEFAULT_TUNING, Tuning
from peer.transfer.upload.own_zone import OwnZone
from peer.transfer.upload.uplink import SENDING_MIN, Uplink

EXTRA_RUNS_MAX = 4
FORGET_S = 10.0
"""The idle time after which the seeder measures its uplink anew, because the next receivers may
differ."""


class _Request(NamedTuple):
    owner: str
    peer: str
    size: int
    until_s: float
    is_brief: bool
    is_far: bool
    content: bytes


class _Clocks(NamedTuple):
    """A moment on two clocks: the real one, and one that is slowed by the number of runs being
    sent."""

    real_s: float
    share_s: float


class SendQueue[Holder]:
    """The queue in which a seeder's connections wait to send. A ``Holder`` stands for a
    connection."""

    def __init__(self, tuning: Tuning = DEFAULT_TUNING) -> None:
        self._sending_s = tuning.turn_s
        self._uplink = Uplink()
        self._was_brief = False
        self._own_zone = OwnZone()
        self._now = _Clocks(real_s=0.0, share_s=0.0)
        self._requests: dict[Holder, _Request] = {}
        """The request of each connection that is sending or waiting."""
        self._sending: dict[Holder, _Clocks] = {}
        """The time at which each sending connection began its run."""
        self.waiting: dict[Holder, str] = {}
        """The waiting connections in their order of arrival, each with the party at its other
        end."""

    def ask(
        self,
        holder: Holder,
        now_s: float,
        owner: str = "",
        peer: str = "",
        *,
        size: int = 0,
        patience_s: float = math.inf,
        is_brief: bool = False,
        is_far: bool = False,
        content: bytes = b"",
    ) -> bool:
        """Return whether ``holder`` may send ``size`` bytes now. If not, it waits for :meth:`next`.

        ``owner`` is the party at the other end, and ``peer`` is its name. With an empty name it
        takes turns even if it is alone. It waits no longer than ``patience_s``. ``is_far`` says
        that the seeder has a zone, and that the receiver is not in it.
        """
        if not self._sending and now_s - self._now.real_s > FORGET_S:
            self._uplink = Uplink()
        self._advance(now_s)
        until_s = now_s + patience_s
        self._requests[holder] = _Request(owner, peer, size, until_s, is_brief, is_far, content)
        has_turn = holder in self._sending or self.is_alone(holder)
        is_next = not has_turn and not self._due(self.waiting) and self._due([holder])
        if has_turn or (is_next and self._room(owner, self._counted())):
            self._begin(holder)
            return True
        self.waiting[holder] = owner
        return False

    def next(self, now_s: float) -> Holder | None:
        """Give the turn to the next waiting connection that may send, and return it, if there is
        one."""
        if not self.waiting:
            return None
        self._advance(now_s)
        holder = min(self.waiting, key=lambda one: self._requests[one].until_s)
        if now_s < self._requests[holder].until_s:
            busy = self._counted()
            brief = [one for one in self.waiting if self._requests[one].is_brief]
            line = (self._due(self.waiting) or brief) if self._was_brief or not brief else brief
            if not line:
                return None
            holder = min(line, key=lambda one: busy[self.waiting[one]])  # the first one
            if not self._room(self.waiting[holder], busy) and not self.is_alone(holder):
                return None
        self._was_brief = self._requests[holder].is_brief
        self._begin(holder)
        return holder

    def _begin(self, holder: Holder) -> None:
        self.waiting.pop(holder, None)
        self._sending[holder] = self._now
        if (request := self._requests[holder]).is_far:
            self._own_zone.far_began(request.content)

    def _due(self, holders: Collection[Holder]) -> Collection[Holder]:
        """Return those of these connections that need not wait for the seeder's own zone."""
        requests = self._requests
        if not any(requests[one].is_far for one in holders):
            return holders
        timely = (one for one in self._sending if self._late_in_s(one) > 0.0)
        near = (requests[one] for one in (*self.waiting, *timely) if not requests[one].is_far)
        asked = {request.content for request in near}

        def is_held_back(request: _Request) -> bool:
            return request.is_far and self._own_zone.holds_back(
                request.content, self._now.real_s, is_near_asking=request.content in asked
            )

        return [one for one in holders if not is_held_back(requests[one])]

    def sent(self, holder: Holder, size: int, now_s: float) -> None:
        """Measure the uplink by a run of ``size`` bytes that has left this host. :meth:`leave`
        follows."""
        self._advance(now_s)
        if (began := self._sending.get(holder)) is not None:
            self._uplink.measured(
                size, seconds=now_s - began.real_s, share_s=self._now.share_s - began.share_s
            )
            if not (request := self._requests[holder]).is_far:
                self._own_zone.ended(request.content, began.real_s, now_s)

    def leave(self, holder: Holder) -> None:
        """Remove a connection that has sent its run or has disconnected."""
        self._sending.pop(holder, None)
        self.waiting.pop(holder, None)
        self._requests.pop(holder, None)

    def wait_s(self, now_s: float) -> float:
        """Return the time until another connection may send, if no run ends before."""
        self._advance(now_s)
        left_s = *map(self._late_in_s, self._sending), self._own_zone.wait_s(now_s) or 0.0
        free_s = min((one for one in left_s if one > 0.0), default=0.0)
        until_s = min((self._requests[one].until_s for one in self.waiting), default=math.inf)
        return min(free_s, max(until_s - now_s, 0.0)) + 0.001

    def is_alone(self, holder: Holder) -> bool:
        """Return whether all sending and waiting connections lead to the same peer as
        ``holder``."""
        own = self._requests[holder]
        return bool(own.peer) and all(
            other.peer == own.peer and other.owner == own.owner for other in self._requests.values()
        )

    def is_overfull(self, holder: Holder) -> bool:
        """Return whether ``holder``, whose wait has ended, would be one run too many."""
        others = self._counted()
        others[owner := self._requests[holder].owner] -= 1
        if self.is_alone(holder) or self._room(owner, +others):
            return False
        return others.total() >= self._uplink.runs_at_once + EXTRA_RUNS_MAX

    def _advance(self, now_s: float) -> None:
        share_s = max(now_s - self._now.real_s, 0.0) / max(len(self._sending), 1)
        self._now = _Clocks(real_s=now_s, share_s=self._now.share_s + share_s)

    def _room(self, owner: str, busy: Counter[str]) -> bool:
        """Return whether ``owner`` may start a run. ``busy`` counts each owner's runs that are not
        late."""
        places = self._uplink.runs_at_once
        if max(busy.values(), default=0) > 1:  # no run can be measured alone
            places = max(places, SENDING_MIN)
        part = max(places // len(busy.keys() | {owner}), 1)
        others = sum(min(count, part) for one, count in busy.items() if one != owner)
        return busy[owner] + others < places

    def _counted(self) -> Counter[str]:
        """Count, for each owner, the runs that are being sent and are not late."""
        timely = (holder for holder in self._sending if self._late_in_s(holder) > 0.0)
        return Counter(self._requests[holder].owner for holder in timely)

    def _late_in_s(self, holder: Holder) -> float:
        """Return the time until the run of ``holder`` is late, if no other run starts or ends."""
        began = self._sending[holder]
        left_s = began.real_s + self._sending_s - self._now.real_s
        late_at_share_s = began.share_s + self._uplink.late_share_s(self._requests[holder].size)
        return max(left_s, (late_at_share_s - self._now.share_s) * len(self._sending))

    def __repr__(self) -> str:
        return f"<SendQueue {len(self._sending)} sending, {len(self.waiting)} waiting>"
