"""Answers reads from the tables, as :mod:`~tracker_raft.machine.execute` runs writes. Pure."""

from __future__ import annotations

from functools import partial
from typing import Any

from tracker_raft.errors import BadRequest, Forbidden, NotFound
from tracker_raft.machine.access.namespaces import View, rules
from tracker_raft.machine.names.origins import not_bound
from tracker_raft.machine.names.record import VersionHistory
from tracker_raft.machine.tables import Tables
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.commands import (
    Audit,
    FileRecord,
    Keys,
    List,
    Lookup,
    NamespaceMembers,
    Namespaces,
    NextVersions,
    Operation,
    Origins,
    Peers,
    ReadAgents,
    ReadOrigin,
    ReadPlacements,
    ReadQuota,
    ReadRollout,
    Retention,
    RoleRequests,
    Tokens,
    Versions,
    split_reference,
)


def query(
    operation: Operation, tables: Tables, time_ms: int, now_ms: int, actor: Actor | None
) -> dict[str, Any]:
    """As :meth:`TrackerMachine.query`. ``time_ms``: the logical time of the newest entry;
    ``now_ms``: the present one."""
    sees = tables.namespaces.view(actor)
    if sees is not None:
        _require_seen(operation, sees)
    match operation:
        case Lookup(content=b""):
            found = {"files": [tables.access.shown(_record(tables, operation.name))]}
        case Lookup():
            found = tables.registry.by_content(operation.content, sees)
        case Versions():
            _record(tables, operation.name)  # raises if there is none
            kept = tables.registry.records_of(operation.name)
            found = {"files": [record.to_wire() for record in kept]}
        case NextVersions(names):
            shown = [name if sees is None or sees(name) else "" for name in names]
            return {"next": [tables.registry.next_version(name) for name in shown]}
        case List():
            found = tables.registry.page(operation, sees)
        case Peers():
            if sees is not None and _is_hidden(tables, operation.content, sees):
                return {"peers": [], "total": 0}
            return tables.swarm.peers(operation)
        case Retention():
            return tables.settings.shown()
        case ReadOrigin():
            update = tables.origins.read(operation, now_ms)
            _, *peers = tables.swarm.size_of(update["origin"]["draft"])
            return {**update, "peers": sum(peers)}
        case Origins():
            return tables.origins.page(operation, sees)
        case ReadAgents(after, limit):
            return tables.placements.agents_after(after, limit, now_ms)
        case ReadPlacements():
            return tables.placements.page(operation, sees, now_ms)
        case ReadRollout():
            return tables.origins.explain(operation.name, tables.placements.rollout(operation))
        case _:
            return _query_access(operation, tables, time_ms, now_ms, actor)
    return tables.sweep.show(found, time_ms)


def _query_access(
    operation: Operation, tables: Tables, time_ms: int, now_ms: int, actor: Actor | None
) -> dict[str, Any]:
    """:func:`query` for reads on keys and namespaces."""
    own = "" if actor is None else actor.key
    match operation:
        case Tokens():
            return tables.access.shown_tokens(time_ms)
        case Keys():
            return tables.access.page(operation, time_ms, tables.accounts.of)
        case Namespaces():
            return tables.namespaces.page(operation, actor)
        case NamespaceMembers(namespace):
            roles = sorted(tables.namespaces.roles(namespace, actor).items())
            name_of = tables.access.name_of
            rows = [{"key": key, "name": name_of(key), "role": role} for key, role in roles]
            return {"members": rows}
        case RoleRequests():
            return tables.requests.page(
                operation,
                own,
                time_ms,
                sees=partial(tables.namespaces.sees, actor),
                answers=partial(tables.namespaces.answers, actor),
                name_of=tables.access.name_of,
            )
        case ReadQuota(key):
            if key not in ("", own) and not rules(actor):
                raise Forbidden("only operators see the quotas of others; nothing was done")
            is_operator = rules(actor) if key in ("", own) else tables.access.is_operator(key)
            return tables.accounts.shown(key or own, is_operator=is_operator)
        case Audit():
            return tables.audit.page(operation, now_ms)
        case _:
            raise BadRequest(f"{operation.op!r} is not a read")


def _record(tables: Tables, reference: str) -> FileRecord:
    """Raises :class:`NotFound`, with a hint if the name is bound to an origin."""
    try:
        return tables.registry.by_name(reference)
    except NotFound:
        if reference in tables.origins:
            raise NotFound(
                f"{reference!r} is bound to an origin and not published yet; 'p2p-cluster get' "
                f"reads it there"
            ) from None
        raise


def _is_hidden(tables: Tables, content: bytes, sees: View) -> bool:
    """Whether ``content`` has names, and none that is seen."""
    if drafts := tables.origins.names_of(content):
        return not any(map(sees, drafts))
    return tables.registry.is_hidden(content, sees)


def _require_seen(operation: Operation, sees: View) -> None:
    """Raise for a hidden name what a free one gets."""
    if isinstance(operation, Lookup | Versions | ReadRollout) and operation.name:
        name, wanted = split_reference(operation.name)
        if not sees(name):
            VersionHistory().record(name, wanted)
    elif isinstance(operation, ReadOrigin) and not sees(operation.name):
        raise not_bound(operation.name)
