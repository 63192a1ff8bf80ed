"""A client of a state machine whose agents the test plays, and commands that talk to it."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from machine_driver import Driver, publish

from peer.cli import group, names
from tracker_raft import TrackerClient, errors
from tracker_raft.cli import tags
from tracker_raft.fleet.cli import placements, rollout
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.copies import ready_mark
from tracker_raft.fleet.protocol.turns import TurnStep
from tracker_raft.fleet.server.read_extras import EXTENDED, with_extras
from tracker_raft.protocol.operation_list import READS, too_early
from tracker_raft.protocol.swarm import Join
from tracker_raft.protocol.trackers import Status


class Fleet(TrackerClient):
    """A client of hosts a and b. ``before_write`` runs once, before the next write."""

    is_operator = True

    def __init__(self, version=6):
        super().__init__(["127.0.0.1:1"], identity="none")
        self.driver, self.version, self.before_write = Driver(), version, None
        self.driver.raw(0, 0, 0, {"op": "raise_version", "version": version})
        for peer in "ab":
            AgentClient(self).report_agent(peer, host=peer, run=1)

    def call(self, operation, *, level=None, deadline_s=None):
        if isinstance(operation, Status):
            if not self.is_operator:
                raise errors.Forbidden("status: needs role operator")
            body = {"cluster_version": self.version}
        elif type(operation) in READS:
            body = self.driver.query(operation)
            if type(operation) in EXTENDED:
                body = with_extras(operation, body, self.driver.machine)
        elif early := too_early(operation.op, self.version):
            raise early
        else:
            interlude, self.before_write = self.before_write, None
            if interlude:
                interlude()
            reply = self.driver.run(operation.to_wire())
            if "error" in reply:
                raise errors.from_wire(reply)
            body = reply["ok"]
        return SimpleNamespace(body=body, endpoint="here", index=0, position=0)

    def release(self, letter, tag="stable"):
        version = self.driver.ok(publish("m", letter, replace=True))["file"]["version"]
        self.tag("m", tag, version)

    def switch(self, peer, name, failure=""):
        file = self.lookup(name)
        about = peer, 1, name, file.version, file.content
        assert AgentClient(self).report_turn(*about, TurnStep.ASK).granted
        if failure:
            AgentClient(self).report_turn(*about, TurnStep.FAILED, failure)
            return
        AgentClient(self).report_turn(*about, TurnStep.DONE, runs=file.version)
        self.driver.ok(Join(peer, "127.0.0.1:1", file.content, complete=True).to_wire())
        revision = AgentClient(self).held_copies(peer).revision
        AgentClient(self).report_copies(
            peer, revision, [file.content], [], 10**9, ready_mark(name, file)
        )

    def roll_out(self, letter, name="m@stable"):
        self.release(letter)
        self.place(name, at_once=1)
        for peer in "ab":
            self.switch(peer, name)


@pytest.fixture
def start(monkeypatch):
    """Makes a fleet, to which all commands then talk."""
    fleets = []

    def start(version=6):
        fleets.append(Fleet(version))
        for module in names, placements, rollout, tags:
            monkeypatch.setattr(module, "TrackerClient", lambda **_: nullcontext(fleets[-1]))
        return fleets[-1]

    yield start
    for one in fleets:
        one.close()


def run(*arguments, typed=None):
    return CliRunner().invoke(group.main, [*arguments, "--trackers", "127.0.0.1:1"], input=typed)
