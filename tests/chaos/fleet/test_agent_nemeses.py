"""Faults of real agents: each does its damage, and pushed copies come back."""

from __future__ import annotations

import json
import random
import subprocess
import sys

import psutil
import pytest

import peer
from tracker_raft import BadRequest, TrackerClient
from tracker_raft.fleet.testing.agents import STORE_BYTES
from tracker_raft.testing import AGENT_NEMESES, fill_store, kill_agent, rot_store, wipe_store

pytestmark = [pytest.mark.full, pytest.mark.cold]


@pytest.mark.seconds(240)
@pytest.mark.tracker_cluster(nodes=1, agents=2)
def test_copies_come_back_after_each_fault(tracker_cluster, tmp_path):
    cluster, agents = tracker_cluster, tracker_cluster.agents
    data = random.Random(1).randbytes(1_000_000)
    (tmp_path / "m").write_bytes(data)
    content = peer.push(tmp_path / "m", trackers=cluster.endpoints, agent=False).record.content

    def stored(name):
        return [file.read_bytes() for file in agents.store(name).glob("files/*/*")]

    with kill_agent(cluster, "a1"):
        assert not agents.is_running("a1")
    agent = psutil.Process(agents._processes["a1"].pid)
    agent.suspend()  # else it may repair the file before this test has read it
    with rot_store(cluster, "a1"):
        rotten = stored("a1")
        agent.resume()
    assert data not in rotten
    assert stored("a1") == [data]
    with fill_store(cluster, "a1"), TrackerClient(cluster.endpoints) as client:
        assert sum(map(len, stored("a1"))) > STORE_BYTES * 0.9
        assert any(client.rollout(one.name).obstacle for one in client.placements())
    with wipe_store(cluster, "a2"):
        assert list(agents.store("a2").parent.glob("wiped-*")) == []
    assert agents.holders(content) == ("a1", "a2")
    assert data in stored("a1") and data in stored("a2")
    with pytest.raises(BadRequest, match="no agent 'a9'"), kill_agent(cluster, "a9"):
        pass


@pytest.mark.seconds(240)
@pytest.mark.tracker_cluster(nodes=1, agents=3)
@pytest.mark.parametrize("fault", ["freeze-agent", "slow-agent", "crash-loop-agent"])
def test_a_push_goes_past_a_sick_agent(tracker_cluster, tmp_path, fault):
    def holders(size):
        (tmp_path / "m").write_bytes(random.Random(size).randbytes(size))
        pushed = peer.push(tmp_path / "m", trackers=tracker_cluster.endpoints, agent=False)
        return {one.host for one in pushed.holders}

    sick = min(holders(1))
    with (
        AGENT_NEMESES[fault](tracker_cluster, sick),
        TrackerClient(tracker_cluster.endpoints) as client,
    ):
        assert len(holders(2_000_000)) == 2
        if fault == "freeze-agent":
            (agent,) = (one for one in client.agents() if one.host == sick)
            assert (agent.state, agent.late_s > 0) == ("live", True), "no lease had to end"


@pytest.mark.seconds(240)
def test_the_command_checks_the_promises_of_releases(tmp_path):
    words = "chaos", "--minutes", "0.05", "--seed", "1", "--nemesis", "kill-agent", "--json"
    command = [sys.executable, "-m", "peer", *words]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=550)
    assert done.returncode == 0, done.stdout + done.stderr
    findings = json.loads(done.stdout)["findings"]
    kept = {one["promise"][:15] for one in findings if one["kept"]}
    assert kept >= {"What was pushed", "After 'rollout ", "What a host has"}
