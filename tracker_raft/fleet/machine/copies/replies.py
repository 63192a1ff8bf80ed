"""Builds the replies that show who has the copies of a version, and which are missing. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from heapq import nsmallest
from itertools import islice, takewhile
from typing import Any, Final

from tracker_raft.fleet.machine.copies.demands import KEPT, Demand, DemandTable, Mark
from tracker_raft.fleet.machine.copies.fetching import progress_of
from tracker_raft.fleet.machine.copies.rules import Rules
from tracker_raft.fleet.machine.copies.state import CopyState
from tracker_raft.fleet.protocol.copies import ReadMissingCopies
from tracker_raft.machine.access.namespaces import View
from tracker_raft.protocol.fields import split_reference

PEERS_SHOWN: Final = 100
"""A reply lists up to this many peer ids."""
HOSTS_SHOWN: Final = 500
"""A reply shows the progress of up to this many chosen agents."""


def chosen(state: CopyState, rules: Rules, demand: Demand) -> list[str]:
    """Return the agents of a demand in order, without those that the next pass dismisses. An agent
    that is gone appears only while the demand waits for it."""
    absent = demand.chosen.keys() - state.agents.live_peers
    peers = sorted(demand.chosen.keys() - {o for o in absent if not _is_shown(state, demand, o)})
    return peers if len(peers) <= demand.copies else rules.remaining(demand, peers)


def _is_shown(state: CopyState, demand: Demand, peer: str) -> bool:
    if (agent := state.agents.get(peer)) is None:
        return False
    is_missed = demand.marks.get(peer) is Mark.MISSED
    return not agent.gone or is_missed or state.is_awaited_server(demand, peer)


def copies_of(state: CopyState, rules: Rules, name: str) -> dict[str, Any]:
    """Return the reply to ``copies``. Raises :class:`NotFound`."""
    record = state.registry.by_name_or_staged(name)
    key, content = (record.versioned, KEPT), record.content
    demand = state.demands.all.get(key) or Demand(key, "", 0, 0)
    agents = [*filter(None, map(state.agents.live, chosen(state, rules, demand)))]
    if len(agents) > HOSTS_SHOWN:
        agents.sort(key=lambda one: state.failures.has(one, content))
    confirmed = state.checks.confirmed(demand)
    checked = nsmallest(PEERS_SHOWN, filter(state.checks.is_able, confirmed))
    working = ((one, state.next_content(demand, one)) for one in agents[:HOSTS_SHOWN])
    holders = sorted(state.holders.of(content))
    return {
        "file": record.to_wire(),
        "wanted": demand.least,
        "held": len(confirmed),
        "hosts": [
            progress_of(one, fetched, one.peer in confirmed, state.swarm, state.failures)
            for one, fetched in working
        ],
        "holders": [*islice((o for o in holders if state.demands.counts(o, content)), PEERS_SHOWN)],
        "apart": demand.apart,
        **({"checked": checked} if checked else {}),
    }


def missing_page(
    demands: DemandTable, wanted: ReadMissingCopies, sees: View | None
) -> dict[str, Any]:
    """Return the reply to ``missing_copies``."""
    start = max(wanted.prefix, wanted.after)
    after = demands.missing.irange(start, inclusive=(start != wanted.after, True))
    names: Iterator[str] = takewhile(lambda name: name.startswith(wanted.prefix), after)
    if sees is not None:
        names = (name for name in names if sees(name.partition("@")[0]))
    found = [demands.all[name, KEPT] for name in islice(names, wanted.limit + 1)]
    rows = [*map(_missing_row, found[: wanted.limit])]
    return {"versions": rows, "more": len(found) > wanted.limit}


def _missing_row(demand: Demand) -> dict[str, Any]:
    name, version = split_reference(demand.name)
    return {"name": name, "version": version, "wanted": demand.least, "held": len(demand.holding)}
