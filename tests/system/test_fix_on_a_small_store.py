"""A store with room for two versions takes the fix of a halted release."""

import os

import pytest

import peer
from tracker_raft import TrackerClient
from tracker_raft.testing import ChaosCluster


@pytest.mark.full
def test_the_halted_version_gives_way_to_its_fix(own_machine, tmp_path):
    def release(label):
        (top := tmp_path / label).mkdir()
        (top / "w").write_bytes(os.urandom(1_000_000))
        (top / "label").write_text(label)
        return peer.push(top, "m", tag="stable", wait=True, agent=False).version

    with ChaosCluster.up(1, agents=2) as cluster, cluster.as_default(), TrackerClient() as client:
        for name in cluster.agents.names:
            cluster.agents.kill(name)
            options = "--limit", "2500k", "--on-switch", '! grep broken "$P2P_SWITCH_PATH/label"'
            cluster.agents.options[name] = options
            cluster.agents.start(name)
        client.place("m@stable", at_once=1, ahead=True)
        release("good")
        with pytest.raises(peer.NotRolledOut, match="halted"):
            release("broken")
        assert release("fix") == 3
