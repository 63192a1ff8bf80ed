"""Every way out of an agent's store gives the published bytes or an error."""

from __future__ import annotations

import mmap
import os
import random
import time
from contextlib import ExitStack, closing
from http.client import HTTPConnection, IncompleteRead
from pathlib import Path
from types import SimpleNamespace

import pytest
from fleet.agent_world import running_agent, socket_directory
from fleet.content_store_driver import put, random_file, rot, stored_files
from machine_client import MachineClient
from peer_limits import be_patient, impatient
from peer_world import QUICK, small_pieces
from waiting import wait_until

from peer import NoSource, Peer
from peer.files.partials.piece_files import PieceFiles
from peer.files.source.scan import scan
from peer.fleet.agent.ownership import listening
from peer.fleet.agent_socket import events
from peer.fleet.agent_socket.location import connect
from peer.fleet.store.changes import Changes
from peer.fleet.store.store import ContentStore
from peer.transfer.announce.file_monitor import FileMonitor
from tracker_raft.errors import Damaged, LocalError

DATA = random.Random(1).randbytes(1_000_000)
ROTTEN = 600_000


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    be_patient(monkeypatch.setattr)


@pytest.fixture
def host(request, tmp_path):
    """An agent whose store has "a", a peer that shares it, and a program of the agent's host."""
    (tmp_path / "a").write_bytes(DATA)
    trackers, options = MachineClient(), {"watch_s": 3600, **getattr(request, "param", {})}
    with (
        small_pieces(),
        socket_directory() as directory,
        Peer(client=trackers, limits=QUICK, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, directory / "s", **options) as agent,
        Peer(client=trackers, limits=QUICK, agent=str(agent.socket)) as program,
    ):
        shared = giver.share(tmp_path / "a", "a")
        trackers.place("a")
        wait_until(agent.store.contents, "it is stored")
        wait_until(lambda: not ask(agent, "/contents")[1].count(b"fetching"), "the fetch has ended")
        # Until then the agent syncs the file and links it, and would notice that it is touched.
        wait_until(lambda: trackers.rollout("a").is_complete, "it is ready")
        trackers.unplace("a")
        (file,) = stored_files(agent.store)
        yield SimpleNamespace(
            trackers=trackers, giver=giver, shared=shared, agent=agent, program=program, file=file
        )


@pytest.fixture
def without_source(host):
    host.giver.withdraw(host.shared.content)
    with impatient(host.agent.peer), impatient(host.program):
        yield


def ask(agent, path, *headers):
    with closing(HTTPConnection("localhost")) as connection:
        connection.sock = connect(agent.socket)
        connection.putrequest("GET", path)
        for header in headers:
            connection.putheader(*header.split(": "))
        connection.endheaders()
        reply = connection.getresponse()
        return reply.status, reply.read(), reply.headers


@pytest.mark.parametrize("how", [{}, {"update": True}, {"link": True, "verify": True}])
def test_a_fetch_heals_the_store(host, tmp_path, how):
    rot(host.file, ROTTEN)
    if "update" in how:
        (tmp_path / "copy").write_bytes(b"old")
    fetched = host.program.fetch("a", tmp_path / "copy", **how)
    assert (fetched.by_agent, fetched.verified_s) == (True, None)
    assert "verified_s" not in events.of_fetched(fetched)
    assert fetched.path.read_bytes() == host.file.read_bytes() == DATA


def test_a_link_says_when_it_was_verified(host, tmp_path):
    day_ago_s = int(time.time()) - 86400
    (stamp,) = host.agent.store.directory.glob("contents/*/verified")
    os.utime(stamp, (day_ago_s, day_ago_s))
    fetched = host.program.fetch("a", tmp_path / "link", link=True)
    assert fetched.verified_s == events.of_fetched(fetched)["verified_s"] == day_ago_s
    rot(host.file, ROTTEN)
    host.program.fetch("a", tmp_path / "link", link=True, verify=True, update=True)
    assert (tmp_path / "link").read_bytes() == DATA


def test_verify_reports_a_changed_file_that_is_repaired_at_once(tmp_path, monkeypatch):
    """An agent begins the repair as soon as the file is set aside."""
    store, scanned = ContentStore(tmp_path / "store"), random_file(tmp_path / "a")
    content, take_out = put(store, scanned), Changes.take_out
    (file,) = stored_files(store)
    file.chmod(0o600)
    file.write_bytes(bytes(scanned.manifest.size))

    def repaired(*arguments):
        monkeypatch.setattr(Changes, "take_out", take_out)
        take_out(*arguments)
        put(ContentStore(store.directory), scanned)

    monkeypatch.setattr(Changes, "take_out", repaired)
    assert store.verify(content) == [""]
    assert store.find(content) and store.verify(content) == []


def test_a_touched_file_is_not_fetched_again(host, tmp_path):
    os.utime(host.file)
    assert ask(host.agent, "/content/a")[1] == DATA
    os.utime(host.file)
    assert host.program.fetch("a", tmp_path / "copy").path.read_bytes() == DATA
    wait_until(lambda: host.giver.bytes_served >= len(DATA), "the bytes are counted")
    assert host.giver.bytes_served == len(DATA)


@pytest.mark.parametrize("read", ["all", "blocks", "mapped"])
def test_an_open_file_heals(host, read):
    with host.program.open("a") as file:
        assert file.read(10) == DATA[:10]
        rot(host.file, ROTTEN)
        if read == "mapped":
            with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as mapped:
                assert mapped[:] == DATA
        rest = b"".join(iter(lambda: file.read(5000), b"")) if read == "blocks" else file.read()
        assert rest == DATA[10:]
    assert host.file.read_bytes() == DATA


@pytest.mark.parametrize("start", [0, ROTTEN - 1])
def test_a_response_heals(host, start):
    rot(host.file, ROTTEN)
    assert ask(host.agent, "/content/a", f"Range: bytes={start}-")[:2] == (206, DATA[start:])


def test_a_file_that_is_cut_short_while_it_is_open_does_not_end_early(host):
    with host.program.open("a") as file:
        host.file.chmod(0o600)
        os.truncate(host.file, ROTTEN)
        assert file.read() == DATA


@pytest.mark.usefixtures("without_source")
@pytest.mark.parametrize("way", ["fetch", "open", "http"])
def test_without_a_source_damage_is_an_error(host, tmp_path, way):
    rot(host.file, ROTTEN)
    if way == "fetch":
        with pytest.raises(NoSource):
            host.program.fetch("a", tmp_path / "copy")
        assert not (tmp_path / "copy").exists()
    elif way == "open":
        with host.program.open("a") as file, pytest.raises(Damaged, match="not fetched again"):
            file.read()
    else:
        with pytest.raises(IncompleteRead) as cut:
            ask(host.agent, "/content/a")
        assert DATA[:ROTTEN].startswith(cut.value.partial)
    assert host.agent.store.contents() == []


@pytest.mark.full
@pytest.mark.parametrize("host", [{"watch_s": 0.1}], indirect=True)
def test_a_peer_reveals_one_rotten_piece_and_is_served_after_the_repair(
    host, tmp_path, monkeypatch
):
    # While ``rot`` writes, the file has another time, and that would reveal the damage first.
    monkeypatch.setattr(FileMonitor, "_look", lambda *_: None)
    data = random.Random(2).randbytes(64_000_000)
    (tmp_path / "b").write_bytes(data)
    store = host.agent.store
    with host.giver.share(tmp_path / "b", "b") as shared:
        host.program.fetch("b", tmp_path / "first")
    store.sync(shared.content)  # else the agent does, and looks at the time as well
    rot(Path(store.find(shared.content).sources[0].path), 9_000_000)
    with Peer(client=host.trackers, limits=QUICK, agent=False) as taker:
        with pytest.raises(NoSource, match="sent wrong bytes"):
            taker.fetch("b", tmp_path / "taken")
        wait_until(store.unfinished, "the store knows")
        with host.giver.share(tmp_path / "b", "b"):
            assert host.program.fetch("b", tmp_path / "second").by_agent
        taken = taker.fetch("b", tmp_path / "taken")
        assert taken.path.read_bytes() == data


@pytest.mark.full
@pytest.mark.parametrize("places", [((0, 0), (0, ROTTEN)), ((0, ROTTEN), (1, 5)), ((1, 5), (2, 5))])
def test_two_agents_heal_each_other_without_a_whole_copy(tmp_path, places):
    """Both know of their damage when they start, so nobody else serves even the manifest."""
    (tmp_path / "tree").mkdir()
    for name, data in (("a", DATA), ("b", b"one piece"), ("c", b"another piece")):
        (tmp_path / "tree" / name).write_bytes(data)
    trackers = MachineClient()
    with small_pieces(), socket_directory() as directory, ExitStack() as running:
        with Peer(client=trackers, limits=QUICK, agent=False) as giver:
            content = giver.share(tmp_path / "tree", "m").content
            scanned = scan(tmp_path / "tree", piece_bytes=trackers.lookup("m").piece_bytes)
        for name, (file, at) in zip("12", places, strict=True):
            store = ContentStore(tmp_path / name)
            assert put(store, scanned, "m") == content
            rot(Path(store.find(content).sources[file].path), at)
            assert store.verify(content)
        agents = [
            running.enter_context(running_agent(tmp_path / name, trackers, directory / name))
            for name in "12"
        ]
        wait_until(lambda: all(one.store.contents() for one in agents), "both are whole")
        assert [one.store.verify(content) for one in agents] == [[], []]


def test_conditions_keep_versions_apart(host, tmp_path):
    old = ask(host.agent, "/content/a")[2]["ETag"]
    assert ask(host.agent, "/content/a", "Range: bytes=5-", f"If-Range: {old}")[0] == 206
    status, body, headers = ask(
        host.agent, "/content/a", f"If-None-Match: {old}", 'If-None-Match: "other"'
    )
    assert (status, body, headers["ETag"], headers["Content-Length"]) == (304, b"", old, None)
    assert ask(host.agent, "/content/a/none", f"If-None-Match: {old}")[0] == 404
    (tmp_path / "new").write_bytes(b"new version")
    host.giver.share(tmp_path / "new", "a", replace=True)
    assert ask(host.agent, "/content/a", f"If-Match: {old}")[0] == 412
    for wanted in ("Range: bytes=5-", "Range: bytes=5000-"):
        assert ask(host.agent, "/content/a", wanted, f"If-Range: {old}")[:2] == (
            200,
            b"new version",
        )


@pytest.mark.parametrize("name", ["s", "s.new"])
def test_a_file_in_the_way_of_the_socket_is_not_removed(name):
    with socket_directory() as directory:
        (directory / name).write_text("precious")
        with pytest.raises(LocalError, match="is not a socket"), listening(str(directory / "s")):
            pass
        assert (directory / name).read_text() == "precious"


@pytest.mark.parametrize("way", ["http", "open"])
def test_a_piece_that_is_damaged_on_arrival_is_not_read(host, tmp_path, monkeypatch, way):
    data, write, damaged = DATA[::-1], PieceFiles._write, []

    def damage_the_first(store, span, piece):
        if span.piece == 0 and not damaged:
            damaged.append(span)
            piece = memoryview(b"!" * len(piece))
        write(store, span, piece)

    monkeypatch.setattr(PieceFiles, "_write", damage_the_first)
    (tmp_path / "b").write_bytes(data)
    host.giver.share(tmp_path / "b", "b")
    if way == "http":
        assert ask(host.agent, "/content/b")[:2] == (200, data)
    else:
        with host.program.open("b") as file:
            assert file.read() == data
    assert damaged
