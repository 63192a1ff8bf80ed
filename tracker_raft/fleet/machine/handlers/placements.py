"""Handles the operations on placements, agents, copies and rollouts. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tracker_raft.fleet.protocol.agents import ReadAgents, ReportAgent
from tracker_raft.fleet.protocol.copies import (
    Drain,
    KeepVersion,
    ReadCopies,
    ReadHeldCopies,
    ReadInherited,
    ReadMissingCopies,
    ReadNeededCopies,
    ReadRanks,
    ReadReasons,
    RegisterAgent,
    ReleaseCopies,
    ReportCopies,
    ReportFailures,
)
from tracker_raft.fleet.protocol.placements import (
    AddPlacement,
    EndPlacement,
    ReadPlacements,
    ReadRollout,
)
from tracker_raft.fleet.protocol.releases import ReadProof, ReadReleases
from tracker_raft.fleet.protocol.rollouts import Preheat, ReportRunning, ReportSwitch, SkipHost
from tracker_raft.fleet.protocol.turns import (
    ReadSwitches,
    ReportTurn,
    RetryRollout,
    turns_too_early,
)
from tracker_raft.machine.handlers.dispatch import Call, handler
from tracker_raft.machine.handlers.names import require_seen
from tracker_raft.machine.names.conditions import refuse_other_content, require_content
from tracker_raft.protocol.operation import Reply

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables


def _require_turns(tables: Tables) -> None:
    if not tables.features.turns:
        raise turns_too_early(f"the cluster is at version {tables.features.version}")


@handler
def place(op: AddPlacement, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, op.name, op.expected_content)
    if op.is_paced:
        _require_turns(tables)
    return tables.placements.place(op, call.actor, call.time_ms)


@handler
def preheat(op: Preheat, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, op.name, op.expected_content)
    return tables.placements.place(op, call.actor, call.time_ms)


@handler
def unplace(op: EndPlacement, tables: Tables, call: Call) -> Reply:
    refuse_other_content(tables.registry, op.name, op.expected_content)
    return tables.placements.unplace(op, call.time_ms)


@handler
def report_agent(op: ReportAgent, tables: Tables, call: Call) -> Reply:
    if op.store:
        tables.stores.admit(op, call.actor)
    return tables.placements.report(op, call.actor, call.time_ms)


@handler
def agents(op: ReadAgents, tables: Tables, call: Call) -> Reply:
    with_keys = op.with_keys and call.actor is not None and call.actor.is_operator
    found = tables.placements.agents_after(op.after, op.limit, call.now_ms, with_keys=True)
    for row in found["agents"]:
        key = row.get("key", "") if with_keys else row.pop("key", "")
        if (owner := tables.access.owner_of(key, call.now_ms)) and owner[0] == "reader":
            row["reader"] = True
    return found


@handler
def placements(op: ReadPlacements, tables: Tables, call: Call) -> Reply:
    return tables.placements.page(op, tables.namespaces.view(call.actor), call.now_ms)


@handler
def rollout(op: ReadRollout, tables: Tables, call: Call) -> Reply:
    require_seen(op.name, tables, call)
    return tables.origins.explain(op.name, tables.placements.rollout(op, call.now_ms))


@handler
def turn(op: ReportTurn, tables: Tables, call: Call) -> Reply:
    return tables.placements.rollouts.report(op)


@handler
def report_switch(op: ReportSwitch, tables: Tables, call: Call) -> Reply:
    return tables.placements.rollouts.report(op)


@handler
def report_running(op: ReportRunning, tables: Tables, call: Call) -> Reply:
    return tables.placements.rollouts.report(op)


@handler
def skip_host(op: SkipHost, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, op.name, op.expected_content)
    return tables.placements.skip(op)


@handler
def retry_rollout(op: RetryRollout, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, op.name, op.expected_content)
    return tables.placements.retry(op.name)


@handler
def switches(op: ReadSwitches, tables: Tables, call: Call) -> Reply:
    _require_turns(tables)
    return tables.placements.rollouts.page(op, tables.namespaces.view(call.actor), call.now_ms)


@handler
def releases(op: ReadReleases, tables: Tables, call: Call) -> Reply:
    return tables.placements.rollouts.current_replies.histories(
        op, tables.namespaces.view(call.actor)
    )


@handler
def proof(op: ReadProof, tables: Tables, call: Call) -> Reply:
    require_seen(op.name, tables, call)
    return tables.placements.rollouts.current_replies.proof(op.name, tables.shown)


@handler
def register_agent(op: RegisterAgent, tables: Tables, call: Call) -> Reply:
    return report_agent(op, tables, call)


@handler
def report_copies(op: ReportCopies, tables: Tables, call: Call) -> Reply:
    return tables.placements.report_copies(op, call.time_ms)


@handler
def report_failures(op: ReportFailures, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.report_failures(op, call.time_ms)


@handler
def release_copies(op: ReleaseCopies, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.release(op, call.time_ms)


@handler
def held_copies(op: ReadHeldCopies, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.held(op)


@handler
def ranks(op: ReadRanks, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.ranks(op)


@handler
def reasons(op: ReadReasons, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.reasons(op, tables.namespaces.view(call.actor))


@handler
def inherited(op: ReadInherited, tables: Tables, call: Call) -> Reply:
    sees, registry = tables.namespaces.view(call.actor), tables.registry
    if (
        sees is None
        or registry.search.is_seen(op.content, sees)
        or registry.staged_with(op.content, sees)
    ):
        return {"inherited": tables.placements.copies.checks.inherited(op.content)}
    return {"inherited": ""}


@handler
def needed_copies(op: ReadNeededCopies, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.needed(op)


@handler
def keep(op: KeepVersion, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, op.name, op.expected_content)
    return tables.placements.copies.keep(op, call.time_ms)


@handler
def copies(op: ReadCopies, tables: Tables, call: Call) -> Reply:
    require_seen(op.name, tables, call)
    return tables.placements.copies.read_copies(op.name)


@handler
def missing_copies(op: ReadMissingCopies, tables: Tables, call: Call) -> Reply:
    return tables.placements.copies.missing_page(op, tables.namespaces.view(call.actor))


@handler
def drain(op: Drain, tables: Tables, call: Call) -> Reply:
    return tables.placements.drain(op, call.time_ms)
