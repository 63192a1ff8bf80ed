"""A model of a server whose versions an agent switches."""

import pytest

from fleet.core_host import Host
from fleet.faulty_disk import PowerCut
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.turns import ReportTurn, SwitchState
from tracker_raft.versions import NEWEST


class Server(Host):
    """A host whose command can fail, and during which a test can act."""

    def __init__(self, top, version=NEWEST):
        self.command, self.ran, self.broken, self.during = "reload", [], {}, []
        super().__init__(top, version, commands=self)

    def command_for(self, name):
        return self.command

    def run(self, switch, cancel):
        assert switch.path == (self.paths.directory / switch.name).resolve()
        self.ran.append(switch)
        if self.during:
            self.during.pop(0)()
        return self.broken.get(switch.version)

    @property
    def loaded(self):
        return [one.version for one in self.ran]

    def release(self, file, **placement):
        content = self.place("m", file, **placement)
        self.wait(2)
        return content

    def row(self):
        (row,) = self.trackers.rollout("m").hosts
        return row.state.value, row.switch

    def protected(self):
        return {one.content for one in self.store.contents() if one.placed}

    def cut_power_in_the_command(self, file, **placement):
        def cut():
            raise PowerCut

        self.during.append(cut)
        content = self.place("m", file, **placement)
        with pytest.raises(PowerCut):
            self.wait(2)
        self.disk.power_cut()
        self.start()
        return content

    def other_host(self, step, version, content):
        AgentClient(self.trackers).report_agent(
            "q", host="q", labels={}, store_bytes=0, lease_s=600, run=1
        )
        return AgentClient(self.trackers).report_turn("q", 1, "m", version, content, step)

    def turns_sent(self):
        return [one.step for one in self.trackers.operations if isinstance(one, ReportTurn)]


HAS, FAILED = ("has", None), ("failed", SwitchState.FAILED)
