"""The agent's HTTP as a data server: many readers, ranges, and names that are at an origin."""

import hashlib
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection, IncompleteRead
from types import SimpleNamespace

import pytest
from fleet.agent_world import running_agent, socket_directory
from machine_client import MachineClient
from origins.origin_world import NAME, quick_world
from peer_limits import be_patient
from peer_world import QUICK, small_pieces
from tuning import tune
from waiting import LIMIT_S, wait_until

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.files.partials.piece_files import PieceFiles
from peer.fleet.agent.bound import BoundNames
from peer.gateways import lookups
from peer.gateways.http.bound import BoundFiles
from peer.reading import pieces
from peer.transfer.download.downloader import Download
from peer.transfer.download.pipeline import DownloadConnection
from tracker_raft.errors import Forbidden, NoTracker

DATA = random.Random(5).randbytes(3_000_000)


def connection_to(agent):
    return closing(HTTPConnection(agent.peer.http.host, agent.peer.http.port, timeout=60))


def ask(agent, path, method="GET", **headers):
    with connection_to(agent) as connection:
        connection.request(method, path, headers=headers)
        reply = connection.getresponse()
        return SimpleNamespace(status=reply.status, body=reply.read(), headers=reply.headers)


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    be_patient(monkeypatch.setattr)


@pytest.fixture
def host(tmp_path, monkeypatch):
    """An agent with an empty store, and a peer that shares the directory "d" and the file "f"."""
    monkeypatch.setattr(pieces, "BUDGET", pieces.Budget())  # without what earlier tests hold
    (tmp_path / "d").mkdir()
    (tmp_path / "d/large").write_bytes(DATA)
    (tmp_path / "d/empty").touch()
    trackers = MachineClient()
    with (
        small_pieces(),
        socket_directory() as directory,
        Peer(client=trackers, limits=QUICK, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, directory / "s", http="127.0.0.1:0") as agent,
    ):
        giver.share(tmp_path / "d", "d")
        giver.share(tmp_path / "d/large", "f")
        yield SimpleNamespace(giver=giver, agent=agent, trackers=trackers)
    assert pieces.BUDGET.used_bytes == 0


@pytest.mark.full
@pytest.mark.parametrize("path", ["/content/d/large", "/content/f"])
def test_256_readers_keep_their_connections_and_share_one_download(host, path):
    all_there = threading.Barrier(256, timeout=120)

    def read(number):
        with connection_to(host.agent) as connection:
            sockets = set()
            for start in (number * 10_000, number * 10_000 + 5000):
                connection.request("GET", path, headers={"Range": f"bytes={start}-{start + 4999}"})
                reply = connection.getresponse()
                assert (reply.status, reply.read()) == (206, DATA[start : start + 5000])
                sockets.add(connection.sock)
                all_there.wait()
            return len(sockets)

    with ThreadPoolExecutor(256) as pool:
        assert set(pool.map(read, range(256))) == {1}
    assert host.giver.bytes_served <= len(DATA)


def test_ranges_in_sequence_are_fetched_once(host):
    ranges = [f"bytes={start}-{start + 499_999}" for start in range(0, len(DATA), 500_000)]
    parts = [ask(host.agent, "/content/d/large", Range=one).body for one in ranges]
    assert b"".join(parts) == DATA
    wait_until(lambda: host.giver.bytes_served >= len(DATA), "the bytes are counted")
    assert host.giver.bytes_served == len(DATA)


def test_a_range_costs_its_pieces_and_head_costs_none(host):
    for path in ("/content/d/large", "/content/f"):
        assert ask(host.agent, path, "HEAD").headers["Content-Length"] == str(len(DATA))
    assert ask(host.agent, "/content/d/none", "HEAD").status == 404
    assert ask(host.agent, "/content/d/empty").body == b""
    assert host.giver.bytes_served == 0
    assert ask(host.agent, "/content/d/large", Range="bytes=-10").body == DATA[-10:]
    assert host.giver.bytes_served <= 512 * 1024


def test_a_listing_fetches_no_file(host):
    listed = json.loads(ask(host.agent, "/content/d").body)
    assert listed == [{"path": "empty", "size": 0}, {"path": "large", "size": len(DATA)}]
    assert host.agent.store.unfinished() == host.agent.said == []


def test_a_download_that_nobody_reads_is_removed(host, tmp_path, monkeypatch):
    monkeypatch.setattr("peer.reading.file.GRACE_S", 0.005)
    assert ask(host.agent, "/content/d/large", Range="bytes=0-9").body == DATA[:10]
    wait_until(
        lambda: not list(host.agent.store.directory.glob("p2p-scratch-*")), "its data is removed"
    )


def test_a_file_on_demand_needs_room_only_for_what_is_read(host, tmp_path, monkeypatch):
    monkeypatch.setattr(
        "peer.transfer.download.downloader.free_bytes", lambda place: len(DATA) // 2
    )
    assert ask(host.agent, "/content/d/large", Range="bytes=0-9").body == DATA[:10]
    used = [
        one.stat().st_blocks * 512
        for one in host.agent.store.directory.glob("p2p-scratch-*/**/large")
    ]
    assert 0 < sum(used) < len(DATA) // 2


def test_a_content_that_the_agent_may_not_read_is_refused_at_once(host, monkeypatch):
    monkeypatch.setattr(host.trackers, "identity", "some", raising=False)
    assert ask(host.agent, f"/content/{'ab' * 32}").status == 404


def test_a_file_on_demand_may_rest_between_reads(host, monkeypatch):
    tune(monkeypatch, idle_close_s=0.3, retry_max_s=3600)
    with (
        Peer(client=host.trackers, limits=QUICK, agent=False) as peer,
        peer.open("f", on_demand=True) as file,
    ):
        assert file.read(10) == DATA[:10]
        wait_until(
            lambda: not parts_of(host.giver).fetcher.sources.service.connections,
            "the idle peer is left",
        )
        file.seek(-10, 2)
        assert file.read() == DATA[-10:]


def test_a_read_that_comes_while_the_idle_peer_is_left_dials_it_again(host, monkeypatch):
    tune(monkeypatch, idle_close_s=0.3, retry_max_s=3600, connections_per_peer=1)
    leaving, wanted = threading.Event(), threading.Event()
    trade, request = DownloadConnection.transfer, Download.request

    def trade_and_hold(connection, *arguments):
        trade(connection, *arguments)
        if connection.rested and connection.bytes_verified:  # not before the first read
            leaving.set()
            assert wanted.wait(LIMIT_S)

    monkeypatch.setattr(DownloadConnection, "transfer", trade_and_hold)
    with (
        Peer(client=host.trackers, limits=QUICK, agent=False) as peer,
        peer.open("f", on_demand=True) as file,
    ):
        assert file.read(10) == DATA[:10]
        assert leaving.wait(LIMIT_S)
        monkeypatch.setattr(Download, "request", lambda *given: (request(*given), wanted.set()))
        file.seek(-10, 2)
        assert file.read() == DATA[-10:]


@pytest.mark.parametrize("budget", [0, pieces.BUDGET_BYTES])
def test_a_single_file_that_is_damaged_on_arrival_is_fetched_again(host, monkeypatch, budget):
    write, damaged = PieceFiles._write, []

    def damage_one(store, span, piece):
        if span.piece == 3 and not damaged:
            damaged.append(span)
            piece = memoryview(b"!" * len(piece))
        write(store, span, piece)

    monkeypatch.setattr(pieces, "BUDGET_BYTES", budget)
    monkeypatch.setattr(pieces, "CHUNK_BYTES", 5000)
    monkeypatch.setattr(PieceFiles, "_write", damage_one)
    assert ask(host.agent, "/content/d/large").body == DATA
    assert damaged


def test_a_stored_name_is_served_while_no_tracker_answers(host, monkeypatch):
    def down(*args, **options):
        raise NoTracker("no tracker answers")

    assert b'"done"' in ask(host.agent, "/fetch/d").body
    assert "Age" not in ask(host.agent, "/content/d/large", "HEAD").headers
    monkeypatch.setattr(host.trackers, "lookup", down)
    reply = ask(host.agent, "/content/d/large")
    assert (reply.body, reply.headers["Age"].isdigit()) == (DATA, True)
    assert ask(host.agent, "/content/d/large", **{"Cache-Control": "no-cache"}).status == 503


def test_readers_do_not_all_ask_the_trackers_at_once(host, monkeypatch):
    lookup, asking, most, go_on = host.trackers.lookup, set(), [], threading.Event()

    def slow(*args, **options):
        asking.add(threading.get_ident())
        most.append(len(asking))
        assert go_on.wait(60)
        asking.remove(threading.get_ident())
        return lookup(*args, **options)

    assert b'"done"' in ask(host.agent, "/fetch/d").body
    monkeypatch.setattr(host.trackers, "lookup", slow)
    with ExitStack() as ends:
        readers = [ends.enter_context(connection_to(host.agent)) for _ in range(20)]
        for reader in readers:
            reader.request("GET", "/content/d/empty")
        wait_until(lambda: len(asking) >= lookups.AT_ONCE_MAX, "some ask")
        assert ask(host.agent, "/agent").status == 200
        go_on.set()
        assert {reader.getresponse().status for reader in readers} == {200}
    assert max(most) == lookups.AT_ONCE_MAX


def test_a_file_deep_in_a_directory_is_found(host, tmp_path):
    deep = "/".join("abcdefghijklmnopqrstuvwxyz")
    (tmp_path / "deep" / deep).parent.mkdir(parents=True)
    (tmp_path / "deep" / deep).write_text("here")
    host.giver.share(tmp_path / "deep", "sets/deep")
    assert ask(host.agent, f"/content/sets/deep/{deep}").body == b"here"


def test_requests_that_are_odd(host):
    assert ask(host.agent, "/content/f", "POST").status == 405
    assert ask(host.agent, "/content/f", Cookie="x" * 10_000).body == DATA
    assert ask(host.agent, "/content/f", Range="bytes=" + "9" * 5000 + "-").status in (200, 416)
    assert ask(host.agent, "/content/f", Range="bytes=0-1,5-6").body == DATA
    assert ask(host.agent, "/content/f", Range="bytes=-0").status == 416
    assert ask(host.agent, "/content/f/inside").status == 404


# -- names that are bound to an origin ------------------------------------------------------------


@pytest.fixture
def world(tmp_path, monkeypatch):
    with quick_world(tmp_path, DATA, monkeypatch) as world, ExitStack() as ends:
        socket = ends.enter_context(socket_directory()) / "s"
        options = {"http": "127.0.0.1:0", "origins": [world.server.url, f"file://{tmp_path}/"]}
        agent = running_agent(tmp_path / "store", world.client, socket, **options)
        world.agent = ends.enter_context(agent)
        yield world


@pytest.mark.full
@pytest.mark.parametrize("may_publish", [True, False])
def test_readers_share_one_read_of_the_origin(world, may_publish):
    world.client.bind_origin(NAME, world.server.url, sha256=hashlib.sha256(DATA).hexdigest())
    if not may_publish:
        world.client.refused["publish"] = Forbidden("it only reads")
    with ThreadPoolExecutor(8) as pool:
        replies = list(pool.map(lambda _: ask(world.agent, f"/content/{NAME}"), range(8)))
    assert all(one.body == DATA for one in replies)
    assert ask(world.agent, f"/content/{NAME}", Range="bytes=5-9").body == DATA[5:10]
    assert b'"event": "done"' in ask(world.agent, f"/fetch/{NAME}").body
    wait_until(lambda: world.server.sent >= len(DATA), "the bytes are counted")
    assert world.server.sent == len(DATA)
    assert len(list(world.client.files())) == may_publish


@pytest.mark.parametrize("may_publish", [True, False])
@pytest.mark.parametrize(
    ("page", "owner", "step"),
    [
        ("content", BoundNames, "content_of"),
        ("content", BoundNames, "join_since"),
        ("content", BoundFiles, "directory"),
        ("fetch", BoundNames, "content_of"),
    ],
)
def test_a_read_of_the_origin_that_ends_during_a_request_serves_it(
    world, monkeypatch, page, owner, step, may_publish
):
    """Broken: the request finds nothing, or the origin is read a second time."""
    world.client.bind_origin(NAME, world.server.url)
    if not may_publish:
        world.client.refused["publish"] = Forbidden("it only reads")
    real = getattr(owner, step)

    def overtaken(*arguments):
        monkeypatch.setattr(owner, step, real)
        result = real(*arguments)
        late.append(result)
        assert go_on.wait(LIMIT_S)
        return result

    late, go_on = [], threading.Event()
    monkeypatch.setattr(owner, step, overtaken)
    with ThreadPoolExecutor(1) as pool:
        reply = pool.submit(ask, world.agent, f"/{page}/{NAME}")
        try:
            wait_until(lambda: late, "the request is held")
            assert b'"event": "done"' in ask(world.agent, f"/fetch/{NAME}").body
        finally:
            go_on.set()
        body = reply.result(LIMIT_S).body
    assert body == DATA if page == "content" else b'"event": "done"' in body
    wait_until(lambda: world.server.sent >= len(DATA), "the bytes are counted")
    assert world.server.sent == len(DATA)


@pytest.mark.parametrize("headers", [{}, {"Range": "bytes=0-9"}])
def test_another_sha256_is_no_complete_response(world, headers):
    world.client.bind_origin(NAME, world.server.url, sha256="0" * 64)
    try:
        reply = ask(world.agent, f"/content/{NAME}", **headers)
    except IncompleteRead:
        return
    assert (reply.status, b"SHA-256" in reply.body) == (503, True)  # it was known in time


def test_a_directory_at_an_origin(world, tmp_path):
    (tmp_path / "origin/sub").mkdir(parents=True)
    (tmp_path / "origin/sub/a").write_bytes(DATA)
    for name in ("listed", "read", "fetched", "wrong"):
        world.client.bind_origin(name, f"file://{tmp_path}/origin")
    listed = json.loads(ask(world.agent, "/content/listed").body)
    assert listed == [{"path": "sub/a", "size": len(DATA)}]
    assert ask(world.agent, "/content/read/sub/a").body == DATA
    assert ask(world.agent, "/content/wrong/none").status == 404
    last = json.loads(ask(world.agent, "/fetch/fetched").body.split(b"data: ")[-1])
    assert (last["event"], last["content"]) == ("done", world.client.lookup("read").content.hex())


def test_an_origin_that_is_not_allowed_is_named(world):
    world.client.bind_origin(NAME, "file:///nowhere/private")
    reply = ask(world.agent, f"/content/{NAME}")
    assert (reply.status, b"P2P_ORIGINS" in reply.body) == (503, True)
