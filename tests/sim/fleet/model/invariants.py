"""Checks the invariants that the docstring of :class:`HostRow` states."""

from __future__ import annotations

from tracker_raft.fleet.machine.rollouts.rows import (
    FAILED,
    IDLE,
    PARKED,
    QUEUED,
    RETURNING,
    SWITCHING,
    HostRow,
)

_USED_IN = {
    "order": (QUEUED,),
    "run": (SWITCHING, RETURNING),
    "since_ms": (SWITCHING, RETURNING),
    "due_ms": (SWITCHING, RETURNING, FAILED),
    "is_cleared": (RETURNING,),
    "is_leaving": (IDLE, FAILED, PARKED),
}
"""Each of these fields is 0 or false in all other states."""


def broken_invariants(row: HostRow) -> list[str]:
    unused = (field for field, states in _USED_IN.items() if row.state not in states)
    holds = {f"{field} is unused in this state": not getattr(row, field) for field in unused}
    holds |= {
        "a state is about a version": row.state == IDLE or bool(row.version and row.content),
        "a turn has a beginning": not row.has_turn or bool(row.since_ms),
        "a plain row counts nothing": not row.is_plain or not (row.interruptions or row.retries),
        "a host that has failed lacks the version, or is down": (
            row.state != FAILED or row.runs != row.version or row.is_down
        ),
        "a host that leaves still serves": not row.is_leaving or bool(row.runs and not row.is_down),
        "only a host that is down has a key": row.is_down or not row.key,
    }
    return [invariant for invariant, is_true in holds.items() if not is_true]
