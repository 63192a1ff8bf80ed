"""Migrates the fleet's tables when the cluster version rises. Pure.

:mod:`tracker_raft.machine.tables` lists these steps in their order. Old logs replay them, so the
released ones are frozen.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from tracker_raft.fleet.machine.legacy.rollouts5.rows import TurnRow
from tracker_raft.fleet.machine.rollouts import releases
from tracker_raft.fleet.machine.rollouts.releases import COMPLETE, UNDONE, History, ReleaseRow
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import QUEUED, GoodRow, HostRow
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.names.version_info import meta_in

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables

# -- to versions 4 and 5 --------------------------------------------------------------------------


def make_demands(tables: Tables, now_ms: int) -> None:
    """Record the agents of each placement that has a number of copies."""
    for row in tables.placements.rows():
        if row.copies:
            tables.placements.make_demand(row)


def count_only_served(tables: Tables, now_ms: int) -> None:
    demands = tables.placements.copies.demands
    for demand in demands.all.values():
        for peer in sorted(demand.holding):
            if not tables.swarm.has_all(peer, demand.content):
                demands.recount(peer, demand.content)


def repair_copies(tables: Tables, now_ms: int) -> None:
    tables.placements.copies.reconsider(now_ms)


# -- to version 6 ---------------------------------------------------------------------------------


def record_hosts(tables: Tables, now_ms: int) -> None:
    """Give each placed reference a rollout, with the hosts and good versions that turns show."""
    rollouts = tables.placements.rollouts
    table, members, turns = rollouts.current, rollouts.members, rollouts.version5.take_all()
    for placement in tables.placements.rows():
        table.placements_changed(placement.name)
        table.name_changed(placement.name)
    for good in _returned_to(turns, tables.registry):
        table.stored.put_good(table.all[good.name], good)
    for turn in turns:
        table.stored.put(table.all[turn.name], turn.peer, _host_row(turn, tables, now_ms))
    for name, rollout in sorted(table.all.items()):  # the choice of copies needs these rows
        for key in filter(members.copies_of, members.placements(name)):
            for peer in sorted(members.of(key)):
                table.amend(rollout, peer)
    table.settle()


def _host_row(turn: TurnRow, tables: Tables, now_ms: int) -> HostRow:
    """Version 5 does not know whether a rollback has worked; the agent may report that later."""
    holder = tables.placements.copies.holders.get(turn.peer)
    is_limited = bool(tables.placements.rollouts.limits.of(turn.name))
    return HostRow(
        turn.name,
        turn.peer,
        turn.host,
        runs=turn.previous,
        is_down=turn.is_failure and not turn.has_turn and is_limited,
        state=turn.state,
        version=turn.version,
        content=turn.content,
        order=turn.order if turn.state == QUEUED else 0,
        asks=turn.asks,
        run=holder.run if holder is not None and turn.has_turn else 0,
        since_ms=now_ms if turn.has_turn else 0,
        verdict=turn.order if turn.is_failure else 0,
        message=turn.message,
        previous=turn.previous,
        is_cleared=turn.is_cleared,
        serial=turn.serial,
    )


def _returned_to(turns: Iterable[TurnRow], registry: Registry) -> list[GoodRow]:
    """Take the version that a failed host rolled back to as the last good one."""
    found = dict[str, GoodRow]()
    for turn in turns:
        for one in registry.versions_of(turn.name.partition("@")[0]):
            if turn.is_failure and one.version == turn.previous and one.content != turn.content:
                found.setdefault(turn.name, GoodRow(turn.name, one.version, one.content))
    return [*found.values()]


# -- to version 7 ---------------------------------------------------------------------------------


def settle_rollouts(tables: Tables, now_ms: int) -> None:
    """Finish what this entry has begun, such as the end of an agent's lease."""
    tables.placements.rollouts.current.settle()


def record_releases(tables: Tables, now_ms: int) -> None:
    """Begin each history with the good versions of version 6, and trust them."""
    table = tables.placements.rollouts.current
    tables.features.line_roles = False  # they begin only after this step
    for _, rollout in sorted(table.all.items()):
        history = _good_releases(rollout, tables.registry)
        table.recorder.put(rollout, history)
        if rollout.target and not (history and rollout.is_target(history[-1][2:4])):
            table.recorder.moved(rollout, by="", time_ms=0)
    table.rules_changed()
    del tables.features.line_roles


def _good_releases(rollout: Rollout, registry: Registry) -> History:
    history: History = ()
    if (good := rollout.good) is not None:
        kept = {one.version: one for one in registry.versions_of(rollout.bare)}
        for version, pointer in ((good.before, good.before_pointer), (good.version, good.pointer)):
            if (one := kept.get(version)) is not None:
                likeness = releases.likeness_of(one.content, meta_in(one.about))
                about = len(history) + 1, version, one.content, likeness, pointer, COMPLETE
                history += (ReleaseRow(rollout.name, *about, is_proven=True),)
    return history


# -- to version 8 ---------------------------------------------------------------------------------


def assume_servers(tables: Tables, now_ms: int) -> None:
    """Assume the cautious answers where version 6 has recorded none. A host that has taken turns is
    a server until its agent says otherwise, and a return to earlier files was an undo."""
    table = tables.placements.rollouts.current
    table.settle()
    for _, rollout in sorted(table.all.items()):
        if (undone := _undone(rollout, tables.registry)) is not None:
            table.recorder.put(rollout, releases.with_state(rollout.history, undone, UNDONE))
        if not any(one.time_ms for one in rollout.history):
            for peer, row in sorted(rollout.rows.items()):
                if row.runs and (rollout.is_limited or row.is_exact):
                    table.amend(rollout, peer, has_command=True)
    table.rules_changed()


def _undone(rollout: Rollout, registry: Registry) -> ReleaseRow | None:
    """Return the older good release of version 6, if the newer one went back to earlier files."""
    adopted = [one for one in rollout.history if one.number <= 2 and not one.time_ms]
    if len(adopted) != 2 or adopted[0].state != COMPLETE:
        return None
    first, second = adopted
    kept = registry.versions_of(rollout.bare)
    alike = [second.version, *(one.version for one in kept if one.content == second.content)]
    return first if min(alike) < first.version and first.likeness != second.likeness else None


# -- to version 9 ---------------------------------------------------------------------------------


def ask_for_reports(tables: Tables, now_ms: int) -> None:
    """The agents' next reports say whether they can check their copies."""
    tables.placements.copies.ask_for_reports(now_ms)


# -- to version 10 --------------------------------------------------------------------------------


def wake_agents(tables: Tables, now_ms: int) -> None:
    """Assignments have further keys now. No row changes, so this costs the entry nothing."""
    tables.placements.rollouts.current.wake_all()
