"""Real agents whose servers come and go, and whose labels change."""

import pytest
from waiting import bytes_at, wait_until

import peer
from tracker_raft import TrackerClient
from tracker_raft.fleet.switch_settings import NO_SERVER_STATUS
from tracker_raft.testing import ChaosCluster

TAG = "m@stable"


@pytest.mark.full
def test_a_host_without_a_server_neither_halts_nor_proves_a_release(tmp_path):
    """A host has a server while a file has its name. That file holds what the server has loaded."""
    command = f"""
        cd {tmp_path}; echo "$P2P_SWITCH_VERSION:$P2P_SWITCH_RETURN" >> $P2P_HOST_NAME.ran
        test -e $P2P_HOST_NAME || exit {NO_SERVER_STATUS}
        until test -e gate; do sleep 0.05; done
        ! grep -q nan "$P2P_SWITCH_PATH" && cat "$P2P_SWITCH_PATH" > $P2P_HOST_NAME
    """
    labels = {name: tmp_path / f"{name}.labels" for name in ("a1", "a2")}
    for name in ("a1", *labels.values()):
        (tmp_path / name).touch()
    with ChaosCluster.up(1, agents=2) as cluster, TrackerClient(cluster.endpoints) as client:
        agents = cluster.agents
        for name in agents.names:
            agents.options[name] = "--on-switch", command, "--labels-file", labels[name]
            agents.kill(name)
        agents.start(*agents.names)

        def release(text):
            (weights := tmp_path / "weights").write_text(text)
            peer.push(weights, "m", tag="stable", trackers=cluster.endpoints, agent=False)

        def servers():
            return {one.host for one in client.rollout(TAG).hosts if one.server}

        def presences():
            return {one.presence for one in client.rollout(TAG).hosts}

        def linked():
            return bytes_at(agents.store("a2") / "paths" / TAG)

        release("one")
        client.place(TAG, on="gpu=h200", at_once=2)
        labels["a2"].write_text("gpu=h200\n")
        wait_until(lambda: linked() == b"one" and client.rollout(TAG).last_good == 1, "v1 is good")
        labels["a1"].write_text("gpu=h200\n")
        wait_until((tmp_path / "a1.ran").exists, "the first server begins to load v1")
        assert servers() == {"a1"}

        release("nan")
        wait_until(lambda: "to v2; no server" in agents.log_path("a2").read_text(), "a2 goes ahead")
        for name in ("a2", "gate"):  # a server arrives there
            (tmp_path / name).touch()
        wait_until(lambda: bytes_at(tmp_path / "a2") == linked() == b"one", "a2 goes back")
        found = client.rollout(TAG)
        assert (found.halted.host, found.last_good) == ("a1", 1)

        (tmp_path / "a1").unlink()
        release("three")
        wait_until(lambda: client.rollout(TAG).last_good == 3, "the fix is good")
        wait_until(lambda: servers() == {"a2"}, "a1 has no server")
        assert bytes_at(tmp_path / "a2") == b"three"
        assert (tmp_path / "a2.ran").read_text().split() == ["1:", "2:", "1:1", "3:"]

        (tmp_path / "a2").unlink()
        release("four")
        wait_until(lambda: presences() == {"absent"}, "neither host has found a server")
        assert (client.rollout(TAG).last_good, linked()) == (3, b"four")
        (tmp_path / "a2").touch()
        assert client.retry_rollout(TAG) == 2
        wait_until(lambda: client.rollout(TAG).last_good == 4, "the new server has proved v4")
        assert bytes_at(tmp_path / "a2") == b"four"
