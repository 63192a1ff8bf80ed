"""A push is all or nothing in the simulation, which catches a mutant of each promise."""

import logging
from itertools import count

import pytest

from tests.sim.fleet import push_stories
from tests.sim.fleet.push_mutants import MUTANTS
from tests.sim.fleet.pushes import FAULTS, PushFleet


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


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(5), marks=pytest.mark.full),
        pytest.param(range(5, 100), marks=pytest.mark.slow),
    ],
    ids=str,
)
def test_pushes_race(seeds, tmp_path):
    ends = set()
    for seed in seeds:
        print(f"python -m tests.sim.fleet -v push --only races --first {seed} --seeds 1")
        with PushFleet(tmp_path / "fleet") as fleet:
            push_stories.race(fleet, seed)
            ends |= {one.error.code for one in fleet.pushes if one.error}
    assert "conflict" in ends, "no push was overtaken"


@pytest.mark.parametrize("mutant", MUTANTS)
def test_a_mutant_is_caught(mutant, tmp_path):
    broken = MUTANTS[mutant].hunt(tmp_path / "fleet")
    assert broken is not None
    assert broken.promise is MUTANTS[mutant].breaks, broken
