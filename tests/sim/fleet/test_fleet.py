"""The invariants of agents hold in the simulation, and it catches a mutant of each."""

import logging
from itertools import count, product

import pytest
from further_cases import extended

from tests.sim.fleet import push_mutants, random_runs, rollout_mutants, sweep, switch_mutants
from tests.sim.fleet.mutants import MUTANTS
from tests.sim.fleet.promises import Promise
from tests.sim.fleet.seeded_run import play_seeds
from tests.sim.fleet.stories import STORIES
from tests.sim.fleet.world import Fleet
from tests.sim.seeds import seed_ranges

LONG_STORIES = {"many_versions_have_no_source", "empty_hosts_come_after_many_full_ones"}
EVERY = {
    "release": {"ENOSPC": 1, "EROFS": 2, "cut-any": 1, "unanswered": 1, "EIO": 25},
    "repair": {"ENOSPC": 1, "cut-names": 1, "lasting-EROFS": 3, "unanswered": 1, "EIO": 49},
    "bound": {"ENOSPC": 2, "cut-any": 2, "unanswered": 1},
    "repository": {"ENOSPC": 5, "cut-any": 5, "unanswered": 1},
}
"""The extended tests fail one in so many calls. Of the other faults they play a sample."""
THINNER = 5
"""Of those calls to the disk, each run fails one in so many."""


@pytest.fixture(autouse=True)
def _short_logs(caplog):
    caplog.set_level(logging.ERROR)


def full_if(is_long, *values):
    return pytest.param(*values, marks=[pytest.mark.full] * is_long)


@pytest.mark.parametrize("story", [full_if(one in LONG_STORIES, one) for one in STORIES])
def test_a_story(story, tmp_path):
    with Fleet(tmp_path / "fleet") as fleet:
        STORIES[story](fleet)


def sweeps():
    for scene, fault in product(sweep.SCENES, sweep.FAULTS):
        every = EVERY[scene].get(fault, 149 if "EIO" in fault else 17)
        if fault in EVERY[scene] and fault != "unanswered":
            yield pytest.param(scene, fault, every * THINNER, marks=pytest.mark.full)
            yield from extended((scene, fault, every))
        else:
            yield pytest.param(scene, fault, every, marks=pytest.mark.full)
        if every > 1:
            yield pytest.param(scene, fault, 1, marks=pytest.mark.slow)


@pytest.mark.parametrize(("scene", "fault", "every"), [*sweeps()])
def test_each_call_fails_in_turn(scene, fault, every, tmp_path):
    for at in count(0, every):
        print(f"python -m tests.sim.fleet sweep {fault} --scene {scene} --at {at}")
        with Fleet(tmp_path / "fleet") as fleet:
            if not sweep.play(fleet, scene, fault, at):
                break
    assert at > 0


@pytest.mark.parametrize("seeds", seed_ranges(3))
def test_mixed_faults(seeds, tmp_path):
    def evictions(fleet):
        return fleet.checks.evictions

    assert sum(play_seeds(Fleet, random_runs.play, seeds, tmp_path, "random", evictions)) > len(
        seeds
    )


@pytest.mark.extended
@pytest.mark.parametrize("mutant", MUTANTS)
def test_a_mutant_is_caught(mutant, tmp_path):
    broken = MUTANTS[mutant].hunt(tmp_path / "fleet")
    assert broken is not None
    assert broken.promise is MUTANTS[mutant].breaks, broken


def test_each_promise_has_a_mutant():
    mutants = MUTANTS | push_mutants.MUTANTS | switch_mutants.MUTANTS | rollout_mutants.MUTANTS
    assert {one.breaks for one in mutants.values()} == {*Promise} - {Promise.SOUND}
