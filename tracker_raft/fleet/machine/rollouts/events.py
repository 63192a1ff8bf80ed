"""Describes recent events in the rollouts, for the people who watch them. Pure.

The events are no part of the replicated state: a tracker has those of the entries that it has
applied since it loaded its snapshot.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final, NamedTuple

from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import RETURNING, SWITCHING, HostRow

EVENTS_MAX: Final = 200


class Happened(StrEnum):
    BEGAN = "began"
    """A host has got its turn to switch."""
    SWITCHED = "switched"
    """A host runs another version."""
    FAILED = "failed"
    """A switch has failed, and the rollout goes on."""
    HALTED = "halted"
    """A switch has failed, and the rollout has halted."""
    COMPLETED = "completed"
    """All hosts run the version. The event has no host."""


class RolloutEvent(NamedTuple):
    time_ms: int
    """The logical time at which the event happened."""
    what: Happened
    name: str
    version: int
    host: str = ""
    message: str = ""


def event_of(rollout: Rollout, before: HostRow, row: HostRow, now_ms: int) -> RolloutEvent | None:
    """Return the event to show for a change of a host's row, if any. ``rollout`` already has the
    new row."""
    had_failed = before.state == RETURNING or (before.has_failed and before.state != SWITCHING)
    if row.has_failed and not had_failed and row.state != SWITCHING:
        is_halt = rollout.is_halted and row.verdict != before.verdict
        what = Happened.HALTED if is_halt else Happened.FAILED
        return RolloutEvent(now_ms, what, row.name, row.version, row.host, row.message)
    if row.state == SWITCHING and before.state != SWITCHING:
        return RolloutEvent(now_ms, Happened.BEGAN, row.name, row.version, row.host)
    # The first word about a host is no switch, unless it has had a turn.
    if row.runs not in (0, before.runs) and (before.runs or before.has_turn):
        return RolloutEvent(now_ms, Happened.SWITCHED, row.name, row.runs, row.host)
    return None
