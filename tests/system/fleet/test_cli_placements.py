"""Placements from the command line, on a running cluster with an agent that a test plays."""

from __future__ import annotations

import json
import threading
from copy import replace
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from peer.cli import group
from tracker_raft import NotFound, TrackerClient
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.agents import AgentReport

pytestmark = pytest.mark.usefixtures("own_machine")
SIZES = {"size": 10, "manifest_bytes": 100, "piece_bytes": 1 << 19}


@pytest.mark.full
def test_a_release_reaches_the_hosts_and_a_deployment_waits_for_it(own_machine: Path) -> None:
    """Broken: somebody releases a version, and does not learn which hosts run it."""
    with (
        Cluster.up(1, data_dir=own_machine / "trackers") as cluster,
        TrackerClient(cluster.endpoints) as client,
    ):
        trackers = ["--trackers", ",".join(cluster.endpoints)]

        def run(*arguments: str) -> Result:
            return CliRunner().invoke(group.main, [*arguments, *trackers])

        assert client.identity is not None
        peer = f"agent{client.identity.principal.peer_suffix}"
        versions = [client.publish("m", content=bytes([n]) * 32, replace=True, **SIZES).file
                    for n in range(2)]  # fmt: skip
        client.tag("m", "stable", 1)

        with pytest.raises(NotFound):
            client.place("n")
        ahead = run("place", "m.bin/m@1.0", "--on", "zone=a")
        assert ahead.exit_code == 0
        assert ahead.stderr.splitlines()[0] == (
            "warning: no file is named 'm.bin/m'. Did you mean 'm@1.0'? Hosts fetch m.bin/m@1.0 "
            "once it is pushed. If it is mistyped, run: p2p-cluster unplace m.bin/m@1.0 --on "
            f"zone=a {' '.join(trackers)}"
        )
        assert "hosts wait for a push: m.bin/m@1.0" in run("placements").stderr
        assert "once it is pushed" in run("rollout", "m.bin/m@1.0").stdout
        assert run("unplace", "m.bin/m@1.0", "--on", "zone=a").exit_code == 0
        assert "Version 2 is m@v2" in run("place", "m@2").stderr
        assert run("place", "m", "--on", "gpu").exit_code == 2
        early = run("place", "m@stable", "--on", "zone=a", "--on", "gpu=h200")
        assert early.stdout == (
            "m@stable is placed, but no host with gpu=h200,zone=a has an agent now; "
            "agents that start later fetch it\n"
        )
        same = " ".join(trackers)
        assert f"'p2p-cluster agent {same}' starts one on this host" in run("agents").stderr
        assert "m@stable is: run 'p2p-cluster rollout m@stable" in run("rollout", "m@v1").stderr
        hopeless = run("rollout", "m@stable", "--wait")
        assert "p2p-cluster unplace m@stable --on gpu=h200,zone=a" in early.stderr
        assert (hopeless.exit_code, hopeless.stderr) == (
            1,
            f"error: m@stable: no agent matches. 'p2p-cluster agents {same}' lists the hosts with "
            f"their labels, and 'p2p-cluster placements {same}' the labels that are wanted\n",
        )
        hopeless = run("rollout", "m@stable", "--wait", "--json")
        assert (hopeless.exit_code, json.loads(hopeless.stderr)["error"]) == (1, "rollout_failed")
        assert not json.loads(hopeless.stdout)["complete"]

        with pytest.raises(NotFound, match="report it again"):
            AgentClient(client).assignments(peer)
        labels = {"zone": "a", "gpu": "h200"}
        assert AgentClient(client).report_agent(peer, host="worker-1", labels=labels) == 60.0
        assert (
            AgentClient(client).report_agent(peer, host="worker-1", labels=labels) == 60.0
        )  # a heartbeat
        first = AgentClient(client).assignments(peer)
        assert [(one.name, one.record) for one in first.assignments] == [
            ("m@stable", replace(client.lookup("m@stable"), tags=()))
        ]
        (agent,) = client.agents()
        assert (agent.host, agent.labels, agent.state) == ("worker-1", labels, "live")
        assert "worker-1  gpu=h200,zone=a" in run("agents").stdout

        woken = []
        waiting = threading.Thread(target=lambda: woken.append(AgentClient(client).assignments(
            peer, seen=first.revision, wait_s=60)))  # fmt: skip
        waiting.start()
        client.tag("m", "stable", 2)
        waiting.join(60)
        ((second,),) = (found.assignments for found in woken)
        assert second.record is not None
        assert second.record.content == versions[1].content
        content = versions[1].content
        reports = [AgentReport(content, percent=45, rate_bytes_s=12_000_000)]
        AgentClient(client).report_agent(peer, host="worker-1", labels=labels, reports=reports)
        shown = run("rollout", "m@stable").stdout.splitlines()
        assert shown[0] == "m@stable v2, 10 bytes: 0 of 1 hosts have it, 1 fetching"
        assert shown[2].split() == ["worker-1", "fetching", "45", "%", "12.0", "MB/s", "-"]
        SwarmClient(client).join(peer, "127.0.0.1:1", content, complete=True)
        assert run("rollout", "m@stable", "--wait").exit_code == 0
        assert json.loads(run("rollout", "m@stable", "--json").stdout)["complete"]

        paced = "place", "m", "--at-once", "1"
        done = run(*paced, "--json")
        assert (json.loads(done.stdout)["at_once"], done.stderr) == (1, "")
        assert "nothing to retry" in run("rollout", "m", "--retry").stderr
        run("unplace", "m")

        run("preheat", "m", "--copies", "2", "--for", "2h")
        rows = [line.split() for line in run("placements").stdout.splitlines()]
        assert rows[1:] == [
            ["m", "all", "hosts", "2", "1", "1h", "preheat"],
            ["m@stable", "gpu=h200,zone=a", "all", "1", "-", "placement"],
        ]
        assert run("unplace", "m@stable").stdout == "m@stable is not placed any more\n"
        assert [one.name for one in AgentClient(client).assignments(peer).assignments] == ["m"]
        run("unplace", "m")
        run("preheat", "m@v1", "--for", "2h")
        said = run("rollout", "m@stable", "--undo").stderr
        assert "is not placed" in said and "--undo" not in said
