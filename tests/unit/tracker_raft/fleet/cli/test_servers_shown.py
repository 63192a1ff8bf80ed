"""What commands say about soaks, about servers that leave or crash, and about crashing agents."""

import json
from copy import replace

import pytest
from fleet.played_fleet import run, start

from peer.fleet.pushing.decisions import Step, Waiting
from tracker_raft import BadRequest, Presence, RolloutState
from tracker_raft.fleet.client.absences import lost_servers
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.client.drain_loops import DrainLoops
from tracker_raft.fleet.client.results import SwitchFailure
from tracker_raft.fleet.client.rollout_wait import START_S, Wait
from tracker_raft.fleet.client.verdict import cures, judge
from tracker_raft.fleet.doctor.rollouts import check_rollouts
from tracker_raft.fleet.protocol.presence import ServerReport
from tracker_raft.fleet.protocol.turns import SwitchState

__all__ = ["start"]
NAME = "m@stable"
ABSENT = ServerReport(Presence.ABSENT.value, "", "app.py")
FAILED = {"state": RolloutState.FAILED, "switch": SwitchState.FAILED, "down": True}


@pytest.fixture
def fleet(start):
    fleet = start(10)
    fleet.roll_out("1")
    fleet.roll_out("2")
    return fleet


@pytest.mark.parametrize("seconds", [0, 30])
def test_a_soak_is_shown(fleet, seconds):
    assert f"soak of {seconds} s" in run("place", NAME, "--soak", str(seconds)).stdout
    assert f" {seconds} s" in run("placements").stdout
    assert json.loads(run("rollout", NAME, "--json").stdout)["soak_s"] == seconds
    assert ("--soak 30s" in run("place", NAME).stderr) == bool(seconds)


def test_a_soak_that_would_be_ignored_places_nothing(start):
    fleet = start(10)
    fleet.release("1")
    assert run("place", "hf://org/model", "--soak", "1s").exit_code == 2
    with pytest.raises(BadRequest, match="without soak_s"):
        fleet.place("hf://org/model", soak_s=0)
    assert not [*fleet.placements()]


def test_those_that_left_are_named_and_fail_nothing(fleet):
    AgentClient(fleet).report_running("a", 1, NAME, 2, server=ABSENT)
    AgentClient(fleet).report_running(
        "b", 1, NAME, 2, server=ServerReport("serving", "web.py", "job.py")
    )
    done = run("rollout", NAME, "--wait")
    assert done.exit_code == 0 and "web.py, job.py (left)" in done.stdout
    assert "no server runs on a (last: app.py)" in done.stderr and "job.py (on b)" in done.stderr
    assert [one.severity for one in check_rollouts(fleet)] == ["ok"]


def test_a_release_without_servers_says_whom_it_awaits(fleet):
    for peer in "ab":
        AgentClient(fleet).report_running(peer, 1, NAME, 2, server=ABSENT)
    fleet.release("3")
    assert "for a server to start on a, b" in run("rollout", NAME).stdout
    verdict = judge(replace(fleet.rollout(NAME), unproven=True))
    assert "no server runs on a, b" in verdict.obstacle and not verdict.is_failure
    wait = Wait(found := replace(fleet.rollout(NAME), unproven=True), 0.0)
    assert not wait.obstacle and not wait.is_complete, "a server may just have been started"
    wait.update(found, START_S)
    assert wait.obstacle == verdict.obstacle


def test_only_a_server_that_a_release_has_killed_is_called_down(fleet):
    for peer in "ab":
        AgentClient(fleet).report_running(peer, 1, NAME, 2, down=peer == "b", server=ABSENT)
    assert "server on b is down" in lost_servers(fleet.rollout(NAME))


@pytest.mark.parametrize("down", [False, True])
@pytest.mark.parametrize("at_once", [None, 1])
def test_a_crash_loop_fails_doctor_but_not_the_wait_for_its_fix(fleet, at_once, down):
    fleet.place(NAME, at_once=at_once)
    AgentClient(fleet).report_running("a", 1, NAME, 2, down=down, server=ServerReport("crashing"))
    (found,) = check_rollouts(fleet)
    assert found.severity == "problem" and "--undo --version 2" in found.advice
    fleet.release("3")
    assert check_rollouts(fleet)[0].severity == "problem" and not fleet.rollout(NAME).obstacle


def test_a_drain_gives_up_on_an_agent_that_keeps_restarting(fleet):
    loops, seen = DrainLoops(fleet), []
    for number in range(2, 6):
        AgentClient(fleet).report_agent("a", host="a", run=number)
        seen.append(loops.hosts(fleet.drain("a")))
    assert seen == [[], [], [], ["a"]]


def test_a_push_gives_up_on_an_agent_that_keeps_restarting(fleet):
    fleet.release("3")
    fleet.keep("m@v3", 2)
    waiting, steps = Waiting(fleet.copies("m@v3"), 0), []
    for number in range(2, 6):
        AgentClient(fleet).report_agent("a", host="a", run=number)
        steps.append(waiting.next(fleet.copies("m@v3"), 0).step)
    assert steps == [Step.WAIT] * 3 + [Step.ABORT]


@pytest.mark.parametrize(
    "sick",
    [{"state": RolloutState.FAILED}, {"state": RolloutState.WAITING, "keeps_restarting": True}],
)
def test_a_sick_host_without_a_server_fails_the_wait_because_its_jobs_lack_it(fleet, sick):
    found = fleet.rollout(NAME)
    a, b = found.hosts
    verdict = judge(replace(found, hosts=(a, replace(b, presence="absent", **sick))))
    assert verdict.obstacle and verdict.culprit.host == "b"


def test_a_host_that_is_down_and_gone_gets_the_advice_to_drain_it(fleet):
    found = fleet.rollout(NAME)
    gone = replace(found.hosts[0], state=RolloutState.GONE, down=True)
    cure = judge(replace(found, hosts=(gone, *found.hosts[1:]))).cure
    assert cure.endswith(f"if that host has left for good, run 'p2p-cluster drain {gone.host}'")


def with_hosts(found, *changes):
    pairs = zip(found.hosts, changes, strict=True)
    return replace(found, hosts=tuple(replace(one, **change) for one, change in pairs))


def test_an_undo_says_that_a_host_which_vanished_in_its_turn_still_counts(fleet):
    fleet.place(NAME, at_once=1)
    found = with_hosts(fleet.rollout(NAME), {"state": RolloutState.GONE, "down": True}, {})
    assert "'p2p-cluster drain a'" in lost_servers(found)


def test_nobody_is_advised_to_skip_all_servers(fleet):
    refuses = {**FAILED, "retries": True, "programs": ("app.py",)}
    cure = judge(with_hosts(fleet.rollout(NAME), refuses, {"server": False})).cure
    assert "--undo" in cure and "--skip" not in cure


@pytest.mark.parametrize("proven", [True, False])
def test_a_failed_rollback_blames_the_host_only_if_the_version_has_worked(fleet, proven):
    found = with_hosts(fleet.rollout(NAME), FAILED, {})
    found = replace(found, release=replace(found.release, back=True, proven=proven), undo=0)
    assert judge(found).cure.startswith("Repair a" if proven else "Push a version that works")
    steps = cures.after_failure(found, found.hosts[:1])
    assert ("Push a version that works" in steps) is not proven


def test_a_wait_gives_a_starting_replacement_a_moment(fleet):
    gone = {"state": RolloutState.GONE, "down": True}
    starts = {"state": RolloutState.WAITING, "presence": "starting"}
    found = with_hosts(fleet.rollout(NAME), gone, starts)
    wait = Wait(found := replace(found, blocked=SwitchFailure("a", "a", "is gone", 0)), 0.0)
    assert not wait.obstacle
    wait.update(found, START_S)
    assert "blocked" in wait.obstacle


@pytest.mark.parametrize("presence", ["waiting", "starting"])
def test_no_wait_succeeds_while_the_only_servers_are_starting(fleet, presence):
    fleet.release("3")
    starts = {"state": RolloutState.HAS, "presence": presence}
    found = replace(with_hosts(fleet.rollout(NAME), starts, starts), unproven=True)
    assert not Wait(found, 0.0).is_complete
