"""Rollouts with switch commands keep their promises in the simulation, which catches mutants."""

import logging
from itertools import count

import pytest
from further_cases import extended

from tests.sim.fleet import switch_runs
from tests.sim.fleet.seeded_run import play_seeds
from tests.sim.fleet.servers import SwitchFleet
from tests.sim.fleet.sweep import FAULTS
from tests.sim.fleet.switch_mutants import MUTANTS
from tests.sim.fleet.switch_stories import STORIES
from tests.sim.seeds import seed_ranges

EVERY = {"unanswered": 3, "late": 5, "kill": 19, "cut-any": 13, "lasting-ENOSPC": 11}
"""The extended tests fail one in so many calls, and each run fails a third of those."""


@pytest.fixture(autouse=True)
def _short_logs(caplog):
    caplog.set_level(logging.ERROR)


@pytest.mark.full
@pytest.mark.parametrize("story", STORIES)
def test_a_story(story, tmp_path):
    with SwitchFleet(tmp_path / "fleet") as fleet:
        STORIES[story](fleet)


@pytest.mark.parametrize(
    ("fault", "every"),
    [
        *(pytest.param(one, 3 * every, marks=pytest.mark.full) for one, every in EVERY.items()),
        *extended(*EVERY.items()),
        *(pytest.param(one, 1, marks=pytest.mark.slow) for one in FAULTS if "EIO" not in one),
    ],
)
def test_each_call_fails_in_turn(fault, every, tmp_path):
    for at in count(0, every):
        print(f"python -m tests.sim.fleet -v switch --only {fault} --at {at}")
        with SwitchFleet(tmp_path / "fleet") as fleet:
            if not switch_runs.sweep(fleet, fault, at):
                break
    assert at > 0


@pytest.mark.parametrize("seeds", seed_ranges(6, in_each_run=(0, 1)))
def test_mixed_faults(seeds, tmp_path):
    def states(fleet):
        return {*fleet.checks.reached}

    each = play_seeds(
        SwitchFleet, switch_runs.play, seeds, tmp_path, "switch --only random", states
    )
    assert set().union(*each) == {"halted", "returned", "superseded", "interrupted", "together"}


@pytest.mark.extended
@pytest.mark.parametrize("mutant", MUTANTS)
def test_a_mutant_is_caught(mutant, tmp_path):
    broken = MUTANTS[mutant].hunt(tmp_path / "fleet")
    assert broken is not None
    assert broken.promise is MUTANTS[mutant].breaks, broken
