"""What a host has, its jobs get while no tracker answers."""

from __future__ import annotations

import datetime
import random
import shutil
import socket as sockets
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from authorities import NOW, Authorities
from fleet.agent_world import running_agent, socket_directory
from fleet.content_store_driver import put, random_file, rot, stored_files
from machine_client import MachineClient
from peer_limits import be_patient
from peer_world import QUICK, small_pieces
from waiting import wait_until

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.fetching import hedged, resolver, short_ids
from peer.fleet.agent_socket import location as agent_location
from peer.fleet.agent_socket import silence
from peer.fleet.agent_socket.connection import AgentFailed, AgentSilent, LocalAgent
from peer.fleet.store.local.bindings import ARRIVAL_S, Bindings
from peer.fleet.store.local.location import advertised
from peer.fleet.store.store import ContentStore
from peer.following import blocking
from peer.gateways.fsspec.names import _first_of
from peer.reading.checked_file import PublishedFile
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import (
    BadRequest,
    Damaged,
    Forbidden,
    LocalError,
    NotFound,
    NoTracker,
    NotTrusted,
    Unavailable,
)
from tracker_raft.identity.credentials import DIRECTORY
from tracker_raft.identity.principal import AccessRole
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system.cancel import Cancel


class World:
    """A store whose agent has ended, with the directory ``m`` in it, and a job."""

    def __init__(self, directory: Path, socket: Path, ends: ExitStack) -> None:
        self.directory, self.socket, self.trackers = directory, socket, MachineClient()
        self.giver = ends.enter_context(self.peer(agent=False))
        self.job = ends.enter_context(self.peer())
        self.content = self.publish("one")
        with self.agent() as running:
            self.store = running.store
            self.job.fetch("m", directory / "first")

    def peer(self, **options) -> Peer:
        return Peer(client=self.trackers, limits=QUICK, **{"agent": str(self.socket), **options})

    def agent(self):
        return running_agent(self.directory / "store", self.trackers, self.socket)

    def publish(self, text: str) -> bytes:
        source = self.directory / f"source-{text}"
        (source / "hollow").mkdir(parents=True)
        (source / "version").write_text(text)
        (source / "weights").write_bytes(random.Random(text).randbytes(100_000))
        (source / "empty").touch()
        (source / "alias").symlink_to("version")
        return self.giver.share(source, "m", replace=True).record.content

    def get(self, name: str | bytes = "m", **options) -> str:
        fetched = self.job.fetch(name, self.directory / "job", update=True, **options)
        return (fetched.path / "version").read_text()


@pytest.fixture(autouse=True)
def _patient(monkeypatch) -> None:
    be_patient(monkeypatch.setattr)


@pytest.fixture
def socket() -> Iterator[Path]:
    with socket_directory() as directory:
        yield directory / "agent.sock"


@pytest.fixture
def world(tmp_path: Path, socket: Path) -> Iterator[World]:
    with small_pieces(), ExitStack() as ends:
        yield World(tmp_path, socket, ends)


@pytest.mark.full
@pytest.mark.parametrize("with_agent", [False, True])
def test_each_call_works_without_trackers(world: World, with_agent: bool) -> None:
    world.trackers.away = True
    with ExitStack() as ends:
        if with_agent:
            ends.enter_context(world.agent())
        for asked in ("m", "m@v1", world.content, world.content.hex()[:16]):
            assert world.get(asked) == "one"
            assert (world.job.path(asked) / "version").read_text() == "one"
            assert len(world.job.list_files(asked).files) == 3
            with world.job.open(asked, "version") as file:
                assert file.read() == b"one"
        part = world.job.fetch("m", world.directory / "part", include="version")
        assert [one.name for one in part.path.iterdir()] == ["version"]
        assert part.bytes_resumed == part.bytes == 3
        assert world.job.fetch(world.content, f"{world.directory}/in/").path.name == "m"
        to = world.directory / "followed"
        versions = blocking.follow(
            "m", to, peer=parts_of(world.job), client=world.trackers, link=True
        )
        assert (next(versions).path / "weights").stat().st_nlink > 1


def test_the_warning_gives_the_age(world: World, caplog, monkeypatch) -> None:
    world.trackers.away, now = True, time.time
    monkeypatch.setattr(time, "time", lambda: now() + 3 * 3600)
    assert 3 * 3600 <= world.job.fetch("m", world.directory / "first").binding_age_s < 4 * 3600
    world.get()
    (warning,) = (line for line in caplog.messages if "using v1 of m" in line)
    assert "no tracker answers" in warning
    assert "verified 3h" in warning


def test_an_id_and_offline_ask_no_tracker(world: World, monkeypatch) -> None:
    world.publish("two")
    monkeypatch.setattr(world.trackers, "call", lambda *_, **__: pytest.fail("a tracker was asked"))
    assert world.get(world.content) == world.get(offline=True) == "one"
    for missing in ("other", "m@v2", "0" * 64, "0" * 16):
        with pytest.raises(Unavailable, match="this machine"):
            world.job.fetch(missing, world.directory / "none", offline=True)
    monkeypatch.setenv("P2P_OFFLINE", "1")
    with world.peer() as job:
        assert job.resolve("m").record.version == 1
        monkeypatch.undo()
        assert job.resolve("m", fresh=True).record.version == 2


def test_fresh_demands_an_answer(world: World) -> None:
    world.trackers.away = True
    for asked in ("m", world.content):
        with pytest.raises(NoTracker):
            world.get(asked, fresh=True)
    with pytest.raises(BadRequest, match="offline"):
        world.get(fresh=True, offline=True)


@pytest.mark.parametrize("refusal", [NotFound, Forbidden])
def test_a_refusal_ends_the_binding(world: World, refusal, monkeypatch) -> None:
    def refuse(*_, **__):
        raise refusal("no")

    with monkeypatch.context() as patch:
        patch.setattr(world.trackers, "lookup", refuse)
        with pytest.raises(refusal):
            world.get()
    world.trackers.away = True
    for asked in ("m", "m@v1"):
        with pytest.raises(NoTracker):
            world.get(asked)


def test_only_a_missing_name_leads_to_the_next_one(world: World) -> None:
    assert _first_of(parts_of(world.job).fetcher, ["m//x", "m/version", "m"]).asked == "m"
    with world.peer(signed_by="bob") as job, pytest.raises(BadRequest, match="signed"):
        _first_of(parts_of(job).fetcher, ["m", "other"])
    world.trackers.away = True
    assert _first_of(parts_of(world.job).fetcher, ["m/version", "m"]).asked == "m"


def test_the_last_version_that_arrived_is_used(world: World) -> None:
    world.publish("two")
    assert world.job.resolve("m").record.version == 2
    assert world.get(offline=True) == "one"
    with world.agent():
        world.job.path("m")
    assert world.get(offline=True) == "two"


def test_a_placed_name_is_bound_before_any_job_asks(world: World) -> None:
    two = world.publish("two")
    with world.agent() as running:
        world.trackers.place("m")
        wait_until(lambda: running.store.find(two), "it is here")
    assert world.get(offline=True) == "two"


def test_damage_is_never_delivered(world: World) -> None:
    rot(max(stored_files(world.store), key=lambda file: file.stat().st_size), 7)
    world.trackers.away = True
    with pytest.raises(Damaged, match="without a tracker"):
        world.get()
    assert not (world.directory / "job").exists()


def test_a_silent_agent_is_waited_for_once_and_asked_again_when_it_answers(socket, monkeypatch):
    monkeypatch.setattr(silence, "BEAT_S", 0.01)
    with sockets.socket(sockets.AF_UNIX) as listener:
        listener.bind(str(socket))
        listener.listen()
        with pytest.raises(AgentSilent):
            LocalAgent(socket, answer_s=0.01).about()
        monkeypatch.setattr(agent_location, "ANSWER_S", 3600)
        with pytest.raises(AgentSilent):
            LocalAgent(socket).about()
        listener.accept()[0].close()
        with listener.accept()[0] as question:
            assert silence.is_silent(socket)
            question.sendall(b"HTTP/1.1 200 OK")
            assert not silence.is_silent(socket)


def test_cancelling_ends_the_wait_for_a_silent_agent(socket: Path, monkeypatch) -> None:
    monkeypatch.setattr(agent_location, "ANSWER_S", 3600)
    cancel = Cancel()
    with sockets.socket(sockets.AF_UNIX) as listener, ThreadPoolExecutor(1) as pool:
        listener.bind(str(socket))
        listener.listen()
        waiting = pool.submit(LocalAgent(socket).fetch(b"x" * 32, cancel=cancel).__enter__)
        with listener.accept()[0] as connection:
            assert connection.recv(3) == b"GET"
            cancel.set()
            assert isinstance(waiting.exception(), AgentFailed)


def test_a_damaged_binding_is_none_and_is_replaced(world: World) -> None:
    (file,) = (world.store.directory / "bindings").iterdir()
    for junk in (b"", b"\xc1", b"\x91\x01", file.read_bytes()[:-9]):
        file.write_bytes(junk)
        with pytest.raises(Unavailable):
            world.get(offline=True)
        assert world.get() == world.get(offline=True) == "one"


def test_bindings_of_evicted_contents_are_pruned(world: World, monkeypatch) -> None:
    bindings, now = Bindings(world.store.directory), time.time
    monkeypatch.setattr(time, "time", lambda: now() + ARRIVAL_S + 1)
    bindings.prune()
    assert len(bindings.all()) == 2
    world.store.remove(world.content)
    bindings.prune()
    assert list((world.store.directory / "bindings").iterdir()) == []


@pytest.mark.full
def test_links_that_are_there_are_not_read(world: World, monkeypatch) -> None:
    world.get(link=True)
    world.publish("two")
    with world.agent():
        world.job.path("m")
    with monkeypatch.context() as patch:
        patch.setattr(
            "peer.files.source.scan.scan", lambda path, **_: pytest.fail(f"{path} was hashed")
        )
        patch.setattr(PublishedFile, "read_all", lambda *_: pytest.fail("the store was hashed"))
        assert world.get(link=True) == "two"
        assert world.job.fetch("m", world.directory / "job", link=True).already_there
    for extra in (Path.touch, Path.mkdir):
        extra(world.directory / "job" / "hollow" / "extra")
        with pytest.raises(LocalError, match="exists"):
            world.job.fetch("m", world.directory / "job", link=True)
        world.get(link=True)
        assert (world.directory / "job" / "hollow" / "extra").exists()
        world.get(link=True, delete=True)
        assert not (world.directory / "job" / "hollow" / "extra").exists()


@pytest.mark.parametrize("is_new", [False, True])
@pytest.mark.parametrize("follows", [False, True])
def test_an_update_without_link_shares_no_file_with_the_store(world: World, is_new, follows):
    def bring(**options) -> None:
        if follows:
            to, peer = world.directory / "job", world.job
            run = blocking.follow("m", to, peer=parts_of(peer), client=world.trackers, **options)
            world.trackers.away = True  # this stand-in cannot be watched
            with closing(run):
                next(run)
            world.trackers.away = False
        else:
            world.get(**options)

    bring(link=True)
    before = (weights := world.directory / "job" / "weights").stat()
    (edited := weights.with_name("version")).unlink()
    edited.write_text("one")  # one file of its own does not hide the links
    if is_new:
        shutil.copytree(world.directory / "source-one", two := world.directory / "two", True)
        (two / "version").write_text("two")
        world.giver.share(two, "m", replace=True)
        with world.agent():
            world.job.path("m")
    bring()
    assert (before.st_nlink > 1, weights.stat().st_nlink) == (True, 1)
    assert weights.stat().st_mtime_ns == before.st_mtime_ns


@pytest.mark.parametrize("expired", [False, True])
def test_long_silent_trackers_get_little_time(
    tmp_path: Path, socket: Path, expired: bool, monkeypatch
) -> None:
    """Also: a binding is of one cluster."""
    monkeypatch.setattr(resolver, "PATIENCE_S", 0.1)
    monkeypatch.setattr(resolver, "SILENCE_S", 0)
    store = ContentStore(tmp_path / "store")
    content = put(store, random_file(tmp_path / "a"))
    issued = NOW - datetime.timedelta(days=5000 if expired else 0)
    own, other = (
        Authorities(tmp_path / name).credentials(AccessRole.READER, "ann", issued) for name in "xy"
    )
    with sockets.create_server(("127.0.0.1", 0)) as silent, advertised(store.directory, socket):
        trackers = [f"127.0.0.1:{silent.getsockname()[1]}"]
        with Peer(trackers, identity=own.directory, agent=str(socket)) as job:
            job.verify(FileRecord("m", 1, content, 1, 1, 524288), "m")
            limits, lookup = [], job.client.lookup
            job.client.lookup = lambda name, **kw: (limits.append(kw), lookup(name, **kw))[1]
            assert job.path("m").read_bytes() == (tmp_path / "a").read_bytes()
            assert [one["deadline_s"] <= 0.1 for one in limits] == [True]
            with pytest.raises(NotTrusted):
                job.path("m", signed_by="0" * 16, offline=True)
        for identity in (other.directory, "none"):
            with (
                Peer(trackers, identity=identity, agent=str(socket)) as stranger,
                pytest.raises(Unavailable),
            ):
                stranger.path("m", offline=True)


@pytest.mark.full
def test_an_expired_certificate_counts_while_a_tracker_runs(tmp_path: Path, socket: Path) -> None:
    store = ContentStore(tmp_path / "store")
    content = put(store, random_file(tmp_path / "a"))
    with Cluster.up(1, data_dir=tmp_path / "t") as cluster, advertised(store.directory, socket):
        tracker = next((tmp_path / "t").rglob(f"{DIRECTORY}/clients-key.pem")).parent
        issued = NOW - datetime.timedelta(days=5000)
        own = Authorities.of(tracker, tmp_path).credentials(AccessRole.READER, "ann", issued)
        with Peer(cluster.endpoints, identity=own.directory, agent=str(socket)) as job:
            job.verify(FileRecord("m", 1, content, 1, 1, 524288), "m")
            with pytest.raises(Forbidden):
                job.path("m", deadline_s=60)
            assert parts_of(job).host.binding("m") is None


@pytest.mark.full
def test_a_dead_tracker_does_not_hide_a_live_one(tmp_path: Path, socket: Path, monkeypatch) -> None:
    monkeypatch.setattr(hedged, "HEAD_START", 0.001)
    store, over = ContentStore(tmp_path / "store"), threading.Event()
    content = put(store, random_file(tmp_path / "a"))
    with ExitStack() as ends:
        cluster = ends.enter_context(Cluster.up(1, data_dir=tmp_path / "t"))
        ends.enter_context(advertised(store.directory, socket))
        job = ends.enter_context(Peer(cluster.endpoints, agent=str(socket)))
        job.client.publish("m", content=content, size=1, manifest_bytes=1, piece_bytes=524288)
        job.resolve("m")
        ends.callback(over.set)
        job.client.lookup = lambda *_, **__: over.wait(60)  # it began with the dead one
        assert job.resolve("m").age_s is None
        job.client.remove("m")
        with pytest.raises(NotFound):
            job.resolve("m")
        assert parts_of(job).host.binding("m") is None


@pytest.mark.full
def test_short_ids(tmp_path: Path, monkeypatch) -> None:
    with (
        Cluster.up(1, data_dir=tmp_path / "t") as cluster,
        Peer(cluster.endpoints) as job,
        TrackerClient(cluster.endpoints) as client,
    ):

        def publish(name: str, digits: str) -> bytes:
            content = bytes.fromhex(digits.ljust(64, "0"))
            sizes = {"size": 1, "manifest_bytes": 1, "piece_bytes": 524288}
            client.publish(name, content=content, replace=True, **sizes)
            return content

        old, new = publish("m", "a" * 16 + "1"), publish("m", "b" * 16)
        assert [job.resolve(one * 16).content for one in "ab"] == [old, new]
        for unknown in ("c" * 16, "a" * 15):
            with pytest.raises(NotFound):
                job.resolve(unknown)
        named = publish("c" * 16, "d")
        assert job.resolve("c" * 16).content == named

        publish("n", "a" * 16 + "2")
        lure = publish("b" * 16, "e")
        for ambiguous in "ab":
            with pytest.raises(BadRequest, match="ambiguous"):
                job.resolve(ambiguous * 16)
        assert job.resolve("a" * 16 + "1").content == old
        assert job.resolve("b" * 16 + "@v1").content == lure

        for typed in (new.hex().upper(), f"sha256:{new.hex()}", new.hex().upper()[:17]):
            assert job.resolve(typed).content == new
        blob = publish(f"sha256:{'f' * 64}", "f1")  # as registries name their files
        assert job.resolve(f"sha256:{'f' * 64}").content == blob
        publish(new.hex().upper(), "e")
        with pytest.raises(BadRequest, match="ambiguous"):
            job.resolve(new.hex().upper())

        monkeypatch.setattr(short_ids, "NAMES_MAX", 1)
        assert job.resolve("c" * 16).content == named
        with pytest.raises(NotFound, match="64 digits"):
            job.resolve("a" * 16)
