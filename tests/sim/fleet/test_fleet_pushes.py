"""A push is all or nothing in the simulation, which catches a mutant of each promise."""

import logging
from itertools import count

import pytest
from further_cases import extended

from tests.sim.fleet import push_stories
from tests.sim.fleet.push_mutants import MUTANTS
from tests.sim.fleet.pushes import FAULTS, PushFleet
from tests.sim.fleet.seeded_run import play_seeds
from tests.sim.seeds import seed_ranges

SWEPT_WHOLE = "killed", "unanswered"
RESTARTS = (
    "stop-1-agents-default-copies",
    "stop-3-agents-2-copies",
    "kill-2-agents-default-copies",
    "kill-2-agents-2-copies",
)
"""The scenes of each run."""


@pytest.fixture(autouse=True)
def _short_logs(caplog):
    caplog.set_level(logging.ERROR)


@pytest.mark.parametrize("story", push_stories.STORIES)
def test_a_story(story, tmp_path):
    with PushFleet(tmp_path / "fleet") as fleet:
        push_stories.STORIES[story](fleet)


def sweeps():
    """Each run fails every call with two of the faults, and one call in four with the others."""
    for fault in FAULTS:
        yield from [(fault, 1)] if fault in SWEPT_WHOLE else [(fault, 4), *extended((fault, 1))]


@pytest.mark.full
@pytest.mark.parametrize(("fault", "every"), [*sweeps()])
def test_each_call_fails_in_turn(fault, every, tmp_path):
    print(f"python -m tests.sim.fleet push --only {fault}")
    failed = set()
    for at in count(0, every):
        with PushFleet(tmp_path / "fleet") as fleet:
            if not (call := push_stories.sweep(fleet, fault, at)):
                break
            failed.add(call)
    assert len(failed) > 1
    assert every > 1 or {"check_push", "stage", "copies", "commit_stage", "end_stage"} <= failed


@pytest.mark.full
@pytest.mark.parametrize(
    "scene", [*RESTARTS, *extended(*sorted({*push_stories.RESTARTS} - {*RESTARTS}))]
)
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
