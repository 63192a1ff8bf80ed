"""Decodes a logged operation as the release of an older cluster version does. Pure.

Replicas of that release may apply the same entry. They ignore the fields that they do not know, and
refuse the values that they cannot read.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from tracker_raft.fleet.protocol.agents import refuse_wide_labels
from tracker_raft.fleet.protocol.releases import RELEASE_FIELDS
from tracker_raft.protocol.commands import Operation, too_early
from tracker_raft.protocol.files import UNDO_FIELDS
from tracker_raft.protocol.meta import META_FIELDS
from tracker_raft.protocol.wide_tags import refuse_logged_tags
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


def decode(cls: type[Operation], body: Mapping[str, Any], features: Features) -> Operation:
    """Raises :class:`BadRequest` or :class:`Unsupported`."""
    if early := too_early(cls.op, features.version):
        raise early
    unknown = {*_unknown_fields(cls.op, features)}
    operation = cls.from_wire({key: value for key, value in body.items() if key not in unknown})
    if not features.wide_tags:
        refuse_logged_tags(operation, features.version)
    if not features.wide_labels:
        refuse_wide_labels(operation, features.version)
    return operation


def _unknown_fields(op: str, features: Features) -> Iterator[str]:
    if not features.metadata:
        yield from META_FIELDS
    if not features.releases:
        yield from (*RELEASE_FIELDS, *UNDO_FIELDS)
    if not features.reasons:
        yield from _OF_REASONS.get(op, ())
    if not features.jobs:
        yield from _OF_JOBS.get(op, ())
    if not features.copy_checks:
        yield from _OF_CHECKS.get(op, ())
    if op == "set_retention" and not features.requested_trims:
        yield "trim"
    if op == "note_backup" and not features.backup_contents:
        yield "index"
    if op == "release_copies" and not features.room_for_pushes:
        yield "only_duplicates"
    if op == "tag" and not features.room_for_pushes:
        yield "pointers"
    if not features.failure_codes:
        yield "codes"
    if op == "commit_stage" and not features.reference_histories:
        yield from ("bare_job", "provisional", "spares", "takes_out")
    if op in ("report_switch", "report_running") and not features.server_presence:
        yield from ("presence", "programs", "left")
    if not features.soaks:
        yield "soak_ms"
