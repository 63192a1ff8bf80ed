"""Limits how many runs a seeder sends at a time. Pure.

A run that shares the link with many others arrives late, and a peer can pass on only what has
arrived. So few runs are sent at a time, each as fast as the link allows:

* At most :data:`SENDING_MAX` runs are started at a time; others wait in order of arrival.
* While all runs go to one peer, none waits: its connections share the link with nobody.
* A connection that waited keeps its turn until it has sent a run.
* Of those that wait, an owner with fewer runs under way goes first. So many connections give it no
  larger share.
* Of an owner with more than its part of the places, only that part counts for others. So they need
  not wait until its runs end, which takes long if it reads slowly.
* A run that takes longer than :data:`SENDING_S` no longer counts: its receiver is slower than the
  link, which has room for others.
"""

from __future__ import annotations

from collections import Counter
from typing import Generic, TypeVar

from peer.former_limits import NONE, Former

SENDING_MAX = 4
"""Runs that are started at a time, over all connections."""
SENDING_S = 0.2
"""A run that takes longer no longer counts: its receiver is slower than the link."""

Holder = TypeVar("Holder")


class SendQueue(Generic[Holder]):
    """The queue of one seeder."""

    def __init__(self, former: Former = NONE) -> None:
        self._sending_max: int = former.get("turns_max", SENDING_MAX)
        self._sending_s: float = former.get("turn_s", SENDING_S)
        self._sending: dict[Holder, tuple[float, str]] = {}
        """Since when, and for whom."""
        self.waiting: dict[Holder, str] = {}
        self._peers: dict[Holder, tuple[str, str]] = {}
        """The owner and the peer of each holder that sends or waits."""

    def ask(self, holder: Holder, now_s: float, owner: str = "", peer: str = "") -> bool:
        """Whether ``holder`` may send now; otherwise it waits for :meth:`next`. ``owner``: who is
        at the other end. ``peer``: its name; empty: it takes turns even if it is alone."""
        self._peers[holder] = owner, peer
        if holder in self._sending or self._is_alone(holder):  # the first: its turn came before
            self.waiting.pop(holder, None)
            self._sending[holder] = now_s, owner
            return True
        if self.waiting or not self._room(owner, Counter(self._fresh(now_s))):
            self.waiting[holder] = owner
            return False
        self._sending[holder] = now_s, owner
        return True

    def next(self, now_s: float) -> Holder | None:
        """The next holder that may send, if any."""
        if not self.waiting:
            return None
        busy = Counter(self._fresh(now_s))
        holder = min(self.waiting, key=lambda one: busy[self.waiting[one]])  # the first of these
        if not self._room(self.waiting[holder], busy) and not self._is_alone(holder):
            return None
        self._sending[holder] = now_s, self.waiting.pop(holder)
        return holder

    def leave(self, holder: Holder) -> None:
        """The holder has sent its run, or disconnected."""
        self._sending.pop(holder, None)
        self.waiting.pop(holder, None)
        self._peers.pop(holder, None)

    def wait_s(self, now_s: float) -> float:
        """Time until a place becomes free without any run ending."""
        left_s = (since_s + self._sending_s - now_s for since_s, _ in self._sending.values())
        return min((one for one in left_s if one > 0.0), default=0.0) + 0.001

    def _is_alone(self, holder: Holder) -> bool:
        """Whether all that send or wait are connections of one peer."""
        own = self._peers[holder]
        return bool(own[1]) and all(other == own for other in self._peers.values())

    def _room(self, owner: str, busy: Counter[str]) -> bool:
        """Whether ``owner`` may start a run. ``busy``: the runs of each owner that count."""
        part = max(self._sending_max // len(busy.keys() | {owner}), 1)
        others = sum(min(count, part) for one, count in busy.items() if one != owner)
        return busy[owner] + others < self._sending_max

    def _fresh(self, now_s: float) -> list[str]:
        """The owners of the runs that count."""
        started = self._sending.values()
        return [owner for since_s, owner in started if now_s - since_s < self._sending_s]

    def __repr__(self) -> str:
        return f"<SendQueue {len(self._sending)} sending, {len(self.waiting)} waiting>"
