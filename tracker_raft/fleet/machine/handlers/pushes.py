"""Handles the operations of a push, which stage a version and commit it. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tracker_raft.fleet.machine import lineage
from tracker_raft.fleet.protocol.jobs import LINE_MAX, BeginJob, ReadLineage, Withdraw
from tracker_raft.fleet.protocol.staging import CheckPush, CommitStage, EndStage, RenewStage, Stage
from tracker_raft.machine.handlers.dispatch import Call, handler
from tracker_raft.protocol.operation import Reply
from tracker_raft.protocol.operation_list import too_early

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables


@handler
def check_push(op: CheckPush, tables: Tables, call: Call) -> Reply:
    if early := too_early(Stage.op, tables.features.version):
        raise early
    tables.namespaces.check(call.actor, (op.name,))
    version = tables.pushes.check(op, call.actor, call.now_ms).version
    found = {"version": version, "began": tables.pushes.next_order(op.name, call.now_ms)}
    if op.base and tables.features.bases:
        found |= {"bases": True, "cluster_version": tables.features.version}
    gave_way = tables.pushed.retreats.of(op.name).versions
    return {**found, "gave_way": [*gave_way]} if gave_way else found


@handler
def stage(op: Stage, tables: Tables, call: Call) -> Reply:
    return tables.pushes.stage(op, call.actor, call.time_ms)


@handler
def renew_stage(op: RenewStage, tables: Tables, call: Call) -> Reply:
    return tables.pushes.renew(op, call.time_ms)


@handler
def commit_stage(op: CommitStage, tables: Tables, call: Call) -> Reply:
    done = tables.pushes.commit(op, call.actor, call.time_ms)
    if done["committed"]:
        tables.origins.forget(op.name)
    return done


@handler
def end_stage(op: EndStage, tables: Tables, call: Call) -> Reply:
    return tables.pushes.end(op, call.time_ms)


@handler
def begin_job(op: BeginJob, tables: Tables, call: Call) -> Reply:
    found, registry = tables.pushes.jobs.begin(op, call.time_ms), tables.registry
    seen = tables.pushed.retreats.of(op.name).as_seen(found["seen"], registry.history(op.name))
    return found | {"seen": [[*pair] for pair in seen]}


@handler
def read_lineage(op: ReadLineage, tables: Tables, call: Call) -> Reply:
    tables.namespaces.check(call.actor, (op.name,))
    found = lineage.shown(history := tables.registry.history(op.name), op.version)
    kept = tables.placements.copies.asked(f"{op.name}@v{op.version}")
    line = {one.version for one in lineage.line_of(history, op.version)}
    changes = tables.placements.rollouts.current.provisional(op.name)
    provisional = [[name, version, parent] for name, version, parent in changes if version in line]
    found |= {"provisional": provisional, "line": sorted(line)[-LINE_MAX:]}
    return found | {"copies": kept[1] if kept else 0}


@handler
def withdraw(op: Withdraw, tables: Tables, call: Call) -> Reply:
    tables.pushes.withdraw(op, call.time_ms)
    return {}
