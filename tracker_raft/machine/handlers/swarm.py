"""Which peers serve a content, and which agents should have a name. Pure."""

from tracker_raft.machine.access.namespaces import View
from tracker_raft.machine.handlers.dispatch import Call, handler
from tracker_raft.machine.handlers.names import require_seen
from tracker_raft.machine.tables import Tables
from tracker_raft.protocol import commands as ops
from tracker_raft.protocol.operation import Reply


@handler
def join(op: ops.Join, tables: Tables, call: Call) -> Reply:
    joined = tables.swarm.join(op, call.time_ms)
    tables.unseeded.forget(op.content)
    return joined


@handler
def complete(op: ops.Complete, tables: Tables, call: Call) -> Reply:
    return tables.swarm.complete(op)


@handler
def leave(op: ops.Leave, tables: Tables, call: Call) -> Reply:
    return tables.swarm.leave(op, call.time_ms)


@handler
def peers(op: ops.Peers, tables: Tables, call: Call) -> Reply:
    sees = tables.namespaces.view(call.actor)
    if sees is not None and _is_hidden(tables, op.content, sees):
        return {"peers": [], "total": 0}
    return tables.swarm.peers(op)


def _is_hidden(tables: Tables, content: bytes, sees: View) -> bool:
    """Whether ``content`` has names, and none that is seen."""
    if drafts := tables.origins.names_of(content):
        return not any(map(sees, drafts))
    return tables.registry.is_hidden(content, sees)


@handler
def place(op: ops.AddPlacement, tables: Tables, call: Call) -> Reply:
    return tables.placements.place(op, call.actor, call.time_ms)


@handler
def unplace(op: ops.EndPlacement, tables: Tables, call: Call) -> Reply:
    return tables.placements.unplace(op, call.time_ms)


@handler
def report_agent(op: ops.ReportAgent, tables: Tables, call: Call) -> Reply:
    return tables.placements.report(op, call.actor, call.time_ms)


@handler
def agents(op: ops.ReadAgents, tables: Tables, call: Call) -> Reply:
    return tables.placements.agents_after(op.after, op.limit, call.now_ms)


@handler
def placements(op: ops.ReadPlacements, tables: Tables, call: Call) -> Reply:
    return tables.placements.page(op, tables.namespaces.view(call.actor), call.now_ms)


@handler
def rollout(op: ops.ReadRollout, tables: Tables, call: Call) -> Reply:
    require_seen(op.name, tables, call)
    return tables.origins.explain(op.name, tables.placements.rollout(op))
