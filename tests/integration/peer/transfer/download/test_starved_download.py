"""A download on a host that is short of CPU time."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from peer_world import Gate, world_in
from waiting import LIMIT_S

from peer.transfer.download.connections import DownloadConnections
from peer.transfer.download.downloader import MANY_KNOWN, TICK_S
from peer.transfer.swarm.budget import Budget
from peer.transfer.swarm.scheduler import PieceScheduler
from tracker_raft.protocol.records import PeerRecord


@pytest.fixture
def passes(monkeypatch):
    """When a starved download has looked at its peers."""
    times = []
    connect = DownloadConnections.connect

    def noted(connections, now_s):
        times.append(now_s)
        connect(connections, now_s)

    monkeypatch.setattr(DownloadConnections, "connect", noted)
    monkeypatch.setattr(
        PieceScheduler, "lagged", lambda swarm, _: setattr(swarm, "is_short_of_cpu", True)
    )
    monkeypatch.setattr(Budget, "delay_s", lambda *_: TICK_S)
    return times


def test_a_starved_download_among_many_peers_handles_events_together(tmp_path, passes):
    with world_in(tmp_path) as world, ThreadPoolExecutor(1) as threads:
        source = world.random_file(3)
        content = world.seed(source)
        gate = Gate().hold(world.seeders["seeder"])
        download = world.download(content)
        for number in range(MANY_KNOWN):
            record = PeerRecord(f"p{number}", f"127.0.0.1:{number + 1}", False)
            download._connections.learn(record, True)
            download._peers[f"p{number}"].retry_at_s = float("inf")
        fetched = threads.submit(download.run)
        gate.wait_reached()
        while len(passes) < 6 and not fetched.done():
            with download.changed:
                download.wake()
            time.sleep(0.001)
        gate.open()
        assert fetched.result(LIMIT_S).path.read_bytes() == source.read_bytes()
    assert passes[5] - passes[0] >= 5 * TICK_S * 0.99
