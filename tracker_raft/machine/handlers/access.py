"""Handles the operations on namespaces, role requests and quotas. Pure."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from tracker_raft.errors import Conflict, Forbidden, NotFound, Unsupported
from tracker_raft.machine.access.namespaces import is_within, rules
from tracker_raft.machine.handlers.dispatch import Call, handler
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.namespaces import (
    CloseNamespace,
    CreateNamespace,
    DissolveNamespace,
    GiveNamespace,
    Grant,
    LeaveNamespace,
    NamespaceMembers,
    Namespaces,
)
from tracker_raft.protocol.operation import Reply
from tracker_raft.protocol.publishers import ReadPublishers, SignPublishers
from tracker_raft.protocol.quotas import ReadQuota, SetQuota
from tracker_raft.protocol.role_requests import (
    AnswerRequest,
    RequestRole,
    RequestState,
    RoleRequests,
)

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables


@handler
def create_namespace(op: CreateNamespace, tables: Tables, call: Call) -> Reply:
    actor = _identified(call)
    owner = actor.key
    if op.owner:
        if not rules(actor):
            raise Forbidden("only an operator can create a namespace for others; nothing was done")
        owner = tables.access.find(op.owner)
    has_names = tables.registry.search.has_names_in(op.namespace)
    tables.namespaces.create(op.namespace, owner, actor, has_names=has_names)
    return {"key": owner, "name": tables.access.name_of(owner)}


@handler
def grant(op: Grant, tables: Tables, call: Call) -> Reply:
    members = tables.namespaces.owned(op.namespace, call.actor).roles
    key = tables.access.find(op.user, None if op.role else members)
    tables.namespaces.grant(op.namespace, key, op.role, call.actor)
    tables.requests.forget(op.namespace, key)
    return {"key": key, "name": tables.access.name_of(key)}


@handler
def give_namespace(op: GiveNamespace, tables: Tables, call: Call) -> Reply:
    tables.namespaces.owned(op.namespace, call.actor)
    key = tables.access.find(op.user)
    tables.namespaces.give(op.namespace, key, call.actor)
    tables.requests.forget(op.namespace, key)
    return {"key": key, "name": tables.access.name_of(key)}


@handler
def leave_namespace(op: LeaveNamespace, tables: Tables, call: Call) -> Reply:
    tables.namespaces.leave(op.namespace, call.actor)
    tables.requests.forget(op.namespace, call.key)
    return {}


@handler
def close_namespace(op: CloseNamespace, tables: Tables, call: Call) -> Reply:
    tables.namespaces.close(op, call.actor)
    return {}


@handler
def dissolve_namespace(op: DissolveNamespace, tables: Tables, call: Call) -> Reply:
    tables.namespaces.dissolve(op, call.actor)
    tables.requests.dissolved(op.namespace)
    tables.publishers.forget(op.namespace)
    tables.fleet.publishers_changed(op.namespace)
    return {}


@handler
def sign_publishers(op: SignPublishers, tables: Tables, call: Call) -> Reply:
    tables.namespaces.owned(op.namespace, _identified(call))
    tables.publishers.append(op, call.key)
    tables.fleet.publishers_changed(op.namespace)
    return {}


@handler
def publishers(op: ReadPublishers, tables: Tables, call: Call) -> Reply:
    is_seen = tables.namespaces.sees(call.actor, op.namespace)
    return {"lists": [*tables.publishers.chain(op.namespace)] if is_seen else []}


@handler
def namespaces(op: Namespaces, tables: Tables, call: Call) -> Reply:
    return tables.namespaces.page(op, call.actor)


@handler
def members(op: NamespaceMembers, tables: Tables, call: Call) -> Reply:
    roles = sorted(tables.namespaces.roles(op.namespace, call.actor).items())
    name_of = tables.access.name_of
    return {"members": [{"key": key, "name": name_of(key), "role": role} for key, role in roles]}


@handler
def request_role(op: RequestRole, tables: Tables, call: Call) -> Reply:
    actor = _identified(call)
    found = tables.namespaces.role_of(actor.key, op.namespace)
    if is_within(op.role, found):
        raise Conflict(f"you are {found} of {op.namespace!r} already; nothing was done")
    is_seen = tables.namespaces.sees(actor, op.namespace)
    return tables.requests.ask(op, actor.key, call.time_ms, is_seen=is_seen)


@handler
def answer_request(op: AnswerRequest, tables: Tables, call: Call) -> Reply:
    """Accept or refuse a request for a role. Accepting gives exactly the role that was asked
    for."""
    tables.namespaces.owned(op.namespace, call.actor)
    waiting = tables.requests.waiting(op.namespace, call.time_ms)
    if not waiting:
        raise NotFound(f"nobody asks for a role in {op.namespace!r}; nothing was done")
    request = waiting[tables.access.find(op.user, waiting)]
    key, name = request.key, tables.access.name_of(request.key)
    if not op.role:
        tables.requests.answer(request, RequestState.REFUSED)
    elif not is_within(request.role, op.role):
        raise Conflict(
            f"{name or key[:16]} asks to be {request.role} of {op.namespace!r}, not {op.role}; "
            f"nothing was done. Accept that role, or refuse"
        )
    else:
        tables.namespaces.grant(op.namespace, key, request.role, call.actor)
        tables.requests.answer(request, RequestState.ACCEPTED)
    return {"key": key, "name": name, "role": request.role}


@handler
def role_requests(op: RoleRequests, tables: Tables, call: Call) -> Reply:
    sees = partial(tables.namespaces.sees, call.actor)
    answers = partial(tables.namespaces.answers, call.actor)
    return tables.requests.page(
        op, call.key, call.time_ms, sees=sees, answers=answers, name_of=tables.access.name_of
    )


@handler
def set_quota(op: SetQuota, tables: Tables, call: Call) -> Reply:
    tables.accounts.change(op)
    return tables.accounts.shown(op.key, is_operator=tables.access.is_operator(op.key))


@handler
def quota(op: ReadQuota, tables: Tables, call: Call) -> Reply:
    if op.key in ("", call.key):
        return tables.accounts.shown(call.key, is_operator=rules(call.actor))
    if not rules(call.actor):
        raise Forbidden("only operators see the quotas of others; nothing was done")
    return tables.accounts.shown(op.key, is_operator=tables.access.is_operator(op.key))


def _identified(call: Call) -> Actor:
    if call.actor is None:
        raise Unsupported("a cluster without identity has no namespaces; nothing was done")
    return call.actor
