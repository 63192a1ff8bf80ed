"""The operator edits options and moves directories: :mod:`tests.sim.operator_faults`."""

from collections import Counter
from contextlib import ExitStack
from dataclasses import replace
from unittest.mock import patch

import pytest

from tests.sim.machines import Machine
from tests.sim.operator_faults import MODES, play
from tests.sim.violations import Rule, Violation
from tracker_raft.raft.membership.history import History
from tracker_raft.raft.startup.stored_members import StoredMembers

SEEDS = [
    pytest.param(range(2), id="first"),
    pytest.param(range(2, 20), marks=pytest.mark.full, id="more"),
    pytest.param(range(20, 300), marks=pytest.mark.extended, id="many"),
]


@pytest.mark.parametrize("seeds", SEEDS)
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("is_upgraded", [False, True], ids=["new", "upgraded"])
def test_no_edit_splits_a_cluster_and_each_remedy_works(mode, seeds, is_upgraded):
    with patch.object(Machine, "is_upgraded", is_upgraded):
        outcomes = Counter(play(seed, mode) for seed in seeds)
    assert outcomes["repaired"] > len(seeds) / 2


def options_first(self, config):
    """Start as 0.9.0 did: only a founder that has met another one outranks the options."""
    return config if config.joining else self._as_founder(config)


def a_majority_founds(self, config, applied_to=StoredMembers.applied_to):
    return applied_to(self, replace(config, by_secret=False))


NO_HISTORY = patch.object(History, "differs", lambda *_: False)
OPTIONS_FIRST = patch.object(StoredMembers, "applied_to", options_first)
BY_MAJORITY = patch.object(StoredMembers, "applied_to", a_majority_founds)
MUTANTS = {
    "a lone tracker takes a longer list": ([OPTIONS_FIRST, NO_HISTORY], "lists", 8),
    "a founder with a token waits to join": ([OPTIONS_FIRST], "tokens", 16),
    "nobody compares histories": ([NO_HISTORY], "lists", 144),
    "a secret founds by a majority": ([BY_MAJORITY], "secret", 0),
}
"""Each has its patches, its mode, and a seed that has caught it."""
BROKEN = {"lists": Rule.TWO_HISTORIES, "tokens": Rule.NO_PROGRESS, "secret": Rule.SECOND_FOUNDING}


def broken_by(seed, mode):
    try:
        play(seed, mode)
    except Violation as violation:
        return violation.rule
    return None


@pytest.mark.full
@pytest.mark.parametrize("name", MUTANTS)
def test_the_search_catches_a_mutant(name):
    patches, mode, seed = MUTANTS[name]
    with ExitStack() as stack:
        for one in patches:
            stack.enter_context(one)
        assert any(broken_by(one, mode) is BROKEN[mode] for one in (seed, *range(600)))
