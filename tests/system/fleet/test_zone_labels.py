"""Real agents take their zone from their labels, as ``p2p-cluster peers`` shows."""

import os
from contextlib import ExitStack
from pathlib import Path

import pytest
from fleet.agent_world import socket_directory
from waiting import wait_until

import peer
from tracker_raft import TrackerClient
from tracker_raft.cluster.command_process import CommandProcess
from tracker_raft.fleet.testing.agents import START_S
from tracker_raft.testing import ChaosCluster


@pytest.mark.full
def test_labels_give_a_zone_to_the_agents_without_one(tmp_path: Path) -> None:
    (labels := tmp_path / "labels").touch()
    (settings := tmp_path / "p2p.toml").write_text('zone = "by-settings"')
    (weights := tmp_path / "weights").write_text("one")
    hosts = {
        "label": (("--label", "zone=by-label"), {}),
        "file": (("--labels-file", labels), {}),
        "flag": (("--label", "zone=x", "--zone", "by-flag"), {}),
        "variable": (("--label", "zone=x"), {"P2P_ZONE": "by-variable"}),
        "settings": (("--label", "zone=x"), {"P2P_CONFIG": str(settings)}),
    }
    with ExitStack() as ends:
        cluster = ends.enter_context(ChaosCluster.up(1))
        client = ends.enter_context(TrackerClient(cluster.endpoints))
        sockets = ends.enter_context(socket_directory())
        names = {}
        for name, (words, more) in hosts.items():
            (home := tmp_path / f"{name}.home").mkdir()
            environment = {
                "P2P_TRACKERS": ",".join(cluster.endpoints),
                "P2P_AGENT": str(sockets / name),
                "P2P_HOST_NAME": name,
                "P2P_CONFIG": os.devnull,
                **more,
            }
            line = "agent", "--store", home / "store", *words
            agent = ends.enter_context(CommandProcess("agent", "peer", line, home, environment))
            names[agent.line(START_S).split()[-1]] = name
        content = peer.push(weights, "m", trackers=cluster.endpoints, agent=False).record.content
        client.place("m")

        def zones() -> dict[str, str]:
            found = client.peers(content).peers
            return {names[one.peer]: one.zone for one in found if one.peer in names}

        expected = {name: f"by-{name}" for name in hosts}
        wait_until(lambda: zones() == {**expected, "file": ""}, "all agents serve the version")
        labels.write_text("zone=by-file\n")
        wait_until(lambda: zones() == expected, "the agent follows its file")
