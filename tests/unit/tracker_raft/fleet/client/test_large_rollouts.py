"""Waits and agents receive what has changed, however large the fleet is."""

from types import SimpleNamespace

import msgpack
import pytest
from fleet.played_fleet import Fleet
from machine_driver import publish

from tracker_raft import RolloutFailed
from tracker_raft.fleet.client import rollout_pages, waiting
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.client.calls import placements
from tracker_raft.fleet.protocol.assignment_changes import without_known
from tracker_raft.fleet.protocol.placements import ReadRollout
from tracker_raft.versions import NEWEST


class Crowd(Fleet):
    """Counts the rows of hosts that the client receives."""

    rows = reads = 0
    is_old = False

    def call(self, operation, **options):
        is_rollout = isinstance(operation, ReadRollout)
        if is_rollout and self.is_old:
            operation = ReadRollout(operation.name, operation.after, operation.limit)
        reply = super().call(operation, **options)
        if is_rollout:
            self.rows, self.reads = self.rows + len(reply.body["hosts"]), self.reads + 1
            if self.is_old:
                del reply.body["page"]
        return reply

    def add(self, *peers):
        for peer in peers:
            AgentClient(self).report_agent(peer, host=peer, run=1)


@pytest.fixture(params=["new trackers", "old trackers"])
def crowd(request, monkeypatch):
    for module in placements, rollout_pages:
        monkeypatch.setattr(module, "PAGE", 5)
    monkeypatch.setattr(waiting, "FEW_HOSTS", 5)
    with Crowd(NEWEST) as client:
        client.is_old = request.param == "old trackers"
        client.peers_ = ["a", "b", *(f"h{n:02}" for n in range(28))]
        client.add(*client.peers_[2:])
        client.release("x")
        client.place("m@stable")
        client.shown = []
        client.polls = waiting.rollout_polls(client, "m@stable", progress=client.shown.append)
        next(client.polls)
        yield client


def result(client, polls):
    for _ in range(polls):
        try:
            next(client.polls)
        except StopIteration as end:
            return end.value
    return None


def test_a_wait_reads_one_page_a_time_and_no_unchanged_host(crowd):
    assert result(crowd, 6) is None
    crowd.rows = crowd.reads = 0
    assert result(crowd, 20) is None
    assert (crowd.reads, crowd.rows) == (20, 100 if crowd.is_old else 0)
    assert {len(one.hosts) for one in crowd.shown} == {30}


def test_a_wait_shows_progress_and_ends_with_all_hosts(crowd):
    for peer in crowd.peers_[:-1]:
        crowd.switch(peer, "m@stable")
    assert result(crowd, 6) is None
    assert crowd.shown[-1].hosts == crowd.rollout("m@stable").hosts
    crowd.switch(crowd.peers_[-1], "m@stable")
    assert result(crowd, 1) == crowd.rollout("m@stable")


def test_new_hosts_are_shown_and_awaited(crowd):
    crowd.add(*(f"c{n}" for n in range(9)), *(f"z{n}" for n in range(9)))
    for peer in crowd.peers_:
        crowd.switch(peer, "m@stable")
    assert result(crowd, 24) is None
    assert crowd.shown[-1].hosts == crowd.rollout("m@stable").hosts


def test_a_stale_page_ends_no_wait(crowd):
    for peer in crowd.peers_[:-1]:
        crowd.switch(peer, "m@stable")
    assert result(crowd, 8) is None
    crowd.add("aa")
    crowd.switch(crowd.peers_[-1], "m@stable")
    assert result(crowd, 8) is None


def test_a_failure_and_a_newer_version_end_a_wait(crowd):
    crowd.switch("h20", "m@stable", "no GPU")
    with pytest.raises(RolloutFailed, match="no GPU"):
        result(crowd, 6)
    crowd.release("y")
    crowd.polls = waiting.rollout_polls(crowd, "m@stable")
    next(crowd.polls)
    crowd.release("z")
    with pytest.raises(RolloutFailed, match="superseded"):
        result(crowd, 1)


def test_an_agent_is_sent_only_the_assignments_that_have_changed(monkeypatch):
    sent = []
    with Fleet(NEWEST) as client:

        def wait(operation, *_, **__):
            whole = client.driver.machine.placements.assignments(operation.peer)
            sent.append(msgpack.unpackb(msgpack.packb(without_known(whole, operation.known))))
            return SimpleNamespace(body=sent[-1], endpoint="here")

        monkeypatch.setattr(client._requester, "wait", wait)
        for name in "mno":
            client.driver.ok(publish(name, name))
            client.place(name)
        (agent := AgentClient(client)).assignments("a")
        client.driver.ok(publish("o", "new", replace=True))
        client.unplace("m")
        found = agent.assignments("a")
        assert [type(row) for row in sent[-1]["assignments"]] == [int, dict]
        assert [(one.name, one.record.version) for one in found.assignments] == [("n", 1), ("o", 2)]
        assert agent.assignments("a") == found
        assert sent[-1]["assignments"] == [0, 1]
