"""A copy at a loopback address counts only while the cluster has one machine."""

import pytest
from machine_driver import Driver, content, join, publish

from tracker_raft.config import Address
from tracker_raft.fleet.protocol.agents import AgentReport, FetchState, ReportAgent
from tracker_raft.fleet.protocol.copies import (
    KeepVersion,
    ReadHeldCopies,
    RegisterAgent,
    ReportCopies,
)
from tracker_raft.fleet.server.reach import CUT_OFF, Reach
from tracker_raft.protocol.swarm import Join, Leave, Peers
from tracker_raft.server.loopback_peers import reachable

TRACKER, OTHER, LOOPBACK = "10.0.0.1", "10.0.0.2", "127.0.1.1:7100"
ONE = content("one")


class Cluster(Driver):
    """The agent ``a`` is on loopback, and is chosen to keep ``m@v1``."""

    def __init__(self):
        super().__init__()
        self.raw(0, 0, 0, {"op": "raise_version", "version": 5})
        self.reach = Reach(lambda: self.machine, Address("0.0.0.0", 1), TRACKER.__eq__)
        self.ok(publish("m", "one", size=100))
        self.ok(RegisterAgent("a", "a").to_wire())
        self.ok(KeepVersion("m@v1", copies=1).to_wire())

    def pusher_at(self, host):
        self.ok(join("pusher", "one", address=f"{host}:1", complete=True))

    def stores(self, is_near, address=LOOPBACK):
        self.ok(self.reach.join(Join("a", address, ONE, complete=True), is_near).to_wire())
        revision = self.query(ReadHeldCopies("a"))["revision"]
        self.ok(ReportCopies("a", revision, (ONE,), (), 1000).to_wire())

    @property
    def counts(self):
        return self.machine.placements.copies.demands.counts("a", ONE)


@pytest.mark.parametrize("address", [LOOPBACK, "[::ffff:127.0.0.1]:1", "[::1]:1", "localhost:1"])
@pytest.mark.parametrize(
    ("is_near", "pusher", "counts"),
    [
        pytest.param(True, "127.0.0.1", True, id="all on loopback"),
        pytest.param(False, "127.0.0.1", True, id="the published port of a container"),
        pytest.param(True, TRACKER, True, id="one machine with two addresses"),
        pytest.param(True, OTHER, False, id="beside the tracker, or behind a tunnel"),
        pytest.param(False, TRACKER, False, id="on another machine"),
    ],
)
def test_when_a_copy_on_loopback_counts(address, is_near, pusher, counts):
    cluster = Cluster()
    cluster.pusher_at(pusher)
    cluster.stores(is_near, address)
    assert cluster.counts is counts
    own = AgentReport(content("other"), FetchState.FETCHING)
    logged = cluster.reach.report(ReportAgent("a", "a", reports=(own,)), is_near).reports
    failure = AgentReport(ONE, FetchState.FAILED, message=CUT_OFF)
    assert logged == ((own,) if counts else (failure, own))


def test_the_failure_of_a_cut_off_agent_has_a_code_beside_those_of_the_agent():
    cluster = Cluster()
    cluster.pusher_at("10.0.0.9")
    cluster.stores(False)
    own = AgentReport(content("other"), FetchState.FAILED)
    said = ReportAgent("a", "a", reports=(own,), codes=((own.content, "no_room"),))
    assert cluster.reach.report(said, False).codes == (*said.codes, (ONE, "unreachable"))


def test_an_agent_joins_again_when_the_verdict_changes():
    cluster = Cluster()
    reach = cluster.reach
    cluster.stores(True)
    assert cluster.counts
    assert not reach.must_lapse("a", True)
    cluster.pusher_at(OTHER)
    assert reach.must_lapse("a", True)
    cluster.ok(Leave("a").to_wire())
    cluster.stores(True)
    assert not (cluster.counts or reach.must_lapse("a", True) or reach.must_join_again("a", True))
    cluster.pusher_at(TRACKER)
    assert reach.must_join_again("a", True)
    cluster.stores(True)
    assert cluster.counts
    assert not reach.must_join_again("a", True)


def test_only_callers_on_this_machine_get_loopback_addresses_in_a_network():
    cluster = Cluster()
    cluster.stores(True)

    def given(is_near):
        found = reachable(cluster.query(Peers(ONE)), cluster.machine, is_near)
        return [one["peer"] for one in found["peers"]], found["total"]

    assert given(False) == (["a"], 1)
    cluster.pusher_at(OTHER)
    assert (given(False), given(True)) == ((["pusher"], 1), (["a", "pusher"], 2))
    cluster.ok(Leave("pusher").to_wire())
    assert given(False) == (["a"], 1)
