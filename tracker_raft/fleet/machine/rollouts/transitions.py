"""Computes how a host's row changes when its agent reports, falls silent or restarts. Pure.

Each function returns the next row, and changes nothing. :mod:`.review` then adds what follows from
the rest of the state.
"""

from __future__ import annotations

from typing import Final

from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import (
    FAILED,
    IDLE,
    PARKED,
    QUEUED,
    RETURNING,
    SWITCHING,
    HostRow,
)
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.fleet.protocol.rollouts import ReportRunning, ReportSwitch
from tracker_raft.fleet.protocol.turns import ReportTurn, TurnStep

INTERRUPTIONS_MAX: Final = 3
"""The number of interruptions after which a switch command counts as failed. The command may be
what kills the agent."""
INTERRUPTED: Final = f"the switch was interrupted {INTERRUPTIONS_MAX} times"
NO_REASON: Final = "the agent gave no reason"
SILENT: Final = "the agent stopped answering during the switch"


def with_facts(row: HostRow, said: ReportTurn | ReportRunning) -> HostRow:
    """Return the row with what the agent reports: the version that runs, and whether the server is
    down. Both are ignored during a turn, when the server is expected to be down."""
    if not isinstance(said, (ReportSwitch, ReportRunning)):
        return row
    if row.has_turn:
        return row.changed(is_exact=True)
    row = row.changed(presence=str(said.presence), programs=said.programs, left=said.left)
    return row.changed(is_exact=True, runs=said.runs, is_down=said.down)


def with_kind(rollout: Rollout, row: HostRow, said: ReportTurn | ReportRunning) -> HostRow:
    """Return the row with whether the host has a switch command, and whether it lags. Agents before
    release 0.6.0 do not report the first, and count as having one."""
    if not rollout.features.releases:
        return row
    only_links = isinstance(said, (ReportSwitch, ReportRunning)) and said.no_command
    if isinstance(said, ReportTurn) and said.step == TurnStep.ASK:
        row = row.changed(is_lagging=isinstance(said, ReportSwitch) and said.lagging)
    return row.changed(has_command=not only_links)


def asked(rollout: Rollout, row: HostRow, said: ReportTurn, now_ms: int) -> tuple[HostRow, bool]:
    """Queue a host that asks for its turn, or grant the turn. Return its new row, and whether it
    may begin to switch."""
    version = said.version, said.content
    if row.has_turn:  # the reply was lost, or the agent has restarted
        is_halted = rollout.is_halted and rollout.is_forward(row, version)
        is_same = row.state == SWITCHING and row.target == version
        if is_same and rollout.is_due(row, version) and not is_halted:
            return row.changed(run=said.run), True
        return row, False
    if not rollout.is_due(row, version) or (row.state == FAILED and row.target == version):
        return row, False
    if row.target != version:
        keeps_place = row.state == QUEUED and row.is_lagging
        row = _about(row, said) if keeps_place else row.in_state(IDLE)
        row = row.changed(interruptions=0, retries=0)
    if row.state != QUEUED:
        row = _about(row, said).in_state(QUEUED).changed(order=rollout.next_order())
    if rollout.may_begin(row):
        if rollout.features.releases and not row.verdict:
            row = _explained(row, "", 0)
        return row.in_state(SWITCHING).changed(run=said.run, since_ms=now_ms), True
    return row.changed(asks=row.asks + 1), False


def parked(row: HostRow, said: ReportTurn) -> HostRow:
    """Return the row of an agent that asks for a turn although it should only fetch. It never gets
    one."""
    return row if row.has_turn else _about(row, said).in_state(PARKED)


def reported(
    rollout: Rollout, row: HostRow, said: ReportTurn, now_ms: int, *, is_member: bool
) -> HostRow:
    """Return the row after an agent has reported how its switch ended, or has left the queue."""
    version = said.version, said.content
    is_current = row.state != IDLE and row.target == version
    if said.step == TurnStep.DONE:
        return _done(rollout, row, said) if is_current else row
    if is_current and row.state in (RETURNING, FAILED):  # the failure is known
        if rollout.is_target(version) or not row.verdict:
            row = _explained(row, said.message or row.message, said.previous or row.previous)
    elif is_current and row.has_turn:
        row = _returning(rollout, row, said.message, said.previous)
    elif is_member and not row.has_turn and rollout.is_due(row, version):
        row = _about(row, said).in_state(SWITCHING).changed(run=said.run, since_ms=now_ms)
        row = _returning(rollout, row, said.message, said.previous)
    else:
        return row
    if said.step == TurnStep.RETURNING or row.state == FAILED:
        return row
    return _returned(rollout, row)


def _done(rollout: Rollout, row: HostRow, said: ReportTurn) -> HostRow:
    if row.state == FAILED:
        return row
    if row.state == RETURNING:
        return _returned(rollout, row)
    if row.state == SWITCHING and isinstance(said, ReportSwitch) and said.interrupted:
        row = row.changed(interruptions=row.interruptions + 1)
        if rollout.is_limited and row.interruptions >= INTERRUPTIONS_MAX:
            return taken_away(rollout, row, INTERRUPTED)
    return row.in_state(IDLE)


def fell_silent(rollout: Rollout, row: HostRow) -> HostRow:
    """Return the row of a host whose agent went away during its turn, and has not come back in
    time."""
    if not rollout.is_limited:
        return _returned(rollout, row) if row.state == RETURNING else row.in_state(IDLE)
    if row.is_absent:
        return row.in_state(IDLE)
    if not row.runs and rollout.is_good(row.target):  # the host had no server to lose
        return row.in_state(IDLE).changed(is_down=False)
    return taken_away(rollout, row, SILENT)


def restarted(rollout: Rollout, row: HostRow, run: int) -> HostRow:
    """Return the row after an agent has registered anew. It keeps a turn, but must ask again for
    anything else."""
    row = row.changed(serial=0)
    if not row.has_turn:
        row = row.changed(is_exact=False)
        return row.in_state(IDLE) if row.state in (QUEUED, PARKED) else row
    if row.run in (0, run):
        return row
    # An agent in a crash loop may never come to ask, and a host rolls back without asking.
    counts = rollout.features.server_presence or row.state == RETURNING
    row = row.changed(interruptions=row.interruptions + 1, run=run if counts else 0)
    if rollout.is_limited and row.interruptions >= INTERRUPTIONS_MAX:
        return taken_away(rollout, row, INTERRUPTED)
    return row


def cleared(row: HostRow) -> HostRow:
    """Return the row without its failure, because the reference has moved or an operator
    retries."""
    row = row.changed(verdict=0, retries=0)
    if row.state == RETURNING:
        return row.changed(is_cleared=True)
    goes_on = row.state == SWITCHING or (row.state == QUEUED and row.is_lagging)
    return row if goes_on else row.in_state(IDLE).changed(interruptions=0)


def recovered(rollout: Rollout, row: HostRow) -> HostRow:
    """Return the row without its failure if the server runs the target after all. A halt
    stands."""
    is_up = row.state == FAILED and not row.is_down and row.runs == row.version
    return cleared(row) if is_up and not rollout.is_limited else row


def retried(rollout: Rollout, row: HostRow) -> HostRow:
    """Return the row after a retry. The host that failed goes first, so that a version that is
    still broken reaches no other."""
    had_failed, row = row.has_failed, cleared(row)
    if row.has_turn or not had_failed or not rollout.is_limited:
        return row
    return queued_first(rollout, row)


def queued_first(rollout: Rollout, row: HostRow) -> HostRow:
    if (target := rollout.target) is None:
        return row
    row = row.changed(version=target.version, content=bytes(target.content))
    return row.in_state(QUEUED).changed(asks=row.asks + 1)


def backed_off(rollout: Rollout, row: HostRow) -> HostRow:
    """Queue a failed host again once its back-off is over. Only a failure that halts nothing has a
    back-off."""
    return row.in_state(QUEUED).changed(
        order=rollout.next_order(), asks=row.asks + 1, retries=row.retries + 1, interruptions=0
    )


def _about(row: HostRow, said: ReportTurn) -> HostRow:
    return row.changed(version=said.version, content=said.content)


def _explained(row: HostRow, message: str, previous: int) -> HostRow:
    return row.changed(message=message, previous=previous)


def _returning(rollout: Rollout, row: HostRow, message: str, previous: int) -> HostRow:
    """Return the row of a host whose switch has failed, and which keeps its turn to roll back."""
    row = row.changed(state=RETURNING)
    if not rollout.is_target(row.target):
        row = row.changed(is_cleared=not rollout.is_fallback(row, row.target))
        if rollout.features.releases:
            message = message or NO_REASON
        return row if row.verdict else _explained(row, message, previous)
    crashes_on_it = row.presence == Presence.CRASHING and row.runs == row.version
    was_sick = row.is_down and rollout.is_limited and not crashes_on_it
    if not (was_sick and (rollout.goes_back or rollout.has_judges)):
        row = row.changed(verdict=row.verdict or rollout.next_verdict())
    return _explained(row, message, previous)


def _returned(rollout: Rollout, row: HostRow) -> HostRow:
    """End the turn of a host that has failed. Under a limit, it is down unless its agent says
    otherwise."""
    is_cleared, row = row.is_cleared, row.in_state(FAILED)
    row = row.changed(is_down=row.is_down or rollout.is_limited)
    if not is_cleared:
        return row
    return retried(rollout, row) if rollout.is_target(row.target) else row.in_state(IDLE)


def taken_away(rollout: Rollout, row: HostRow, why: str) -> HostRow:
    """End a turn that the host cannot finish, as a failure with the reason ``why``."""
    if row.state == SWITCHING:
        row = _returning(rollout, row, why, row.runs)
    return _returned(rollout, row)
