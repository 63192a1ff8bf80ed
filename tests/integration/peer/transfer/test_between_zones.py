"""Peers with zones, over real connections. Their waits for the zone never end, unless a test says
so."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from machine_client import MachineClient
from peer_limits import be_patient
from waiting import LIMIT_S, wait_until

from peer import Peer, PeerLimits
from peer.assembly.fetching_peer import parts_of
from peer.transfer.download import downloader
from peer.transfer.download.pipeline import DownloadConnection
from peer.transfer.swarm import budget

pytestmark = pytest.mark.full

SIZE = 6 * 2**19


class Fleet:
    """A publisher without a zone, from which nothing arrives until ``go`` is set."""

    def __init__(self, folder, ends, monkeypatch):
        self.folder, self.ends, self.trackers = folder, ends, MachineClient()
        self.go, self.downloads = threading.Event(), []
        self.threads = ends.enter_context(ThreadPoolExecutor(8))
        receive = DownloadConnection._receive_run

        def held(connection):
            assert connection.is_same_zone or self.go.wait(LIMIT_S)
            receive(connection)

        monkeypatch.setattr(DownloadConnection, "_receive_run", held)

    def peer(self, zone):
        limits = PeerLimits(stall_timeout_s=4 * LIMIT_S)
        peer = Peer(client=self.trackers, zone=zone, agent=False, limits=limits)
        return self.ends.enter_context(peer)

    def publish(self, **sizes):
        (source := self.folder / "source").mkdir()
        for name, size in sizes.items():
            (source / name).write_bytes(random.Random(name).randbytes(size))
        self.publisher = self.peer("")
        self.content = self.publisher.share(source, "m").content

    def begin(self, zone, **options):
        """Begin a fetch, and return once it has a connection."""
        started, to = [], self.folder / f"copy{len(self.downloads)}"
        options = {"seed": True, "on_start": started.append} | options
        job = self.threads.submit(self.peer(zone).fetch, "m", to, **options)
        wait_until(
            lambda: started and (started[0].store or started[0].swarm._peers), "it is connected"
        )
        self.downloads += started
        return job

    def finish(self, *jobs):
        """Return how many bytes each fetch has taken from outside its zone."""
        self.go.set()
        for job in jobs:
            files = [*job.result(LIMIT_S).path.iterdir()]
            assert files and all(
                one.read_bytes() == (self.folder / "source" / one.name).read_bytes()
                for one in files
            )
        # Without the manifest, which is far smaller than a piece.
        return [one.counts().other_bytes // 2**16 * 2**16 for one in self.downloads]


@pytest.fixture
def fleet(tmp_path, monkeypatch):
    be_patient(monkeypatch.setattr)
    monkeypatch.setattr(budget.Budget, "patience_s", lambda *_, **__: LIMIT_S)
    monkeypatch.setattr(budget.Budget, "handshakes_max", lambda *_: budget.HANDSHAKES_MAX)
    with ExitStack() as ends:
        fleet = Fleet(tmp_path, ends, monkeypatch)
        ends.callback(fleet.go.set)
        yield fleet


@pytest.mark.parametrize("size", [2**17, SIZE])
def test_the_first_host_of_each_zone_brings_the_version_in(fleet, size):
    fleet.publish(model=size)
    jobs = [fleet.begin(zone) for zone in "abab"]
    assert [min(one, size) for one in fleet.finish(*jobs)] == [size, size, 0, 0]
    assert fleet.finish(fleet.begin("a"))[-1] == 0, "a new host takes all from its neighbours"


def test_fetches_with_the_same_patterns_share_an_importer(fleet):
    fleet.publish(one=SIZE, two=SIZE // 2)
    patterns = ["one"], ["two"], ["one"]
    jobs = [fleet.begin("a", include=one, seed=False) for one in patterns]
    wait_until(
        lambda: [not one.swarm.crossing.rank for one in fleet.downloads] == [1, 1, 0], "ranks"
    )
    assert fleet.finish(*jobs)[1] >= SIZE // 2


def test_the_next_host_takes_over_from_an_importer_that_ends(fleet):
    fleet.publish(model=SIZE)
    first, *others = (fleet.begin("a") for _ in range(3))
    fleet.downloads[0].cancel()
    fleet.go.set()
    assert first.exception(LIMIT_S).code == "cancelled"
    assert sum(fleet.finish(*others)[1:]) > 0


def test_a_fetch_outlasts_an_importer_that_sends_nothing(fleet, monkeypatch):
    fleet.publish(model=SIZE)
    first = fleet.begin("a")
    monkeypatch.setattr(downloader, "ZONE_PART", 0.001)
    second = fleet.begin("a")
    wait_until(lambda: fleet.downloads[1].swarm.asked_peers, "it asks the publisher")
    assert fleet.finish(first, second)[1] > 0


def test_an_importer_that_does_not_seed_passes_its_pieces_on(fleet, monkeypatch):
    for name in "OWED_LAST_S", "OWED_PAUSE_S":
        monkeypatch.setattr(f"peer.transfer.download.partial_service.{name}", LIMIT_S)
    monkeypatch.setattr(downloader, "HAND_OVER_PART", 10**6)
    fleet.publish(model=SIZE)
    jobs = [fleet.begin("a", seed=False) for _ in range(2)]
    assert fleet.finish(*jobs)[1] == 0


def test_a_reader_of_the_whole_file_takes_it_from_the_importer(fleet):
    (source := fleet.folder / "model").write_bytes(data := random.Random(1).randbytes(SIZE))
    (publisher := fleet.peer("")).share(source, "m")
    first = fleet.begin("a")
    reader = fleet.peer("a")
    job = fleet.threads.submit(lambda: reader.open("m").read())
    wait_until(lambda: len(fleet.downloads[0].snapshot()["peers"]) == 2, "the reader has asked")
    fleet.go.set()
    assert job.result(LIMIT_S) == data == first.result(LIMIT_S).path.read_bytes()
    assert parts_of(publisher).fetcher.sources.service.bytes_sent_by_zone["other"] < 2 * SIZE


def test_the_only_host_of_a_zone_does_not_join_before_it_fetches(fleet):
    fleet.publish(model=2**17)
    alone = fleet.peer("a")
    alone.share(fleet.folder / "source" / "model", "other")
    job = fleet.threads.submit(
        alone.fetch, "m", fleet.folder / "copy", on_start=fleet.downloads.append
    )
    wait_until(lambda: fleet.downloads and fleet.downloads[0].swarm.asked_peers, "it asks")
    assert fleet.trackers.peers(fleet.content).total == 1
    assert fleet.finish(job) == [2**17]
