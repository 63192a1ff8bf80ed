"""Connections end at any time, even after their download, and change its table of peers."""

from peer_world import world_in

from peer.transfer.download.peer_table import PeerTable


def test_a_download_walks_its_peers_only_under_its_lock(tmp_path, monkeypatch):
    walk, was_locked = PeerTable.__iter__, []

    def noted(table):
        was_locked.append(download.changed._is_owned())
        return walk(table)

    with world_in(tmp_path) as world:
        content = world.seed(world.random_file(3))
        download = world.download(content)
        monkeypatch.setattr(PeerTable, "__iter__", noted)
        assert download.run().peers == 1
    assert set(was_locked) == {True}
