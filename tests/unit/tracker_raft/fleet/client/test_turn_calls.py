"""The client's methods for turns, on a state machine."""

from __future__ import annotations

from types import SimpleNamespace

from machine_driver import Driver, content, publish

from tracker_raft import RolloutState, Switches, SwitchFailure, SwitchState, TrackerClient
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.client.results import Turn
from tracker_raft.fleet.client.shortfalls import Shortfall, shortfalls
from tracker_raft.fleet.protocol.copies import ReportCopies
from tracker_raft.fleet.protocol.turns import TurnStep
from tracker_raft.protocol.operation_list import READS


class Client(TrackerClient):
    def __init__(self, version=6):
        super().__init__(["127.0.0.1:1"], identity="none")
        self.driver = Driver()
        self.driver.raw(0, 0, 0, {"op": "raise_version", "version": version})
        self.driver.ok(publish("m", "1"))
        for peer in "ab":
            AgentClient(self).report_agent(peer, host=f"host-{peer}", run=1)

    def call(self, operation, deadline_s=None):
        is_read = type(operation) in READS
        body = self.driver.query(operation) if is_read else self.driver.ok(operation.to_wire())
        return SimpleNamespace(body=body, endpoint="here")

    def say(self, peer, step, *message, **more):
        return AgentClient(self).report_turn(peer, 1, "m", 1, content("1"), step, *message, **more)


def test_a_halted_rollout_names_the_host_and_its_message():
    client = Client()
    assert client.place("m", at_once="50%").at_once == "50%"
    granted = Turn(True, SwitchState.SWITCHING, 1, content("1"), granted=True, runs=0)
    assert client.say("a", TurnStep.ASK) == granted
    assert client.say("b", TurnStep.ASK).state is SwitchState.QUEUED
    assert client.say("a", TurnStep.FAILED, "no\x1bway " + "é" * 200, previous=7).halted
    failure = SwitchFailure("a", "host-a", "no way " + "é" * 95 + "...", 7)
    found = client.rollout("m")
    assert (found.at_once, found.halted, found.is_complete) == (1, failure, False)
    assert found.obstacle == f"the rollout has halted: host-a failed to switch: {failure.message}"
    assert [(one.state, one.switch, one.previous) for one in found.hosts] == [
        (RolloutState.FAILED, SwitchState.FAILED, 7),
        (RolloutState.WAITING, SwitchState.QUEUED, 0),
    ]
    assert [*client.switches()] == [Switches("m", 1, 1, 1, 0, 1, True, failure)]
    assert client.retry_rollout("m") == 1
    assert client.rollout("m").obstacle == ""


def test_failed_switches_without_a_pace_name_the_first_host():
    client = Client()
    assert client.place("m").at_once is None
    for peer in "ab":
        client.say(peer, TurnStep.FAILED, "no")
    assert client.rollout("m").obstacle == "2 of 2 hosts failed: host-a failed to switch: no"


def test_a_host_that_waits_for_its_turn_or_has_failed_lacks_no_copy():
    """Broken: during a rollout, 'doctor' asks for more agents or more room."""
    client = Client()
    for peer in "ab":
        client.call(ReportCopies(peer, 1, room_bytes=10**9))
    client.place("m", copies=2, at_once=1)
    assert client.say("a", TurnStep.ASK).granted
    assert shortfalls(client) == [Shortfall("m", 1, 2, 1)]
    client.say("b", TurnStep.ASK)
    client.say("a", TurnStep.FAILED, "no")
    assert shortfalls(client) == []
