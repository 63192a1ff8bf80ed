"""What was pushed stays, and ``has`` is true: a model of a fleet, and mutants of each promise."""

import dataclasses
from pathlib import Path

import pytest

from peer.agent import holding
from peer.agent.guard import TrackerGuard
from peer.store import eviction
from tests.sim.fleet import Broken, Fleet
from tracker_raft.errors import P2PError
from tracker_raft.machine.placement.agents import AgentRow
from tracker_raft.machine.placement.copies import CopyTable
from tracker_raft.machine.placement.progress import AgentProgress
from tracker_raft.machine.placement.repair import Repair

STEPS = 150


def play(seed: int, directory: Path) -> Fleet:
    print("seed", seed)
    fleet = Fleet(seed, directory / str(seed))
    fleet.play(STEPS)
    return fleet


@pytest.mark.parametrize(
    "seeds",
    [
        range(2),
        pytest.param(range(2, 12), marks=pytest.mark.full),
        pytest.param(range(12, 1000), marks=pytest.mark.slow),
    ],
    ids=str,
)
def test_the_promises_hold(seeds, tmp_path):
    assert sum(play(seed, tmp_path).evictions for seed in seeds) > len(seeds)


def release_ends_no_copy(real, table, wanted, now_ms):
    return {"needed": [one for one in wanted.contents if table.need(wanted.peer, one)]}


def evict_without_trackers(real, guard, contents):
    try:
        return real(guard, contents)
    except P2PError:
        return ()


def only_last_copies_are_needed(real, table, peer, content):
    return None if table._count_others(peer, content, 1) else real(table, peer, content)


def any_revision_fits(real, table, said, now_ms):
    revision = table.holders.require(said.peer).revision
    return real(table, dataclasses.replace(said, revision=revision), now_ms)


def has_whatever_is_stored(real, progress, agent, due):
    return agent.peer in progress._holders.of(due.content)


def report_unsynced(real, reports, offer, held, measures):
    return real(reports, offer, set(reports._found), measures=measures)


def ignore_links(real, holdings, new, space, linked):
    return real(holdings, new, space, {})


LAST, COUNTED = "last copy|successor", "counted copy is on disk"
MUTANTS = {
    "two evict at once": (CopyTable, "release", release_ends_no_copy, f"{LAST}|{COUNTED}"),
    "tags do not protect": (CopyTable, "_tagged_or_placed", lambda *_: "", "last copy"),
    "eviction without trackers": (TrackerGuard, "release", evict_without_trackers, LAST),
    "no successor": (CopyTable, "need", only_last_copies_are_needed, "successor"),
    "a late report counts": (CopyTable, "report", any_revision_fits, COUNTED),
    "unsynced copies count": (holding.CopyReports, "_report", report_unsynced, COUNTED),
    "hard links are ignored": (eviction, "to_free", ignore_links, "frees space"),
    "no repair": (Repair, "begin", lambda *_: None, "are replaced"),
    "failed hosts are kept": (AgentRow, "has_failed", lambda *_: False, "are replaced"),
    "a refused signer is ignored": (AgentProgress, "_has", has_whatever_is_stored, "a job gets"),
}
CAUGHT_AT = {
    "tags do not protect": 11,
    "eviction without trackers": 7,
    "no successor": 10,
    "a late report counts": 1,
    "failed hosts are kept": 2,
    "a refused signer is ignored": 12,
}
"""Where the search begins, to save time."""


@pytest.mark.full
@pytest.mark.parametrize("mutant", MUTANTS)
def test_a_mutant_is_caught(mutant, tmp_path, monkeypatch):
    owner, name, wrong, promise = MUTANTS[mutant]
    real = getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *given, **named: wrong(real, *given, **named))
    broken = []
    first = CAUGHT_AT.get(mutant, 0)
    for seed in range(first, first + 60):
        try:
            play(seed, tmp_path)
        except Broken as error:
            broken.append(str(error))
            if any(words in str(error) for words in promise.split("|")):
                return
    pytest.fail(f"not caught for {promise!r}; others: {broken}")
