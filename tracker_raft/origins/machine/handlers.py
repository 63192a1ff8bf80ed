"""Handles the operations on names that are bound to an origin. Pure.

Any peer that may see a name may read its origin on behalf of the other peers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from tracker_raft.machine.handlers.dispatch import Call, handler
from tracker_raft.origins.machine.table import OriginTable, not_bound
from tracker_raft.origins.protocol.hashed_files import hashed_name
from tracker_raft.origins.protocol.operations import (
    BindHash,
    BindOrigin,
    BindStream,
    ClaimPart,
    DescribeOrigin,
    KeepListing,
    Origins,
    ReadListing,
    ReadOrigin,
    ReleasePart,
    ReportPart,
    UnbindOrigin,
)
from tracker_raft.protocol.operation import Reply

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables


@handler
def bind_origin(op: BindOrigin, tables: Tables, call: Call) -> Reply:
    is_published = not tables.registry.is_new(op.name)
    bound = _seen(op.name, tables, call).bind(op, call.time_ms, published=is_published)
    tables.placements.names_changed((op.name,))
    return bound


@handler
def unbind_origin(op: UnbindOrigin, tables: Tables, call: Call) -> Reply:
    _seen(op.name, tables, call).unbind(op.name)
    tables.placements.names_changed((op.name,))
    return {}


@handler
def bind_hash(op: BindHash, tables: Tables, call: Call) -> Reply:
    _seen(hashed_name(op.digest, op.size), tables, call).bind_hash(op, call.time_ms)
    return {}


@handler
def bind_stream(op: BindStream, tables: Tables, call: Call) -> Reply:
    _seen(hashed_name(op.digest, op.size), tables, call).bind_hash(op, call.time_ms, in_order=True)
    return {}


@handler
def claim_part(op: ClaimPart, tables: Tables, call: Call) -> Reply:
    return _seen(op.name, tables, call).claim(op, call.time_ms, tables.swarm.has)


@handler
def describe_origin(op: DescribeOrigin, tables: Tables, call: Call) -> Reply:
    _seen(op.name, tables, call).describe(op, call.time_ms)
    return {}


@handler
def report_part(op: ReportPart, tables: Tables, call: Call) -> Reply:
    return _seen(op.name, tables, call).report(op, call.time_ms)


@handler
def release_part(op: ReleasePart, tables: Tables, call: Call) -> Reply:
    _seen(op.name, tables, call).release(op, call.time_ms)
    return {}


@handler
def origin(op: ReadOrigin, tables: Tables, call: Call) -> Reply:
    update = _seen(op.name, tables, call).read(op, call.now_ms)
    _, *peers = tables.swarm.size_of(update["origin"]["draft"])
    return {**update, "peers": sum(peers)}


@handler
def origins(op: Origins, tables: Tables, call: Call) -> Reply:
    return tables.origins.page(op, tables.namespaces.view(call.actor))


@handler
def keep_listing(op: KeepListing, tables: Tables, call: Call) -> Reply:
    tables.origins.listings.keep(op, tables.registry.is_new)
    return {}


@handler
def listing(op: ReadListing, tables: Tables, call: Call) -> Reply:
    sees = tables.namespaces.sees(call.actor, op.name)
    return {"hashes": tables.origins.listings.of(op.name) if sees else b""}


def _seen(name: str, tables: Tables, call: Call) -> OriginTable:
    """Return the table of origins if the caller may see ``name``. Otherwise raise the same error as
    for a name without an origin."""
    if not tables.namespaces.sees(call.actor, name):
        raise not_bound(name)
    return tables.origins
