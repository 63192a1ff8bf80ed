"""Rollouts keep their invariants on the servers of the simulation, which catches mutants."""

import logging
from itertools import count

import pytest

from tests.sim.fleet import rollout_runs
from tests.sim.fleet.promises import Broken
from tests.sim.fleet.rollout_fleet import RolloutFleet
from tests.sim.fleet.rollout_mutants import MUTANTS, only_turns_count
from tests.sim.fleet.rollout_stories import STORIES, loading, serving
from tests.sim.fleet.seeded_run import play_seeds
from tests.sim.fleet.servers import CRASHES
from tests.sim.fleet.sweep import FAULTS
from tests.sim.seeds import seed_ranges
from tracker_raft.fleet.machine.rollouts.rollout import Rollout

EVERY = {"unanswered": 7, "late": 11, "kill": 47, "cut-any": 41, "lasting-ENOSPC": 37}
"""CI fails one in so many calls."""
IN_PLAIN_RUN = "no-margin-of-lease", "down-hosts-do-not-count"


@pytest.fixture(autouse=True)
def _short_logs(caplog):
    caplog.set_level(logging.ERROR)


@pytest.mark.full
@pytest.mark.parametrize("story", STORIES)
def test_a_story(story, tmp_path):
    with RolloutFleet(tmp_path / "fleet") as fleet:
        STORIES[story](fleet)


@pytest.mark.parametrize(
    ("fault", "every"),
    [
        *(pytest.param(*one, marks=pytest.mark.full) for one in EVERY.items()),
        *(pytest.param(one, 1, marks=pytest.mark.slow) for one in FAULTS if "EIO" not in one),
    ],
)
def test_each_call_fails_in_turn(fault, every, tmp_path):
    for at in count(0, every):
        print(f"python -m tests.sim.fleet -v rollout --only {fault} --at {at}")
        with RolloutFleet(tmp_path / "fleet") as fleet:
            if not rollout_runs.sweep(fleet, fault, at):
                break
    assert at > 0


@pytest.mark.parametrize("seeds", seed_ranges(10, in_each_run=(1, 4, 7)))
def test_mixed_faults(seeds, tmp_path):
    def states(fleet):
        return {*fleet.checks.reached}

    each = play_seeds(
        RolloutFleet, rollout_runs.play, seeds, tmp_path, "rollout --only random", states
    )
    assert set().union(*each) >= {"halted", "interrupted", "together", "retention", "went past"}


@pytest.mark.full
@pytest.mark.parametrize(
    "mutant",
    [o if o in IN_PLAIN_RUN else pytest.param(o, marks=pytest.mark.extended) for o in MUTANTS],
)
def test_a_mutant_is_caught(mutant, tmp_path):
    broken = MUTANTS[mutant].hunt(tmp_path / "fleet")
    assert broken is not None
    assert broken.promise is MUTANTS[mutant].breaks, broken


@pytest.mark.full
def test_the_oracle_takes_no_old_server_for_a_replacement_in_a_rollback(tmp_path, monkeypatch):
    monkeypatch.setattr(Rollout, "room", lambda rollout: only_turns_count(None, rollout))
    with pytest.raises(Broken, match=r"v3 beside"), RolloutFleet(tmp_path / "fleet") as fleet:
        serving(fleet, 3)
        fleet.release()
        fleet.settle()
        fleet.undo()
        (lost := loading(fleet)).server.fall_sick()
        fleet.run(30)
        lost.client.is_cut = True
        fleet.release(CRASHES)
        fleet.run(15)
