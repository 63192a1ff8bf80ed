"""If a test here fails, a closed peer goes on working, or its close hangs."""

import asyncio
import random
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from async_world import calls_of, in_loop, until
from fleet.agent_world import running_agent, socket_directory
from machine_client import MachineClient
from peer_world import QUICK, Gate, small_pieces
from waiting import LIMIT_S, wait_until

import peer
from peer import AsyncPeer, Cancelled, Peer
from peer.assembly.fetching_peer import parts_of
from peer.fetching import running_calls
from peer.files.source import scan
from peer.transfer.download.arriving import ArrivingFile
from tracker_raft.errors import LocalError
from tracker_raft.fleet.client.staging_client import StagingClient

DATA = random.Random(1).randbytes(3 * 512 * 1024)


class World:
    def __init__(self, top, ends, monkeypatch):
        self.top, self.ends, self.trackers = top, ends, MachineClient()
        self.pool = ends.enter_context(ThreadPoolExecutor())
        self.gate = Gate(runs=1).hold_all(monkeypatch)
        (top / "film").write_bytes(DATA)
        self.shared = self.peer().share(top / "film")

    def peer(self, agent=False):
        return self.ends.enter_context(Peer(client=self.trackers, limits=QUICK, agent=agent))

    def with_agent(self):
        socket = self.ends.enter_context(socket_directory()) / "s"
        self.ends.enter_context(running_agent(self.top / "store", self.trackers, socket))
        return self.peer(str(socket))


@pytest.fixture
def world(tmp_path, monkeypatch, caplog):
    with small_pieces(), ExitStack() as ends:
        yield World(tmp_path, ends, monkeypatch)
    assert "have not ended" not in "".join(one.message for one in caplog.get_records("call"))


def assert_ended(job):
    error = job.exception(LIMIT_S)
    assert isinstance(error, Cancelled) and "this peer is closed" in str(error)


def test_a_fetch_has_ended_when_close_returns_and_resumes_later(world, tmp_path):
    bob, begun, downloads = world.peer(), threading.Event(), []
    options = {"progress": lambda now: now.bytes_done and begun.set(), "on_start": downloads.append}
    job = world.pool.submit(bob.fetch, "film", tmp_path / "copy", **options)
    assert begun.wait(LIMIT_S)
    bob.close()
    assert downloads[0].ended
    assert_ended(job)
    world.gate.open()
    fetched = world.peer().fetch("film", tmp_path / "copy")
    assert fetched.bytes_resumed and fetched.path.read_bytes() == DATA


@pytest.mark.full
@pytest.mark.parametrize("call", ["fetch", "path", "open"])
def test_a_wait_for_the_agent_ends(world, tmp_path, call):
    bob = world.with_agent()

    def read():
        with bob.open("film") as file:
            file.read()

    calls = {"fetch": lambda: bob.fetch("film", tmp_path / "copy"), "open": read}
    job = world.pool.submit(calls.get(call, lambda: bob.path("film")))
    world.gate.wait_reached()
    bob.close()
    assert "this peer is closed" in str(job.exception(LIMIT_S))


def test_an_open_file_fetches_only_what_is_read_and_skips_nothing(world, tmp_path, monkeypatch):
    (scratch := tmp_path / "tmp").mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(scratch))
    bob, closes = world.peer(), []
    rests = calls_of(monkeypatch, ArrivingFile, "take_back")
    with bob.open("film", on_close=lambda: closes.append(1)) as file, bob.open("film") as idle:
        job = world.pool.submit(file.read)
        wait_until(
            lambda: parts_of(bob).fetcher.work._calls and world.gate.waiting, "the read waits"
        )
        bob.close()
        assert "this peer is closed" in str(job.exception(LIMIT_S))
        assert rests and not closes
        world.gate.open()
        assert idle.read() == DATA
        with pytest.raises(LocalError, match="has ended a read"):
            file.read()
    assert closes == [1] and not [*scratch.iterdir()]


@pytest.mark.full
def test_a_stored_file_outlasts_the_peer_that_open_has_made(world, monkeypatch):
    world.gate.open()
    bob = world.with_agent()
    bob.path("film")
    monkeypatch.setattr("peer.api.functions.Peer", lambda: bob)
    with peer.open("film") as file:
        assert parts_of(bob).fetcher.work.closing.is_set() and file.read() == DATA


@pytest.mark.full
@pytest.mark.parametrize("cancel", [None, threading.Event()])
def test_a_push_cleans_up(world, tmp_path, monkeypatch, cancel):
    (tmp_path / "new").write_bytes(DATA[::-1])
    bob, aborts = world.with_agent(), calls_of(monkeypatch, StagingClient, "abort_stage")
    job = world.pool.submit(bob.push, tmp_path / "new", copies=1, cancel=cancel)
    world.gate.wait_reached()
    bob.close()
    assert aborts and [one.name for one in world.trackers.files()] == ["film"]
    assert_ended(job)


@pytest.mark.full
def test_a_follower_has_ended_when_close_returns(tracker_cluster, tmp_path, monkeypatch):
    (tmp_path / "film").write_bytes(DATA)
    gate = Gate().hold_all(monkeypatch)
    with Peer(tracker_cluster) as ann, ThreadPoolExecutor() as pool:
        ann.share(tmp_path / "film")
        with Peer(tracker_cluster, agent=False) as bob:
            job = pool.submit(next, bob.follow("film", tmp_path / "copy"))
            gate.wait_reached()
        assert not [*tmp_path.glob(".copy.*")], "a partial without pieces goes with its fetch"
        assert "is closed" in str(job.exception(LIMIT_S))


@in_loop
async def test_a_wait_for_copies_ends_in_a_thread_and_in_a_task(world, monkeypatch):
    monkeypatch.setattr(running_calls, "PAUSE_S", 0.01)
    asked = calls_of(monkeypatch, world.trackers, "peers")
    async with AsyncPeer.around(world.peer()) as bob:
        terms = {"content": world.shared.content, "copies": 5, "poll_s": "1h"}
        task = asyncio.ensure_future(bob.wait_for_copies(**terms))
        job = world.pool.submit(bob.blocking.wait_for_copies, **terms)
        await until(lambda: len(asked) == 2)
    with pytest.raises(Cancelled):
        await task
    assert_ended(job)


def test_a_callback_of_the_hashing_can_close_the_peer(world, tmp_path, monkeypatch):
    monkeypatch.setattr(scan, "SLICE_BYTES", 1)  # so other threads hash, and call back
    monkeypatch.setattr(running_calls, "INSIDE_S", LIMIT_S)
    bob = world.peer()
    with pytest.raises(Cancelled, match="nothing was published"):
        bob.share(tmp_path / "film", "again", progress=lambda *_: bob.close())
    bob.close()
    assert [one.name for one in world.trackers.files()] == ["film"]


@pytest.mark.parametrize("how", ["progress", "on_manifest", "signal"])
def test_a_close_from_within_a_fetch_stops_serving_and_ends_it(world, tmp_path, monkeypatch, how):
    monkeypatch.setattr(running_calls, "INSIDE_S", LIMIT_S)
    (tmp_path / "own").write_bytes(b"own")
    bob, listed = world.peer(), []
    own = bob.share(tmp_path / "own")

    def close(*_):
        bob.close()
        listed.append(world.trackers.peers(own.content).total)

    def interrupt():
        world.gate.wait_reached()
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    world.ends.callback(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, close))
    if how == "signal":
        world.pool.submit(interrupt)
    with pytest.raises(Cancelled, match="this peer is closed"):
        bob.fetch("film", tmp_path / "copy", **({} if how == "signal" else {how: close}))
    assert listed[0] == 0


def test_close_gives_up_a_callback_that_waits_for_it(world, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(running_calls, "WAIT_S", 0.01)
    bob, inside, closed = world.peer(), threading.Event(), threading.Event()
    job = world.pool.submit(
        bob.fetch, "film", tmp_path / "copy", progress=lambda _: inside.set() or closed.wait()
    )
    assert inside.wait(LIMIT_S)
    bob.close()
    closed.set()
    assert_ended(job)
    assert "have not ended" in caplog.text
    caplog.clear()


def test_later_calls_raise(world, tmp_path):
    (bob := world.peer()).close()
    for call in (bob.fetch, bob.path, bob.open, bob.follow, bob.list_files, bob.resolve, bob.push):
        with pytest.raises(LocalError, match="this peer is closed"):
            call("film")
