"""The one table that decides what may be deleted. Pure.

A version, or a copy of it, has *reasons* to stay. Whatever wants it gone is a *pressure*. It may go
only if that pressure overrides every one of its reasons. The trackers list their reasons in
:mod:`tracker_raft.machine.names.reasons`, and a store lists its own in :mod:`peer.store.reasons`.

The log depends on the trackers' rows, so a change to those needs a new cluster version.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final, NamedTuple


class Pressure(StrEnum):
    RETENTION = "retention"
    """A name has more versions than it keeps. This drops a record."""
    UNSEEDED = "unseeded"
    """No peer has served a version for the time that the policy allows. This drops a record."""
    DROPPED = "dropped"
    """Retention has dropped the version, and the store has room. The rest evict a copy too."""
    PUSH = "push"
    """A version needs room whose push may still fail."""
    ROOM = "room"
    """A published version, the reserve or ``store gc --limit`` needs room."""
    NEXT_PUSH = "next_push"
    """A push of the same name has found no other room."""
    NEXT_RELEASE = "next_release"
    """A release of the same name has found no other room."""


class Reason(StrEnum):
    # The store knows these.
    PINNED = "pinned"
    PLACED = "placed"
    IN_USE = "in_use"
    STANDBY = "standby"
    LENT = "lent"
    LAST_HERE = "last_here"
    # The trackers know these of a version. They protect its record and its last copy.
    TAGGED = "tagged"
    RELEASED = "released"
    RUNNING = "running"
    UNDO = "undo"
    EARLIER_GOOD = "earlier_good"
    BASE = "base"
    RETAINED = "retained"
    # The trackers know these of one host's copy.
    KEPT = "kept"
    SURPLUS = "surplus"
    HANDOVER = "handover"
    ONLY_SOURCE = "only_source"
    BACKUP = "backup"


class Rule(NamedTuple):
    meaning: str
    overridden_by: tuple[Pressure, ...] = ()


_NEXT: Final = Pressure.NEXT_PUSH, Pressure.NEXT_RELEASE
_ANY_ROOM: Final = Pressure.PUSH, Pressure.ROOM, *_NEXT

RULES: Final[Mapping[Reason, Rule]] = {
    Reason.PINNED: Rule("pinned"),
    Reason.PLACED: Rule("placed on this host"),
    Reason.IN_USE: Rule("being fetched or read"),
    Reason.STANDBY: Rule("placed on this host, which runs another version", _NEXT),
    Reason.LENT: Rule("a job has asked for its path within a day", _ANY_ROOM),
    Reason.LAST_HERE: Rule("this host's latest version of a name or tag", _ANY_ROOM),
    Reason.TAGGED: Rule("a tag names it"),
    Reason.RELEASED: Rule("a placed reference names it"),
    Reason.RUNNING: Rule("a host runs it, or is about to"),
    Reason.UNDO: Rule("an undo would return to it"),
    Reason.EARLIER_GOOD: Rule("a second undo would return to it", (Pressure.NEXT_RELEASE,)),
    Reason.BASE: Rule("a running push builds on it"),
    Reason.RETAINED: Rule("among the newest of its name", (Pressure.UNSEEDED, *_ANY_ROOM)),
    Reason.KEPT: Rule("one of the copies that were asked for"),
    Reason.SURPLUS: Rule("a copy that was asked for, of a halted or outdated version", _NEXT),
    Reason.HANDOVER: Rule("the host that replaces this one does not run it yet"),
    Reason.ONLY_SOURCE: Rule(
        "no other peer or origin has it", (Pressure.ROOM, Pressure.NEXT_RELEASE)
    ),
    Reason.BACKUP: Rule("a name or tag of the latest backup needs it", _ANY_ROOM),
}


def standing(reasons: Iterable[Reason], pressure: Pressure) -> list[Reason]:
    """Return the reasons that ``pressure`` does not override. Only without any may a version go."""
    return [one for one in reasons if pressure not in RULES[one].overridden_by]


def in_order(words: Iterable[str]) -> list[Reason]:
    """Return the reasons that this release knows among ``words``, in the order of the table."""
    found = {*words}
    return [one for one in RULES if one in found]
