"""The ports that tests give to their servers."""

from ports import free_port

from tracker_raft.identity import own_clusters


def test_the_port_of_a_stopped_cluster_is_skipped(monkeypatch):
    asked = []
    monkeypatch.setattr(
        own_clusters, "is_remembered", lambda address: asked.append(address.port) or len(asked) < 3
    )
    assert free_port() == asked[2] not in asked[:2]
