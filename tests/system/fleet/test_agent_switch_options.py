"""A real agent runs the commands of its options and of its settings file."""

import pytest
from waiting import wait_until

import peer
from tracker_raft import TrackerClient
from tracker_raft.testing import ChaosCluster


@pytest.mark.full
def test_each_name_gets_its_command_and_its_time_limit(tmp_path):
    (settings := tmp_path / "p2p.toml").write_text(
        '[switch.slow]\ncommand = "sleep 600"\ntimeout = "50ms"\n[switch.data]\ncommand = false\n'
    )
    settings.chmod(0o600)
    (weights := tmp_path / "weights").write_text("one")
    loaded = tmp_path / "loaded"
    command = f'echo "$P2P_SWITCH_NAME $P2P_SWITCH_VERSION $(cat "$P2P_SWITCH_PATH")" >> {loaded}'
    with ChaosCluster.up(1, agents=1) as cluster, TrackerClient(cluster.endpoints) as client:
        cluster.agents.options["a1"] = "--on-switch", command, "--config", settings
        cluster.agents.kill("a1")
        cluster.agents.start("a1")
        for name in ("model", "data", "slow"):
            peer.push(weights, name, copies=1, trackers=cluster.endpoints, agent=False)
            client.place(name)

        def results():
            hosts = (client.rollout(name).hosts[0] for name in ("model", "data", "slow"))
            return [(one.state, "time limit of 0.05 s" in one.message) for one in hosts]

        wanted = [("has", False), ("has", False), ("failed", True)]
        wait_until(lambda: results() == wanted, "the end of the three rollouts")
    assert loaded.read_text() == "model 1 one\n"
