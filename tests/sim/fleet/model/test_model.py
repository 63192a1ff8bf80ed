"""Rollouts keep their promises in every state, and the search finds known faults."""

import inspect

import pytest

from tests.sim.fleet.model.scenarios import SCENARIOS
from tests.sim.fleet.model.search import CAN_COMPLETE, Violation, explore
from tests.sim.fleet.model.world import Budget
from tracker_raft.fleet.machine.rollouts import transitions

pytestmark = pytest.mark.extended

EVENT_OF = {
    "restarts": "restarts",
    "stops": "stops",
    "cuts": "is cut off",
    "losses": "dies silently",
    "replacements": "is set up again",
    "arrivals": "arrives",
    "deaths": "loses its server",
    "lost": "loses the reply to",
    "delays": "is slow to send",
    "hours": "passes",
    "drains": "is drained",
    "undos": "undoes",
    "retries": "retries",
    "trims": "drops",
    "upgrades": "upgrades",
}


@pytest.mark.parametrize("name", SCENARIOS)
def test_every_state_keeps_the_promises(name):
    scenario = SCENARIOS[name]
    found = explore(scenario)
    faults = {EVENT_OF[fault] for fault, count in scenario.budget._asdict().items() if count}
    assert faults <= found.seen
    assert found.exempt < found.states


def test_some_scenario_has_each_fault():
    for fault in Budget._fields:
        assert any(getattr(one.budget, fault) for one in SCENARIOS.values()), fault


@pytest.mark.parametrize(
    ("name", "promise", "events"),
    [
        ("two-jobs", "an undo names its release", 4),
        ("two-undos", "an undo only goes back", 2),
        ("dead-server", "a sick host condemns nothing", 5),
        ("agent-away", "only servers prove", 5),
        ("replaced", CAN_COMPLETE, 3),
    ],
)
def test_it_finds_the_faults_of_cluster_version_6_by_a_shortest_trace(name, promise, events):
    with pytest.raises(Violation) as raised:
        explore(SCENARIOS[name], version=6, only=[promise])
    assert (raised.value.promise, len(raised.value.trace)) == (promise, events), raised.value


@pytest.mark.parametrize(
    ("function", "right", "wrong", "name", "why"),
    [
        ("asked", " and not is_halted", "", "lost-reply", "begins to load v2, which has halted"),
        (
            "restarted",
            "run=run if counts else 0",
            "run=0",
            "interrupted",
            "keeps its turn after three interruptions",
        ),
    ],
)
def test_it_finds_a_planted_bug(monkeypatch, function, right, wrong, name, why):
    source, names = inspect.getsource(getattr(transitions, function)), {**vars(transitions)}
    assert source.count(right) == 1
    exec(source.replace(right, wrong), names)
    monkeypatch.setattr(transitions, function, names[function])
    with pytest.raises(Violation, match=why):
        explore(SCENARIOS[name])
