"""The one table that decides what may be deleted. Pure.

A version, or a copy of it, has *reasons* to stay. Whatever wants it gone is a *pressure*. It may go
only if each of its reasons gives way to that pressure. Among the copies that may go, the lowest
*rank* goes first. The trackers list the reasons of a version in
:mod:`tracker_raft.machine.names.retention`. Only the fleet has copies: see
:mod:`tracker_raft.fleet.machine.reasons` and :mod:`peer.fleet.store.reasons`.

The log depends on the trackers' rows, so a change to those needs a new cluster version.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from enum import IntEnum, StrEnum
from typing import Final, NamedTuple


class Pressure(IntEnum):
    """Each pressure overrides all that the one before it does."""

    RETENTION = 1
    """A name has more versions than it keeps. The trackers drop a record, and stores free it."""
    ROOM = 2
    """A store needs room, or no peer has served a version for the time that the policy allows."""
    NEXT_VERSION = 3
    """A push or a release of the same name needs room."""


class Rank(IntEnum):
    """The order of eviction. The trackers send these numbers."""

    LEFTOVER = 0
    """Retention has dropped the version."""
    DUPLICATE = 1
    LENT = 2
    LAST_COPY = 3


class Reason(StrEnum):
    PINNED = "pinned"
    PLACED = "placed"
    IN_USE = "in_use"
    TAGGED = "tagged"
    RELEASED = "released"
    RUNNING = "running"
    UNDO = "undo"
    KEPT = "kept"
    SURPLUS = "surplus"
    RETAINED = "retained"
    BACKUP = "backup"
    LENT = "lent"
    ONLY_SOURCE = "only_source"


class Rule(NamedTuple):
    meaning: str
    gives_way_to: Pressure | None = None
    rank: Rank = Rank.DUPLICATE


RULES: Final[Mapping[Reason, Rule]] = {
    Reason.PINNED: Rule("pinned"),
    Reason.PLACED: Rule("placed on this host"),
    Reason.IN_USE: Rule("being fetched or read, or a running push builds on it"),
    Reason.LENT: Rule("a job has asked for its path within a day", Pressure.ROOM, Rank.LENT),
    Reason.TAGGED: Rule("a tag names it"),
    Reason.RELEASED: Rule("a placed reference names it"),
    Reason.RUNNING: Rule("a host runs it, or is about to"),
    Reason.UNDO: Rule("an undo would return to it"),
    Reason.RETAINED: Rule("among the newest of its name, or this host's latest", Pressure.ROOM),
    Reason.KEPT: Rule("one of the copies that were asked for"),
    Reason.SURPLUS: Rule("the next version of its name may take its room", Pressure.NEXT_VERSION),
    Reason.ONLY_SOURCE: Rule("no other peer or origin has it", Pressure.ROOM, Rank.LAST_COPY),
    Reason.BACKUP: Rule("a name or tag of the latest backup needs it", Pressure.ROOM),
}
"""Programs get the words in this order, which is released."""

_OF_0_8_0: Final = {
    "handover": Reason.RUNNING,
    "base": Reason.IN_USE,
    "earlier_good": Reason.SURPLUS,
}
"""Trackers of release 0.8.0 send these words too."""


class Worth(NamedTuple):
    """What it costs to evict a copy."""

    rank: Rank = Rank.DUPLICATE
    is_surplus: bool = False
    """Whether the copy gives way only to the next version of its name."""

    @property
    def order(self) -> tuple[int, bool]:
        """Somebody has asked for a surplus copy, so it outlasts others of its rank. But it goes
        before other last copies, because retention is about to drop it anyway."""
        return self.rank, self.is_surplus != (self.rank is Rank.LAST_COPY)


def standing(reasons: Iterable[Reason], pressure: Pressure) -> list[Reason]:
    """Return the reasons that ``pressure`` does not override. Only without any may a version go."""
    return [o for o in reasons if (least := RULES[o].gives_way_to) is None or pressure < least]


def worth_of(reasons: Collection[Reason], known: Worth) -> Worth:
    """Return the worth of a copy that has these reasons beside those that are ``known``."""
    rank = max((known.rank, *(RULES[one].rank for one in reasons)))
    return Worth(rank, known.is_surplus or Reason.SURPLUS in reasons)


def in_order(words: Iterable[str]) -> list[Reason]:
    """Return the reasons that this release knows among ``words``, in the order of the table."""
    found = {_OF_0_8_0.get(one, one) for one in words}
    return [one for one in RULES if one in found]
