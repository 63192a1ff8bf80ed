"""A store with room for two versions takes the next release, and the fix of a halted one."""

import os

import pytest
from advice import typed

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


@pytest.mark.full
@pytest.mark.parametrize("how", ["push", "share"])
def test_the_way_back_gives_way_to_the_next_release(own_machine, tmp_path, how):
    with ChaosCluster.up(1, agents=1) as cluster, cluster.as_default(), TrackerClient() as client:
        (name,) = cluster.agents.names
        cluster.agents.kill(name)
        cluster.agents.options[name] = "--limit", "2500k", "--on-switch", "true"
        cluster.agents.start(name)
        client.place("m@stable", at_once=1, ahead=True)
        for version in range(1, 6):
            (file := tmp_path / f"v{version}").write_bytes(os.urandom(1_000_000))
            if how == "push":
                peer.push(file, "m", tag="stable", keep=1, wait=True, agent=False)
            else:
                with peer.share(file, "m", replace=True):
                    client.tag(f"m@v{version}", "stable")
                    client.wait_for_rollout("m@stable")
        if how == "push":
            with pytest.raises(peer.NotPushed, match="no room"):
                peer.push(tmp_path / "v1", "other", agent=False)
        typed("rollout", "m@stable", "--undo", "--timeout", "60s")
        assert client.lookup("m@stable").version == 4
