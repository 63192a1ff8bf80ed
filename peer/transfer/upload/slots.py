"""Upload slots: which connections are sent pieces. Pure.

The two times are fields of :class:`~peer.limits.Tuning`.

* A connection gets a slot by requesting pieces, and keeps it by requesting more.
* After ``slot_idle_s`` without a request the slot is free.
* While other connections were refused, a slot is held for at most ``slot_turn_s``.
* If all slots are taken, an owner gets one of the owner that has most of them, until both have the
  same number.
* Free slots go to the longest refused connection, and owners take turns.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable
from itertools import takewhile
from typing import NamedTuple

from msgspec import Struct

from peer.limits import DEFAULT_TUNING, Tuning

RETRY_S_MIN = 0.05
WAITING_S = 2.0
"""The time within which a refused connection must ask again to keep its place in the queue."""


class _Refused(NamedTuple):
    at_s: float
    owner: str


class _Slot(Struct):
    since_s: float
    used_s: float
    owner: str


class Slots:
    """Limits how many connections one seeder serves at a time. A ``holder`` is any hashable value
    that stands for a connection."""

    def __init__(self, slots_max: int, tuning: Tuning = DEFAULT_TUNING) -> None:
        self._idle_s = tuning.slot_idle_s
        self._turn_s = tuning.slot_turn_s
        self._max = slots_max
        self._held: dict[Hashable, _Slot] = {}
        self._refused: dict[Hashable, _Refused] = {}

    def take(self, holder: Hashable, now_s: float, owner: str = "") -> float:
        """Ask for a slot. Return 0.0 if ``holder`` may be served now, or else the seconds until it
        should ask again. ``owner`` is the party at the other end."""
        self._sweep(now_s)
        slot = self._held.get(holder)
        full = len(self._held) >= self._max
        if slot is not None:
            if not (full and self._refused and now_s - slot.since_s >= self._turn_s):
                slot.used_s = now_s
                return 0.0
            del self._held[holder]
            return self._refuse(holder, now_s, owner)
        if full and (victim := self._yielding(owner)) is not None:
            del self._held[victim]
            self._refused.pop(holder, None)
            self._held[holder] = _Slot(now_s, now_s, owner)
            return 0.0
        if self._ahead(holder, owner) >= self._max - len(self._held):
            return self._refuse(holder, now_s, owner)
        self._refused.pop(holder, None)
        self._held[holder] = _Slot(now_s, now_s, owner)
        return 0.0

    def _yielding(self, owner: str) -> Hashable | None:
        """Return the connection that must give its slot to ``owner``, if any. It has the oldest
        slot of the owner with most slots, provided that ``owner`` has at least two fewer."""
        held = Counter(slot.owner for slot in self._held.values())
        heaviest, most = max(held.items(), key=lambda one: one[1], default=("", 0))
        if most < held[owner] + 2:
            return None
        return next(one for one, slot in self._held.items() if slot.owner == heaviest)

    def leave(self, holder: Hashable) -> None:
        """Free the slot, or the place in the queue, of a connection that has ended."""
        self._held.pop(holder, None)
        self._refused.pop(holder, None)

    def _ahead(self, holder: Hashable, owner: str) -> int:
        """Return how many refused connections get a free slot before ``holder``.

        Only those that have waited longer count. Those of another owner count until that owner
        would have one slot more than ``owner``.
        """
        held = Counter(slot.owner for slot in self._held.values())
        longer = takewhile(lambda one: one[0] != holder, self._refused.items())
        waiting = Counter(refused.owner for _, refused in longer)
        found = waiting.pop(owner, 0)
        for other, count in waiting.items():
            found += min(count, max(held[owner] + 1 - held[other], 0))
        return found

    def _refuse(self, holder: Hashable, now_s: float, owner: str) -> float:
        self._refused[holder] = _Refused(now_s, owner)  # keeps its place when it has one
        soonest_s = min(
            (
                min(
                    slot.used_s + self._idle_s,
                    slot.since_s + self._turn_s,
                )
                for slot in self._held.values()
            ),
            default=now_s,
        )
        return min(max(soonest_s - now_s, RETRY_S_MIN), self._idle_s)

    def _sweep(self, now_s: float) -> None:
        for holder in [h for h, slot in self._held.items() if now_s - slot.used_s > self._idle_s]:
            del self._held[holder]
        for holder in [h for h, one in self._refused.items() if now_s - one.at_s > WAITING_S]:
            del self._refused[holder]

    def __repr__(self) -> str:
        return f"<Slots {len(self._held)} held, {len(self._refused)} waiting>"
