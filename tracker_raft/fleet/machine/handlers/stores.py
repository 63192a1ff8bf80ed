"""Handles the operations of stores. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tracker_raft.fleet.protocol.stores import (
    FreeCopies,
    OpenInstance,
    PlanPut,
    Put,
    ReadLeftovers,
    ReadStore,
)
from tracker_raft.machine.handlers.dispatch import Call, handler
from tracker_raft.protocol.operation import Reply

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables


@handler
def open_instance(op: OpenInstance, tables: Tables, call: Call) -> Reply:
    return tables.stores.open(op, call.actor, call.time_ms)


@handler
def leftovers(op: ReadLeftovers, tables: Tables, call: Call) -> Reply:
    return tables.stores.leftovers(op)


@handler
def free_copies(op: FreeCopies, tables: Tables, call: Call) -> Reply:
    return tables.stores.free(op, call.time_ms)


@handler
def plan_put(op: PlanPut, tables: Tables, call: Call) -> Reply:
    tables.namespaces.check(call.actor, (op.name,))
    return tables.stores.plan(op, call.actor)


@handler
def put(op: Put, tables: Tables, call: Call) -> Reply:
    done = tables.stores.put(op, call.actor, call.time_ms)
    if done["created"]:
        tables.origins.forget(op.name)
    return done


@handler
def store(op: ReadStore, tables: Tables, call: Call) -> Reply:
    return tables.stores.status(op, tables.namespaces.view(call.actor))
