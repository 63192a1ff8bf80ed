"""The wait, ``doctor``, ``top`` and the page agree, on real states of the trackers."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext
from dataclasses import asdict

import pytest
from advice import follow, runbook, typed
from machine_client import MachineClient

from tracker_raft import RolloutFailed, WaitFailure
from tracker_raft.cli import top
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.client.verdict import judge
from tracker_raft.fleet.client.waiting import Waiter
from tracker_raft.fleet.doctor.rollouts import check_rollouts
from tracker_raft.fleet.monitoring.hosts import PlacedHosts
from tracker_raft.fleet.monitoring.summary import describe, judge_fleet
from tracker_raft.fleet.protocol.copies import ReportCopies, ready_mark
from tracker_raft.fleet.protocol.rollouts import ReportSwitch
from tracker_raft.fleet.protocol.turns import TurnStep

NAME, LEASE_S = "m@stable", 30


class Fleet(MachineClient):
    """The servers a and b, and the host c without a command, run v1 of a reference."""

    def __init__(self, name=NAME, **terms):
        super().__init__()
        self.now_s = self._clock()
        self._clock = lambda: self.now_s
        self.name, self.live, self.runs = name, {"a", "b", "c"}, dict.fromkeys("abc", 0)
        self.between_looks = []
        self._requester.pause, self._requester.has_reached = self._pause, True
        self.pass_time(0)
        self.release(1)
        self.place(name, **terms)
        self.place(name, on="zone=x", **terms)
        self.switch("abc")

    def _pause(self, seconds):
        if self.between_looks:
            self.between_looks.pop(0)()
        else:
            self.now_s += seconds

    def pass_time(self, seconds):
        for step in range(seconds // 10 + 1):
            self.skip(10 if step else 0)
            for host in sorted(self.live):
                AgentClient(self).report_agent(
                    host, host=host, labels="zone=x", run=1, lease_s=LEASE_S
                )

    def release(self, version):
        content = bytes([version]) * 32
        sizes = {"size": 9, "manifest_bytes": 1, "piece_bytes": 1 << 19}
        self.publish("m", content=content, replace=True, **sizes)
        self.tag("m", "stable", version)

    def say(self, host, step, message=""):
        file = self.lookup(self.name)
        if step is TurnStep.DONE:
            self.runs[host] = file.version
        about = host, 1, self.name, file.version, bytes(file.content), step, message
        more = {"down": step is TurnStep.FAILED or host == "d", "no_command": host == "c"}
        return self.call(ReportSwitch(*about, runs=self.runs[host], **more))

    def switch(self, hosts):
        file = self.lookup(self.name)
        for host in hosts:
            self.say(host, TurnStep.ASK)
            self.say(host, TurnStep.DONE)
            revision = self._driver.machine.placements.copies.holders.require(host).revision
            held, ready = (bytes(file.content),), ready_mark(self.name, file)
            self.call(ReportCopies(peer=host, revision=revision, held=held, ready=ready))

    def switch_if_allowed(self, hosts):
        for host in hosts:
            turn = self.say(host, TurnStep.ASK).body["turn"]
            if turn.get("granted") or turn.get("may_ask") or not turn.get("paced"):
                self.switch(host)

    def fail(self, host):
        self.say(host, TurnStep.ASK)
        self.say(host, TurnStep.FAILED, "no CUDA device")

    def lose(self, hosts, seconds):
        self.live -= set(hosts)
        self.pass_time(seconds)

    def page(self):
        machine = self._driver.machine
        shown = PlacedHosts(lambda: machine, lambda: machine.time_ms)
        asyncio.run(shown.update())
        counts = asdict(shown.counts)
        verdict, warnings = judge_fleet(
            describe(counts, shown.placements, shown.agents), has_leader=True
        )
        return {
            "cluster": "c",
            "node": "n1",
            "fleet_only": True,
            "hosts": counts,
            "placements": shown.placements,
            "agents": shown.agents,
            "verdict": verdict._asdict(),
            "warnings": [one._asdict() for one in warnings],
        }

    def screen(self):
        return "\n".join(line.text for line in top.frame(self.page(), None, 500, 40))

    def failure(self, **how):
        with pytest.raises(RolloutFailed) as caught:
            self.wait_for_rollout(self.name, deadline_s=2, **how)
        return caught.value


def after(*steps, name=NAME, **terms):
    """A fleet in which v2 was released, and then these steps happened."""
    fleet = Fleet(name, **terms)
    fleet.release(2)
    for method, *arguments in steps:
        getattr(fleet, method)(*arguments)
    return fleet


FAIL_A = "fail", "a"
CASES = {
    "complete": ([("switch", "abc")], {}, "complete", None, ""),
    "running": ([("switch", "a")], {}, "running", "timeout", ""),
    "halted": ([FAIL_A], {"at_once": 1}, "halted", "failed", "--undo --version 2"),
    "failed": ([FAIL_A], {}, "failed", "failed", "--undo --version 2"),
    "failed and gone": ([FAIL_A, ("switch", "bc"), ("lose", "a", 900)], {}, "complete", None, ""),
    "restarting": ([("switch", "bc"), ("lose", "a", 40)], {}, "running", "timeout", ""),
    "unproven": ([("switch", "c"), ("lose", "ab", 900)], {}, "blocked", "blocked", "--on-switch"),
}


@pytest.mark.parametrize(("steps", "terms", "status", "reason", "cure"), CASES.values(), ids=CASES)
def test_all_views_agree(steps, terms, status, reason, cure):
    fleet = after(*steps, **terms)
    verdict, page = judge(fleet.rollout(NAME)), fleet.page()
    assert verdict.status == status and cure in verdict.cure
    (row,), (diagnosis,) = page["placements"], check_rollouts(fleet)
    assert (row["status"], row["severity"], row["cure"]) == (status, verdict.severity, verdict.cure)
    assert (diagnosis.severity, diagnosis.advice) == (verdict.severity, verdict.cure)
    assert f"  {status}  " in fleet.screen()
    assert (row["releases"][0]["state"] == "complete") == (status == "complete")
    if reason is None:
        assert fleet.wait_for_rollout(NAME).is_complete
    else:
        error = fleet.failure()
        assert error.reason == reason and verdict.cure in str(error)
        assert verdict.cure in page["verdict"]["advice"] and verdict.cure in fleet.screen()


def test_nobody_advises_a_push_for_a_fixed_version(operated):
    fleet = operated(Fleet(at_once=1))
    fleet.place("m@v1", at_once=1)
    fleet.name, fleet.runs["a"] = "m@v1", 0
    fleet.fail("a")
    (diagnosis,) = check_rollouts(fleet)
    for advice in diagnosis.advice, fleet.page()["verdict"]["advice"], str(fleet.failure()):
        assert "unplace m@v1" in advice and "push" not in advice.lower()
    follow(diagnosis.advice, "unplace")
    assert not troubles(fleet)


def test_the_views_name_who_is_awaited_and_who_is_behind():
    fleet = after(("release", 3), ("switch", "c"), ("lose", "a", 40))
    assert "waits for a to restart" in fleet.screen() and "v1 on b (2 behind)" in fleet.screen()
    assert "(restarting: a)" in str(fleet.failure())
    assert [one["version"] for one in fleet.page()["placements"][0]["releases"]] == [3, 2, 1]


def test_a_release_that_completed_between_two_looks_is_a_success():
    fleet = after()
    fleet.between_looks = [lambda: (fleet.switch("abc"), fleet.release(3))]
    found = fleet.wait_for_rollout(NAME, deadline_s=2)
    assert (found.file.version, found.is_complete, found.is_past) == (2, True, True)


@pytest.mark.parametrize(
    ("move", "says"),
    [
        (lambda fleet: fleet.release(3), "superseded by v3"),
        (lambda fleet: (fleet.release(3), fleet.tag("m", "stable", 2)), "released again"),
        (lambda fleet: (fleet.fail("a"), fleet.tag("m", "stable", 1)), "had failed on a"),
        (lambda fleet: fleet.untag("m", "stable"), "removed"),
    ],
)
def test_a_wait_fails_when_the_reference_leaves_its_release(move, says):
    fleet = after()
    fleet.between_looks = [lambda: move(fleet)]
    error = fleet.failure()
    assert error.reason is WaitFailure.SUPERSEDED and says in str(error)


def test_only_the_releaser_succeeds_if_the_reference_moved_before_the_first_look():
    fleet = after(("switch", "abc"), ("release", 3))
    assert fleet.failure(version=2).reason is WaitFailure.SUPERSEDED
    assert Waiter(fleet, [NAME], None, version=2).run()[0].file.version == 2


def test_a_host_that_has_never_loaded_a_version_is_reported_and_fails_no_wait():
    fleet = Fleet(at_once=1)
    fleet.live.add("d")
    fleet.runs["d"] = 0
    fleet.pass_time(0)
    fleet.fail("d")
    fleet.release(2)
    fleet.switch("abc")
    fleet.fail("d")
    assert "down on d (no CUDA device)" in judge(fleet.wait_for_rollout(NAME)).finding


@pytest.fixture
def operated(monkeypatch):
    """Makes the commands talk to a fleet."""

    def operate(fleet):
        for module in "fleet.cli.placements", "fleet.cli.rollout", "cli.tags":
            named = f"tracker_raft.{module}.TrackerClient"
            monkeypatch.setattr(named, lambda **_: nullcontext(fleet))
        return fleet

    monkeypatch.setenv("P2P_TRACKERS", "127.0.0.1:1")
    return operate


def troubles(fleet):
    return [one for one in check_rollouts(fleet) if one.severity != "ok"]


BLOCKED = [FAIL_A, ("release", 3), ("lose", "a", 900)]
RETRYING = [FAIL_A, ("release", 3), ("switch", "bc"), FAIL_A]
ALL_SKIPPED = [FAIL_A, *(("skip_host", NAME, host) for host in "abc")]
CURES = [
    # the steps, --at-once, the alert, the cure, who switches then, and to which version
    ([FAIL_A], 1, "P2PRolloutHalted", "--undo", "abc", 1),
    ([FAIL_A], 1, "P2PRolloutHalted", "--retry", "abc", 2),
    ([FAIL_A], 1, "P2PRolloutHalted", "--skip", "bc", 2),
    ([FAIL_A], None, "P2PSwitchFailed", "--undo", "abc", 1),
    ([FAIL_A], None, "P2PSwitchFailed", "--retry", "abc", 2),
    (BLOCKED, 1, "P2PRolloutBlocked", "--skip", "bc", 3),
    (BLOCKED, 1, None, "--undo", "bc", 1),
    ([("switch", "c"), ("lose", "ab", 900)], None, None, "--undo", "c", 1),
    (RETRYING, 1, None, "--skip", "", 3),
    (RETRYING, None, None, "--retry", "a", 3),
    (ALL_SKIPPED, 1, None, "--retry", "abc", 2),
]


@pytest.mark.parametrize(("steps", "at_once", "alert", "cure", "hosts", "version"), CURES)
def test_the_advised_command_completes_the_rollout(
    operated, steps, at_once, alert, cure, hosts, version
):
    def tried(advice_for):
        fleet = operated(after(*steps, at_once=at_once))
        advice = advice_for(fleet)
        fleet.between_looks = [lambda: fleet.switch_if_allowed(hosts)]
        follow(advice, cure, NAME="m", TAG="stable", HOST="a")
        while fleet.between_looks:  # the command did not wait
            fleet.between_looks.pop()()
        assert fleet.wait_for_rollout(NAME, deadline_s=2).file.version == version
        assert "problem" not in [one.severity for one in troubles(fleet)]

    tried(lambda _: typed("rollout", NAME))
    if cure not in judge(after(*steps, at_once=at_once).rollout(NAME)).otherwise:
        tried(lambda fleet: troubles(fleet)[0].advice)
        tried(lambda _: typed("rollout", NAME, "--wait", status=1))
    if alert:
        tried(lambda _: runbook(alert))


def test_the_commands_that_only_look_show_what_is_promised(operated):
    operated(after(("switch", "c"), ("lose", "a", 40)))
    assert "restarting" in follow(runbook("P2PRolloutHangs"), "rollout", NAME="m", TAG="stable")
    assert "zone=x" in follow(runbook("P2PRolloutHangs"), "agents")
    assert "gone" in follow(runbook("P2PAgentGone"), "agents")
    assert "v2" in follow(typed("rollout", "m", status=1), "rollout")
    assert "v2" in follow(typed("rollout", NAME, "--undo", "--version", 1, status=1), "rollout")
