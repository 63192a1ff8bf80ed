"""Handles the operations on placements, agents, copies and rollouts. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tracker_raft.fleet.protocol.turns import turns_too_early
from tracker_raft.machine.handlers.dispatch import Call, handler
from tracker_raft.machine.handlers.names import require_seen
from tracker_raft.machine.names.conditions import refuse_other_content, require_content
from tracker_raft.protocol import commands as ops
from tracker_raft.protocol.operation import Reply

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables


def _require_turns(tables: Tables) -> None:
    if not tables.features.turns:
        raise turns_too_early(f"the cluster is at version {tables.features.version}")


@handler
def place(op: ops.AddPlacement, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, op.name, op.expected_content)
    if op.is_paced:
        _require_turns(tables)
    return tables.placements.place(op, call.actor, call.time_ms)


@handler
def preheat(op: ops.Preheat, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, op.name, op.expected_content)
    return tables.placements.place(op, call.actor, call.time_ms)


@handler
def unplace(op: ops.EndPlacement, tables: Tables, call: Call) -> Reply:
    refuse_other_content(tables.registry, op.name, op.expected_content)
    return tables.placements.unplace(op, call.time_ms)


@handler
def report_agent(op: ops.ReportAgent, tables: Tables, call: Call) -> Reply:
    return tables.placements.report(op, call.actor, call.time_ms)


@handler
def agents(op: ops.ReadAgents, tables: Tables, call: Call) -> Reply:
    with_keys = op.with_keys and call.actor is not None and call.actor.is_operator
    found = tables.placements.agents_after(op.after, op.limit, call.now_ms, with_keys=True)
    for row in found["agents"]:
        key = row.get("key", "") if with_keys else row.pop("key", "")
        if (owner := tables.access.owner_of(key, call.now_ms)) and owner[0] == "reader":
            row["reader"] = True
    return found


@handler
def placements(op: ops.ReadPlacements, tables: Tables, call: Call) -> Reply:
    return tables.placements.page(op, tables.namespaces.view(call.actor), call.now_ms)


@handler
def rollout(op: ops.ReadRollout, tables: Tables, call: Call) -> Reply:
    require_seen(op.name, tables, call)
    return tables.origins.explain(op.name, tables.placements.rollout(op, call.now_ms))


@handler
def turn(op: ops.ReportTurn, tables: Tables, call: Call) -> Reply:
    return tables.placements.rollouts.report(op)


@handler
def report_switch(op: ops.ReportSwitch, tables: Tables, call: Call) -> Reply:
    return tables.placements.rollouts.report(op)


@handler
def report_running(op: ops.ReportRunning, tables: Tables, call: Call) -> Reply:
    return tables.placements.rollouts.report(op)


@handler
def skip_host(op: ops.SkipHost, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, op.name, op.expected_content)
    return tables.placements.skip(op)


@handler
def retry_rollout(op: ops.RetryRollout, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, op.name, op.expected_content)
    return tables.placements.retry(op.name)


@handler
def switches(op: ops.ReadSwitches, tables: Tables, call: Call) -> Reply:
    _require_turns(tables)
    return tables.placements.rollouts.page(op, tables.namespaces.view(call.actor), call.now_ms)


@handler
def releases(op: ops.ReadReleases, tables: Tables, call: Call) -> Reply:
    return tables.placements.rollouts.current_replies.histories(
        op, tables.namespaces.view(call.actor)
    )


@handler
def proof(op: ops.ReadProof, tables: Tables, call: Call) -> Reply:
    require_seen(op.name, tables, call)
    return tables.placements.rollouts.current_replies.proof(op.name, tables.shown)


@handler
def register_agent(op: ops.RegisterAgent, tables: Tables, call: Call) -> Reply:
    return tables.placements.report(op, call.actor, call.time_ms)


@handler
def report_copies(op: ops.ReportCopies, tables: Tables, call: Call) -> Reply:
    return tables.placements.report_copies(op, call.time_ms)


@handler
def report_failures(op: ops.ReportFailures, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.report_failures(op, call.time_ms)


@handler
def release_copies(op: ops.ReleaseCopies, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.release(op, call.time_ms)


@handler
def held_copies(op: ops.ReadHeldCopies, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.held(op)


@handler
def ranks(op: ops.ReadRanks, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.ranks(op)


@handler
def reasons(op: ops.ReadReasons, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.reasons(op, tables.namespaces.view(call.actor))


@handler
def inherited(op: ops.ReadInherited, tables: Tables, call: Call) -> Reply:
    sees, registry = tables.namespaces.view(call.actor), tables.registry
    if sees is None or registry.is_seen(op.content, sees) or registry.staged_with(op.content, sees):
        return {"inherited": tables.placements.copies.checks.inherited(op.content)}
    return {"inherited": ""}


@handler
def needed_copies(op: ops.ReadNeededCopies, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.needed(op)


@handler
def keep(op: ops.KeepVersion, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, op.name, op.expected_content)
    return tables.placements.copies.keep(op, call.time_ms)


@handler
def copies(op: ops.ReadCopies, tables: Tables, call: Call) -> Reply:
    require_seen(op.name, tables, call)
    return tables.placements.copies.read_copies(op.name)


@handler
def missing_copies(op: ops.ReadMissingCopies, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.missing_page(op, tables.namespaces.view(call.actor))


@handler
def drain(op: ops.Drain, tables: Tables, call: Call) -> Reply:
    return tables.placements.drain(op, call.time_ms)
