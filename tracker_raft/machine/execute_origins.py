"""Runs an operation on names that are bound to an origin. Pure."""

from __future__ import annotations

from typing import Any

from tracker_raft.machine.names.origins import not_bound
from tracker_raft.machine.operations import OriginWrite
from tracker_raft.machine.tables import Tables
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.commands import (
    BindOrigin,
    ClaimPart,
    DescribeOrigin,
    ReleasePart,
    ReportPart,
    UnbindOrigin,
)


def execute_origins(
    operation: OriginWrite, tables: Tables, now_ms: int, actor: Actor | None
) -> dict[str, Any]:
    """As :func:`~tracker_raft.machine.execute.execute`. Whoever may read a name may read its origin
    for the others."""
    name = operation.name
    if not tables.namespaces.sees(actor, name):
        raise not_bound(name)
    match operation:
        case BindOrigin():
            is_published = not tables.registry.is_new(name)
            bound = tables.origins.bind(operation, now_ms, published=is_published)
            tables.placements.names_changed((name,))
            return bound
        case UnbindOrigin():
            tables.origins.unbind(name)
            tables.placements.names_changed((name,))
            return {}
        case ClaimPart():
            return tables.origins.claim(operation, now_ms, tables.swarm.has)
        case DescribeOrigin():
            tables.origins.describe(operation, now_ms)
            return {}
        case ReportPart():
            return tables.origins.report(operation, now_ms)
        case ReleasePart():
            tables.origins.release(operation, now_ms)
            return {}
