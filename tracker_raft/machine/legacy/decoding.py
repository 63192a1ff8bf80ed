"""Decodes a logged operation as the release of an older cluster version does. Pure.

Replicas of that release may apply the same entry. They ignore the fields that they do not know, and
refuse the values that they cannot read.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from tracker_raft.machine.other_parts import LaterFields
from tracker_raft.protocol.files import UNDO_FIELDS
from tracker_raft.protocol.meta import META_FIELDS
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.operation_list import too_early
from tracker_raft.protocol.wide_tags import refuse_logged_tags
from tracker_raft.versions import Features


def decode(
    cls: type[Operation], body: Mapping[str, Any], features: Features, fleet: LaterFields
) -> Operation:
    """Raises :class:`BadRequest` or :class:`Unsupported`."""
    if early := too_early(cls.op, features.version):
        raise early
    unknown = {*_unknown_fields(cls.op, features), *fleet.unknown_fields(cls.op, features)}
    operation = cls.from_wire({key: value for key, value in body.items() if key not in unknown})
    if not features.wide_tags:
        refuse_logged_tags(operation, features.version)
    fleet.refuse_values(operation, features)
    return operation


def _unknown_fields(op: str, features: Features) -> Iterator[str]:
    if not features.metadata:
        yield from META_FIELDS
    if not features.releases:
        yield from UNDO_FIELDS
    if op == "set_retention" and not features.requested_trims:
        yield "trim"
    if op == "note_backup" and not features.backup_contents:
        yield "index"
    if op == "tag" and not features.room_for_pushes:
        yield "pointers"
    if not features.conditions:
        yield from ("expected_content", "listed")
