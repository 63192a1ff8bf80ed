"""Handles the operations that record and list the peers that serve a content. Pure."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from tracker_raft.errors import LimitReached
from tracker_raft.machine.access.namespaces import View
from tracker_raft.machine.handlers.dispatch import Call, handler
from tracker_raft.protocol.operation import Reply
from tracker_raft.protocol.swarm import Complete, Join, JoinMany, Leave, Peers

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables


@handler
def join(op: Join, tables: Tables, call: Call) -> Reply:
    joined = tables.swarm.join(op, call.time_ms)
    tables.unseeded.forget(op.content)
    return joined


@handler
def join_many(op: JoinMany, tables: Tables, call: Call) -> Reply:
    if op.continues:
        tables.swarm.require_lease(op.peer, call.time_ms)
    first, *others = op.joins()
    reply = {**join(first, tables, call), "joined": 1}
    with suppress(LimitReached):
        for one in others:
            join(one, tables, call)
            reply["joined"] += 1
    return reply


@handler
def complete(op: Complete, tables: Tables, call: Call) -> Reply:
    return tables.swarm.complete(op)


@handler
def leave(op: Leave, tables: Tables, call: Call) -> Reply:
    return tables.swarm.leave(op, call.time_ms)


@handler
def peers(op: Peers, tables: Tables, call: Call) -> Reply:
    sees = tables.namespaces.view(call.actor)
    if sees is not None and _is_hidden(tables, op.content, sees):
        return {"peers": [], "total": 0}
    found = tables.swarm.peers(op)
    if op.leases:
        complete = (one["peer"] for one in found["peers"] if one["complete"])
        found["leases"] = {peer: tables.swarm.renewal_of(peer) for peer in complete}
    return found


def _is_hidden(tables: Tables, content: bytes, sees: View) -> bool:
    """Return whether ``content`` has names, and the caller may see none of them."""
    bound = tables.bound_names
    if bound.names and (hashed := bound.hashed_name_of(content)):
        return not sees(hashed)
    if tables.registry.staged_with(content):
        return not (
            tables.registry.staged_with(content, sees)
            or tables.registry.search.is_seen(content, sees)
        )
    drafts = bound.names_of(content) if bound.names else ()
    if drafts and not tables.registry.names_of(content, 1):
        return not any(map(sees, drafts))
    return tables.registry.search.is_hidden(content, sees)
