"""A store with room for two versions refuses a third, until the advised one is given up."""

import os

import pytest
from advice import follow, typed

import peer
from tracker_raft import TrackerClient
from tracker_raft.testing import ChaosCluster


@pytest.mark.full
def test_the_fix_arrives_once_the_halted_version_is_given_up(own_machine, tmp_path):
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
        with pytest.raises(peer.NotPushed, match="rm m@v2") as refused:
            release("fix")
        assert client.copies("m@v2").holders
        follow(str(refused.value), "rm")
        assert release("fix again") == client.lookup("m@stable").version > 2


@pytest.mark.full
@pytest.mark.parametrize("how", ["push", "share"])
def test_the_way_back_gives_way_only_to_a_published_release(own_machine, tmp_path, how):
    with ChaosCluster.up(1, agents=1) as cluster, cluster.as_default(), TrackerClient() as client:
        (name,) = cluster.agents.names
        cluster.agents.kill(name)
        cluster.agents.options[name] = "--limit", "2500k", "--on-switch", "true"
        cluster.agents.start(name)
        client.place("m@stable", at_once=1, ahead=True)
        for version in range(1, 6):
            (file := tmp_path / f"v{version}").write_bytes(os.urandom(1_000_000))
            if how == "push" and version > 2:
                with pytest.raises(peer.NotPushed, match=f"rm m@v{version - 2}") as refused:
                    peer.push(file, "m", tag="stable", keep=1, wait=True, agent=False)
                follow(str(refused.value), "rm")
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
