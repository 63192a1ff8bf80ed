"""What the releases of older cluster versions cannot read in the fleet's operations. Pure.

This module is the :class:`~tracker_raft.machine.other_parts.LaterFields` by which
:mod:`tracker_raft.machine.legacy.decoding` decodes as they do.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from tracker_raft.fleet.protocol.agents import refuse_wide_labels
from tracker_raft.fleet.protocol.releases import RELEASE_FIELDS
from tracker_raft.protocol.operation import Operation
from tracker_raft.versions import Features

_OF_REASONS: Final = {
    "stage": ("keep",),
    "commit_stage": ("keep",),
    "release_copies": ("room_for", "last_resort"),
}
_OF_JOBS: Final = {
    "stage": ("job", "existing", "without_copies"),
    "commit_stage": ("guards", "job", "parent", "without_copies", "behind"),
    "end_stage": ("job",),
}
_OF_CHECKS: Final = {
    "stage": ("inherited",),
    "keep": ("check", "inherited"),
    "report_copies": ("can_check", "checked"),
}


def unknown_fields(op: str, features: Features) -> Iterator[str]:
    if not features.releases:
        yield from RELEASE_FIELDS
    if not features.reasons:
        yield from _OF_REASONS.get(op, ())
    if not features.jobs:
        yield from _OF_JOBS.get(op, ())
    if not features.copy_checks:
        yield from _OF_CHECKS.get(op, ())
    if op == "release_copies" and not features.room_for_pushes:
        yield "only_duplicates"
    if not features.failure_codes:
        yield "codes"
    if op == "commit_stage" and not features.reference_histories:
        yield from ("bare_job", "provisional", "spares", "takes_out")
    if op in ("report_switch", "report_running") and not features.server_presence:
        yield from ("presence", "programs", "left")
    if not features.soaks:
        yield "soak_ms"
    if op in ("report_agent", "register_agent") and not features.stores:
        yield "store"


def refuse_values(operation: Operation, features: Features) -> None:
    if not features.wide_labels:
        refuse_wide_labels(operation, features.version)
