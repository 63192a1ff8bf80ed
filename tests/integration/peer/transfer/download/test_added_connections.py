"""A download opens and closes the connections that its measurements ask for."""

from concurrent.futures import ThreadPoolExecutor
from copy import replace

import pytest
from peer_world import PIECE, QUICK, Gate, world_in
from waiting import LIMIT_S, wait_until

from peer.transfer.swarm import parallel_connections
from peer.transfer.swarm.known_peers import FRUITLESS_MAX
from peer.transfer.swarm.parallel_connections import ParallelConnections


@pytest.fixture
def world(tmp_path):
    with world_in(tmp_path) as world:
        yield world


@pytest.fixture
def wanted(monkeypatch):
    """Its one item replaces the measurements."""
    count = [8]
    monkeypatch.setattr(ParallelConnections, "update", lambda *_, **__: count[0])
    return count


@pytest.mark.full
def test_added_connections_get_requests_and_end_without_loss(world, wanted):
    content = world.seed(world.random_file(512), "seeder")
    gate = Gate(holds=lambda upload: upload.bytes_sent > 0).hold(world.seeders["seeder"])
    download = world.download(content, "copy")
    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(download.run)
        try:
            wait_until(lambda: gate.waiting == 8, "each connection was sent a run")
            wanted[0] = 2
            connections = download._connections._threads
            wait_until(lambda: sum(one._retired for one in list(connections)) == 6, "six retire")
        finally:
            gate.open()
        done.result(LIMIT_S)
    assert download.snapshot()["bytes_done"] == 512 * PIECE
    seeder = world.seeders["seeder"]
    wait_until(lambda: seeder.bytes_sent >= 512 * PIECE, "the bytes are counted")
    assert seeder.bytes_sent == 512 * PIECE


def test_a_peer_without_a_place_for_more_is_not_given_up(world, wanted, monkeypatch):
    refusals = []
    monkeypatch.setattr(ParallelConnections, "step_back", lambda _, now_s: refusals.append(now_s))
    monkeypatch.setattr(parallel_connections, "MEASURE_S", 0.0)
    wanted[0] = 2
    limits = replace(QUICK, serve_connections_max=2)
    content = world.seed(world.random_file(128), "seeder", limits=limits)
    gate = Gate().hold(world.seeders["seeder"])
    download = world.download(content, "copy")
    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(download.run)
        try:
            wait_until(lambda: gate.waiting == 2, "both places are in use")
            wanted[0] = 8
            wait_until(lambda: len(refusals) > FRUITLESS_MAX, "more connections were refused")
            wanted[0] = 2
        finally:
            gate.open()
        done.result(LIMIT_S)
    assert download.snapshot()["bytes_done"] == 128 * PIECE
    assert not download.swarm.given_up
