"""Runs an operation on who may connect, and who may write and see which names. Pure."""

from __future__ import annotations

from typing import Any

from tracker_raft.errors import Conflict, Forbidden, NotFound, Unsupported
from tracker_raft.machine.access.namespaces import is_within, rules
from tracker_raft.machine.operations import AccessWrite
from tracker_raft.machine.tables import Tables
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.commands import (
    AddToken,
    AnswerRequest,
    CloseNamespace,
    CreateNamespace,
    DissolveNamespace,
    GiveNamespace,
    Grant,
    LeaveNamespace,
    RemoveToken,
    RequestRole,
    RequestState,
    Revoke,
    SetQuota,
)


def execute_access(
    operation: AccessWrite, tables: Tables, now_ms: int, actor: Actor | None
) -> dict[str, Any]:
    """As :func:`~tracker_raft.machine.execute.execute`."""
    match operation:
        case AddToken():
            return tables.access.add_token(operation, now_ms, "" if actor is None else actor.key)
        case RemoveToken():
            return tables.access.remove_token(operation.token, now_ms)
        case Revoke():
            owner = tables.access.revoke(operation.key, now_ms)
            tables.requests.forget_key(operation.key)
            tables.accounts.revoke(operation.key)
            return owner
        case SetQuota(key):
            tables.accounts.change(operation)
            return tables.accounts.shown(key, is_operator=tables.access.is_operator(key))
        case CreateNamespace():
            return _create_namespace(operation, tables, actor)
        case Grant(namespace, user, role):
            members = tables.namespaces.owned(namespace, actor).roles
            key = tables.access.find(user, None if role else members)
            tables.namespaces.grant(namespace, key, role, actor)
            tables.requests.forget(namespace, key)
            return {"key": key, "name": tables.access.name_of(key)}
        case GiveNamespace(namespace, user):
            tables.namespaces.owned(namespace, actor)
            key = tables.access.find(user)
            tables.namespaces.give(namespace, key, actor)
            tables.requests.forget(namespace, key)
            return {"key": key, "name": tables.access.name_of(key)}
        case LeaveNamespace(namespace):
            tables.namespaces.leave(namespace, actor)
            assert actor is not None  # who has no identity has no role
            tables.requests.forget(namespace, actor.key)
            return {}
        case RequestRole():
            return _request_role(operation, tables, now_ms, actor)
        case AnswerRequest():
            return _answer_request(operation, tables, now_ms, actor)
        case CloseNamespace():
            tables.namespaces.close(operation, actor)
            return {}
        case DissolveNamespace():
            tables.namespaces.dissolve(operation, actor)
            tables.requests.dissolved(operation.namespace)
            return {}


def _create_namespace(
    wanted: CreateNamespace, tables: Tables, actor: Actor | None
) -> dict[str, Any]:
    if actor is None:
        raise Unsupported("a cluster without identity has no namespaces; nothing was done")
    owner = actor.key
    if wanted.owner:
        if not rules(actor):
            raise Forbidden("only an operator can create a namespace for others; nothing was done")
        owner = tables.access.find(wanted.owner)
    has_names = tables.registry.has_names_in(wanted.namespace)
    tables.namespaces.create(wanted.namespace, owner, actor, has_names=has_names)
    return {"key": owner, "name": tables.access.name_of(owner)}


def _request_role(
    wanted: RequestRole, tables: Tables, now_ms: int, actor: Actor | None
) -> dict[str, Any]:
    if actor is None:
        raise Unsupported("a cluster without identity has no namespaces; nothing was done")
    found = tables.namespaces.role_of(actor.key, wanted.namespace)
    if is_within(wanted.role, found):
        raise Conflict(f"you are {found} of {wanted.namespace!r} already; nothing was done")
    is_seen = tables.namespaces.sees(actor, wanted.namespace)
    return tables.requests.ask(wanted, actor.key, now_ms, is_seen=is_seen)


def _answer_request(
    wanted: AnswerRequest, tables: Tables, now_ms: int, actor: Actor | None
) -> dict[str, Any]:
    """Accepting gives exactly the role that was asked for."""
    namespace = wanted.namespace
    tables.namespaces.owned(namespace, actor)
    waiting = tables.requests.waiting(namespace, now_ms)
    if not waiting:
        raise NotFound(f"nobody asks for a role in {namespace!r}; nothing was done")
    request = waiting[tables.access.find(wanted.user, waiting)]
    key, name = request.key, tables.access.name_of(request.key)
    if not wanted.role:
        tables.requests.answer(request, RequestState.REFUSED)
    elif not is_within(request.role, wanted.role):
        raise Conflict(
            f"{name or key[:16]} asks to be {request.role} of {namespace!r}, not {wanted.role}; "
            f"nothing was done. Accept that role, or refuse"
        )
    else:
        tables.namespaces.grant(namespace, key, request.role, actor)
        tables.requests.answer(request, RequestState.ACCEPTED)
    return {"key": key, "name": name, "role": request.role}
