"""The invariants of agents hold in the simulation, and it catches a mutant of each."""

import logging
from itertools import count

import pytest

from tests.sim.fleet import random_runs, sweep
from tests.sim.fleet.mutants import MUTANTS
from tests.sim.fleet.promises import Promise
from tests.sim.fleet.stories import STORIES
from tests.sim.fleet.world import Fleet

LONG_STORIES = {"many_versions_have_no_source", "empty_hosts_come_after_many_full_ones"}
EVERY = {"ENOSPC": 1, "EROFS": 1, "cut-any": 1, "unanswered": 1, "EIO": 13, "lasting-EIO": 41}
"""Of the calls, CI fails one in so many; one in five for the other faults."""


@pytest.fixture(autouse=True)
def _short_logs(caplog):
    caplog.set_level(logging.ERROR)


def full_if(is_long, *values):
    return pytest.param(*values, marks=[pytest.mark.full] * is_long)


@pytest.mark.parametrize("story", [full_if(one in LONG_STORIES, one) for one in STORIES])
def test_a_story(story, tmp_path):
    with Fleet(tmp_path / "fleet") as fleet:
        STORIES[story](fleet)


@pytest.mark.parametrize(
    ("fault", "every"),
    [
        *(pytest.param(one, EVERY.get(one, 5), marks=pytest.mark.full) for one in sweep.FAULTS),
        *(
            pytest.param(one, 1, marks=pytest.mark.slow)
            for one in sweep.FAULTS
            if EVERY.get(one) != 1
        ),
    ],
)
def test_each_call_fails_in_turn(fault, every, tmp_path):
    for at in count(0, every):
        print(f"python -m tests.sim.fleet sweep {fault} --at {at}")
        with Fleet(tmp_path / "fleet") as fleet:
            if not sweep.play(fleet, fault, at):
                break
    assert at > 15


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(4), marks=pytest.mark.full),
        pytest.param(range(4, 100), marks=pytest.mark.slow),
    ],
    ids=str,
)
def test_mixed_faults(seeds, tmp_path):
    evictions = 0
    for seed in seeds:
        print(f"python -m tests.sim.fleet -v random --first {seed} --seeds 1")
        with Fleet(tmp_path / "fleet") as fleet:
            random_runs.play(fleet, seed)
            evictions += fleet.checks.evictions
    assert evictions > len(seeds)


@pytest.mark.full
@pytest.mark.parametrize("mutant", MUTANTS)
def test_a_mutant_is_caught(mutant, tmp_path):
    broken = MUTANTS[mutant].hunt(tmp_path / "fleet")
    assert broken is not None
    assert broken.promise is MUTANTS[mutant].breaks, broken


def test_each_promise_has_a_mutant():
    assert {one.breaks for one in MUTANTS.values()} == {*Promise} - {Promise.SOUND}
