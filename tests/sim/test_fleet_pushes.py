"""A push is all or nothing in the simulation, which catches a mutant of each promise."""

import logging
from itertools import count

import pytest

from tests.sim.fleet import push_stories
from tests.sim.fleet.push_mutants import MUTANTS
from tests.sim.fleet.pushes import FAULTS, PushFleet
from tests.sim.fleet.seeded_run import play_seeds
from tests.sim.seeds import seed_ranges


@pytest.fixture(autouse=True)
def _short_logs(caplog):
    caplog.set_level(logging.ERROR)


@pytest.mark.parametrize("story", push_stories.STORIES)
def test_a_story(story, tmp_path):
    with PushFleet(tmp_path / "fleet") as fleet:
        push_stories.STORIES[story](fleet)


@pytest.mark.full
@pytest.mark.parametrize("fault", FAULTS)
def test_each_call_fails_in_turn(fault, tmp_path):
    print(f"python -m tests.sim.fleet push --only {fault}")
    failed = set()
    for at in count():
        with PushFleet(tmp_path / "fleet") as fleet:
            if not (call := push_stories.sweep(fleet, fault, at)):
                break
            failed.add(call)
    assert {"check_push", "stage", "copies", "commit_stage", "end_stage"} <= failed


@pytest.mark.full
@pytest.mark.parametrize("scene", push_stories.RESTARTS)
def test_an_agent_restarts_before_each_call(scene, tmp_path):
    print(f"python -m tests.sim.fleet push --only {scene}")
    met = set()
    for at in count():
        with PushFleet(tmp_path / "fleet") as fleet:
            if not (call := push_stories.restart(fleet, scene, at)):
                break
            met.add(call)
    assert {"check_push", "stage", "copies", "commit_stage"} <= met


@pytest.mark.parametrize("seeds", seed_ranges(5))
def test_pushes_race(seeds, tmp_path):
    def errors(fleet):
        return {one.error.code for one in fleet.pushes if one.error}

    ends = play_seeds(PushFleet, push_stories.race, seeds, tmp_path, "push --only races", errors)
    assert "conflict" in set().union(*ends), "no push was overtaken"


@pytest.mark.parametrize("mutant", MUTANTS)
def test_a_mutant_is_caught(mutant, tmp_path):
    broken = MUTANTS[mutant].hunt(tmp_path / "fleet")
    assert broken is not None
    assert broken.promise is MUTANTS[mutant].breaks, broken
