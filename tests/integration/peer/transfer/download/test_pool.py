"""Downloads that share the connections of one peer. The tests count connections, not seconds."""

import gc
import os
import socket
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from copy import replace

import pytest
from asker import Asker
from certified_client import CertifiedPeers
from peer_world import PIECE, QUICK, Gate, no_source, no_stall_before, world_in
from waiting import LIMIT_S, wait_until

from peer.files.open_files import OpenFiles
from peer.files.source.scan import scan
from peer.files.source.shared_files import SharedFiles
from peer.transfer.download import downloader
from peer.transfer.download import pool as pool_module
from peer.transfer.download.pool import PeerPool
from peer.transfer.protocol import messages
from peer.transfer.swarm import budget, lending
from peer.transfer.upload import seeder as seeder_module
from peer.transfer.upload.access import SHOWN_MAX
from peer.transfer.upload.seeder import Seeder
from peer.transfer.upload.send_queue import SendQueue
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import Busy
from tracker_raft.identity.credentials import Credentials
from tracker_raft.support.net.admission import Admission


@pytest.fixture(autouse=True)
def world(tmp_path, monkeypatch):
    for name in ("CONNECT_S", "ANSWER_S"):
        monkeypatch.setattr(budget, name, LIMIT_S)
    with world_in(tmp_path) as world:
        yield world


@pytest.fixture
def pool(world):
    with closing(PeerPool(QUICK)) as pool:
        yield pool


@pytest.fixture
def accepted(monkeypatch):
    """The seeder of each accepted connection."""
    found, admit = [], Seeder._admit

    def counted(seeder, *arguments):
        found.append(seeder.peer)
        admit(seeder, *arguments)

    monkeypatch.setattr(Seeder, "_admit", counted)
    return found


@pytest.fixture
def pair(tmp_path):
    """Two peers with different keys. The first one shares the name ``f``."""
    cluster = CertifiedPeers(tmp_path / "cluster")
    (tmp_path / "f").write_bytes(os.urandom(1000))
    with cluster.peer(cluster.user("ann")) as ann, cluster.peer(cluster.user("bob")) as bob:
        ann.share(tmp_path / "f", "f")
        yield ann, bob


def test_a_small_version_needs_one_connection_and_the_next_needs_none(world, pool, accepted):
    source = world.random_file(1)
    (content,) = {world.seed(source, f"seeder-{number}") for number in range(8)}
    for number in range(5):
        fetched = world.fetch(content, f"copy-{number}", pool=pool)
        assert fetched.path.read_bytes() == source.read_bytes()
    assert len(accepted) == 1


@pytest.mark.full
def test_one_connection_carries_more_tickets_than_one_download_may_show(pair, accepted, tmp_path):
    for number in range(2 * SHOWN_MAX):
        assert pair[1].fetch("f", tmp_path / f"copy-{number}").bytes == 1000
    assert len(accepted) == 1


def test_an_old_connection_needs_a_valid_ticket_again(pair, accepted, tmp_path, monkeypatch):
    bob = pair[1]
    bob.fetch("f", tmp_path / "first")
    monkeypatch.setattr(SwarmClient(bob.client).tickets, "of", lambda content: b"forged")
    with no_source("not_found"):
        bob.fetch("f", tmp_path / "second", stall_timeout_s=0.01)
    assert len(accepted) == 1


@pytest.mark.parametrize("side", ["ann", "bob"])
def test_new_authorities_end_an_idle_connection(pair, accepted, tmp_path, monkeypatch, side):
    pair[1].fetch("f", tmp_path / "first")
    monkeypatch.setattr(Credentials, "is_current", lambda own, _: own.principal.name != side)
    pair[1].fetch("f", tmp_path / "second")
    assert len(accepted) == 2


def test_a_connection_that_was_closed_while_idle_counts_against_nobody(world, pool):
    content = world.seed(world.random_file(1))
    world.fetch(content, "first", pool=pool)
    world.seeders["seeder"].disconnect()
    (download := world.download(content, "second", pool=pool)).run()
    assert [one["trouble"] for one in download.snapshot()["peers"]] == [""]


def test_a_connection_that_a_firewall_has_forgotten_gets_a_spare(world, monkeypatch):
    content = world.seed(world.random_file(1))
    with closing(PeerPool(replace(QUICK, progress_timeout_s=3600))) as pool:
        world.fetch(content, "first", pool=pool)
        (forgotten,) = pool._lender._idle
        monkeypatch.setattr(forgotten, "send", lambda *_: None)
        monkeypatch.setattr(budget, "ANSWER_S", 0.01)
        monkeypatch.setattr(budget.Budget, "grace_s", lambda *_: 0.0)
        (download := world.download(content, "second", pool=pool)).run()
        assert [one["trouble"] for one in download.snapshot()["peers"]] == [""]
        assert forgotten not in pool._lender._idle


def test_idle_connections_are_closed_in_time(world, pool, monkeypatch):
    for module in (lending, pool_module):
        monkeypatch.setattr(module, "IDLE_S", 0.01)
    world.fetch(world.seed(world.random_file(1)), pool=pool)
    wait_until(lambda: not world.seeders["seeder"]._sessions, "it is closed")


def test_announcements_for_the_previous_download_are_skipped(world, pool, accepted):
    content = world.seed(world.random_file(1))
    world.fetch(content, "first", pool=pool)
    (session,) = world.seeders["seeder"]._sessions
    session._send_all(messages.encode_new_pieces(bytes(32), [messages.Run(5, 1)]))
    assert world.fetch(content, "second", pool=pool).banned == ()
    assert len(accepted) == 1


def test_a_large_transfer_does_not_hold_up_a_small_one(world, pool):
    large = world.seed(world.random_file(64, "large"), limits=replace(QUICK, upload_slots_max=2))
    seeder = world.seeders["seeder"]
    gate = Gate(runs=2, holds=lambda upload: not upload.is_brief).hold(seeder)
    with closing(OpenFiles(2)) as files, ThreadPoolExecutor() as threads:
        small = SharedFiles(scan(world.random_file(1, "small"), piece_bytes=PIECE), files)
        seeder.add(small, None)
        world.announce("seeder", seeder.address, small.id)
        running = threads.submit(world.fetch, large, "large-copy", pool=pool)
        gate.wait_reached()
        assert world.fetch(small.id, "small-copy", pool=pool).bytes == PIECE
        gate.open()
        assert running.result().bytes == 64 * PIECE


@pytest.mark.full
def test_forty_downloads_at_once_share_a_few_connections(world, accepted, monkeypatch):
    monkeypatch.setattr(lending, "PEER_CONNECTIONS_MAX", 3)
    content = world.seed(world.random_file(1))
    with closing(PeerPool(QUICK)) as pool, ThreadPoolExecutor(40) as threads:
        fetched = threads.map(lambda n: world.fetch(content, f"copy-{n}", pool=pool), range(40))
        assert [one.bytes for one in fetched] == [PIECE] * 40
    assert len(accepted) <= 3


def test_an_idle_connection_gives_its_place_to_a_newcomer(world, pool):
    content = world.seed(world.random_file(1), limits=replace(QUICK, serve_connections_max=1))
    world.fetch(content, pool=pool)
    seeder = world.seeders["seeder"]
    wait_until(lambda: seeder.connections == 0, "the release has arrived")
    with Asker(seeder.address) as newcomer:
        assert newcomer.ask(messages.Have(content))["complete"]


def test_a_connection_that_loses_its_place_finishes_its_answer(world):
    content = world.seed(world.random_file(1))
    seeder = world.seeders["seeder"]
    gate = Gate().hold(seeder)
    with Asker(seeder.address) as asker:
        asker.link.send(messages.encode_request(1, messages.GetPieces(content, 0, 1)))
        gate.wait_reached()
        next(iter(seeder._sessions)).dismiss(Busy("full"))
        gate.open()
        assert asker.payload(asker.reply(1)["bytes"]) == (world.directory / "source").read_bytes()
        with pytest.raises(messages.Answered, match="busy"):
            asker.reply(2)


def test_a_full_seeder_refuses_before_it_reads_a_byte(world, monkeypatch):
    monkeypatch.setattr(seeder_module, "CONNECT_AGAIN_S", LIMIT_S)
    monkeypatch.setattr(seeder_module, "UNUSED_CLOSE_S", LIMIT_S)
    monkeypatch.setattr(Admission, "_rests", lambda *_: False)
    world.seed(world.random_file(1), limits=replace(QUICK, serve_connections_max=1))
    address = world.seeders["seeder"].address
    with Asker(address):
        with pytest.raises(messages.Answered, match="limit 1"):
            Asker(address)
        with socket.create_connection((address.host, address.port), LIMIT_S) as silent:
            assert b"busy" in silent.recv(1000)


def is_refused(download):
    return any("busy" in one["trouble"] for one in download.snapshot()["peers"])


def test_a_fetch_outwaits_a_seeder_that_refuses_handshakes(pair, accepted, tmp_path, monkeypatch):
    """Broken: the fetch gives the peer up after five refusals, or fails with NoSource."""
    monkeypatch.setattr(Admission, "is_rushed", lambda *_: len(accepted) <= 8)
    monkeypatch.setattr("peer.transfer.download.giving_up.BUSY_STALLS", 10**9)
    with no_stall_before(lambda download: 2 <= len(accepted) <= 8):
        assert pair[1].fetch("f", tmp_path / "copy", stall_timeout_s=0.01).bytes == 1000
    assert len(accepted) == 9


def test_a_peer_that_is_busy_for_ever_ends_the_fetch_with_busy(world, monkeypatch):
    monkeypatch.setattr(Admission, "is_rushed", lambda *_: True)
    content = world.seed(world.random_file(1))
    monkeypatch.setattr("peer.transfer.download.giving_up.BUSY_STALLS", 0.001)
    with pytest.raises(Busy, match="stay busy"):
        world.fetch(content, limits=replace(QUICK, stall_timeout_s=60))


def test_a_seeding_peer_keeps_no_finished_download(pair, tmp_path):
    downloads = weakref.WeakSet()
    pair[1].fetch("f", tmp_path / "copy", seed=True, on_start=downloads.add)
    wait_until(lambda: gc.collect() >= 0 and not downloads, "the download is freed")


def test_a_fetch_asks_again_after_a_full_uplink_has_refused_it(world, pool, accepted, monkeypatch):
    refusals, ask = [True], SendQueue.ask
    monkeypatch.setattr(SendQueue, "ask", lambda *it, **how: ask(*it, **how) and not refusals)
    monkeypatch.setattr(Seeder, "wait_turn", lambda *_: None)
    monkeypatch.setattr(SendQueue, "is_overfull", lambda *_: refusals.pop())
    assert world.fetch(world.seed(world.random_file(1)), pool=pool).bytes == PIECE
    assert (refusals, len(accepted)) == ([], 1)


@pytest.fixture
def opened(pair, tmp_path, monkeypatch):
    """A file that is open on demand, its download, and its bytes."""
    (ann, bob), downloads, run = pair, [], downloader.Download.run
    monkeypatch.setattr(downloader.Download, "run", lambda it: downloads.append(it) or run(it))
    (tmp_path / "large").write_bytes(data := os.urandom(8_000_000))
    ann.share(tmp_path / "large", "large")
    with bob.open("large", on_demand=True) as file:
        yield file, downloads[-1], data


def test_an_open_file_works_again_after_an_outage_of_its_source(opened):
    file, download, data = opened
    download.fail(downloader.NoSource("the source was away"))
    wait_until(lambda: download.error, "the download has ended")
    file.seek(7_000_000)
    with pytest.raises(downloader.NoSource):
        file.read(10)
    assert file.read(10) == data[7_000_000:][:10]


def test_an_idle_open_file_does_not_take_a_recalled_connection_back(opened):
    file, download, data = opened
    wait_until(lambda: download._peers.is_idle, "no piece is wanted")
    for connection in [*download._connections._threads]:
        connection._recall()
    wait_until(lambda: not download._connections._threads, "the connections are back")
    with download.changed:
        download._look_and_wait()
        assert not download._connections._threads
    assert file.read() == data
