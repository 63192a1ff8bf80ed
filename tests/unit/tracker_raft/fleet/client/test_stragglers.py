"""A wait for a rollout names the host that holds it up, and no host that only takes long."""

import pytest

from tracker_raft import ContentId, FileRecord
from tracker_raft.fleet.client.results import Rollout, RolloutHost
from tracker_raft.fleet.client.stragglers import Stragglers
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.turns import SwitchState

FILE = FileRecord("m", 2, ContentId(bytes(32)), 1, 1, 16384)
DONE = RolloutHost("a", "a", RolloutState.HAS)


def lines(*moments):
    watch = Stragglers()
    return [
        (second, line)
        for second, hosts in enumerate(moments)
        for line in watch.news(Rollout("m@stable", FILE, (DONE, *hosts), at_once=1), second)
    ]


def switching(host, seconds):
    states = RolloutState.FETCHING, 100, 0, "", SwitchState.SWITCHING
    return [[RolloutHost(host, host, *states, switching_s=one)] for one in range(seconds)]


def test_a_host_without_progress_is_named_once_within_five_seconds():
    ((second, line),) = lines(*[[RolloutHost("b", "b", RolloutState.FETCHING, 40, 9)]] * 30)
    assert second == 5 and "waiting for b" in line and "--skip b" in line


def test_a_host_whose_rate_changes_is_not_named():
    assert not lines(*([RolloutHost("b", "b", RolloutState.FETCHING, 40, n)] for n in range(30)))


def test_a_switch_is_late_only_beside_much_shorter_ones():
    found = lines(*switching("b", 4), *switching("c", 10), *switching("d", 60))
    assert [(second, "waiting for d" in line) for second, line in found] == [(14 + 37, True)]


def test_a_long_load_gets_no_advice_to_skip_its_host():
    ((_, line),) = lines(*switching("b", 60))
    assert "--skip" not in line


def test_a_soak_is_not_late():
    watch = Stragglers()
    for second, hosts in enumerate(switching("b", 30)):
        assert not watch.news(Rollout("m", FILE, (DONE, *hosts), soak_s=30), second)


@pytest.mark.parametrize(
    ("host", "text"),
    [
        (RolloutHost("b", "b", RolloutState.GONE, restarting=True), "the agent on b"),
        (RolloutHost("b", "b", RolloutState.FETCHING, 100, presence="starting"), "the server on b"),
    ],
)
def test_an_agent_or_server_that_starts_gets_no_advice_to_skip_its_host(host, text):
    ((_, line),) = lines(*[[host]] * 30)
    assert text in line and "--skip" not in line


def test_a_host_without_a_server_that_awaits_a_proof_is_not_late():
    assert not lines(*[[RolloutHost("b", "b", RolloutState.FETCHING, 100, presence="absent")]] * 30)
