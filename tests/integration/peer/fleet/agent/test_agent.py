"""An agent, and programs that fetch through it, over real sockets."""

from __future__ import annotations

import json
import os
import random
import socket as sockets
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import http_client
import pytest
from authorities import Authorities
from click.testing import CliRunner
from fleet.agent_world import LABELS, running_agent, said_by_agents, socket_directory
from machine_client import MachineClient
from peer_limits import be_patient, impatient
from peer_world import QUICK, Gate, small_pieces
from waiting import bytes_at, wait_until

from peer import Cancelled, Fetched, NoSource, Peer, Progress
from peer.assembly.fetching_peer import parts_of
from peer.cli.group import main
from peer.fleet.agent import fetches, heartbeat, plan
from peer.fleet.agent.ownership import listening, owned
from peer.fleet.agent_socket.connection import LocalAgent
from peer.fleet.agent_socket.location import connect, find_socket
from peer.fleet.store.file_times import STORED_NS
from peer.fleet.store.store import ContentStore
from peer.gateways.host import HostAgent
from peer.gateways.http import responses
from peer.limits import DEFAULT_TUNING
from peer.support.http_thread import HttpThread
from peer.tasks import Scope
from peer.transfer.download.arriving import AHEAD_PIECES
from peer.transfer.download.downloader import Download
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.fleet.protocol.agents import parse_labels
from tracker_raft.identity.principal import AccessRole
from tracker_raft.support.http.connection import HttpConnection
from tracker_raft.support.http.messages import EVENTS, Request, Response, said
from tracker_raft.support.net.local_users import LocalUsers

SIZE = 3_000_000
PIECE_BYTES = 512 * 1024
SIZES = "size", "manifest_bytes", "piece_bytes"


@pytest.fixture(autouse=True)
def _patient(monkeypatch: pytest.MonkeyPatch) -> None:
    be_patient(monkeypatch.setattr)


@pytest.fixture
def trackers() -> Iterator[MachineClient]:
    with small_pieces():
        yield MachineClient()


@pytest.fixture
def socket() -> Iterator[Path]:
    with socket_directory() as directory:
        yield directory / "agent.sock"


def peer_of(trackers: MachineClient, **options: Any) -> Peer:
    return Peer(client=trackers, limits=QUICK, **options)


def made(path: Path, size: int = SIZE) -> bytes:
    path.write_bytes(random.Random(path.name).randbytes(size))
    return path.read_bytes()


def gate_before(giver: Peer, runs: int = 0) -> Gate:
    """A run is one piece here."""
    return Gate(runs).hold(parts_of(giver).fetcher.sources.service.start().seeder)


def pass_when_read(gate: Gate, monkeypatch: pytest.MonkeyPatch, *pieces: int) -> None:
    """When a reader first waits for one of these, enough runs pass for it, for what it reads ahead
    and for what was requested before: 24 or so."""
    prefer, awaited = Download.prefer, dict.fromkeys(pieces, True)

    def preferred(download: Download, first: int, count: int) -> None:
        prefer(download, first, count)
        if awaited.pop(first, False):
            gate.allow(DEFAULT_TUNING.requests_in_flight_max + 2 * AHEAD_PIECES)

    monkeypatch.setattr(Download, "prefer", preferred)


@pytest.mark.full
def test_eight_programs_get_a_content_once(
    trackers: MachineClient, socket: Path, tmp_path: Path
) -> None:
    """Broken: each worker of a host fetches its own copy, or gets another file than was shared."""
    shared = made(tmp_path / "a")
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket) as agent,
    ):
        giver.share(tmp_path / "a", "a")

        def fetch(number: int) -> Fetched:
            with peer_of(trackers, agent=str(socket)) as peer:
                return peer.fetch("a", tmp_path / f"copy-{number}")

        with ThreadPoolExecutor(8) as pool:
            fetched = list(pool.map(fetch, range(8)))
        assert all(one.by_agent for one in fetched)
        assert all(one.path.read_bytes() == shared for one in fetched)
        wait_until(lambda: giver.bytes_served >= SIZE, "the bytes are counted")
        assert giver.bytes_served == SIZE
        assert [one.names for one in agent.store.contents()] == [("a",)]
        assert fetch(0).already_there


def test_a_fetch_that_begins_after_the_content_arrived_needs_no_peer(
    trackers: MachineClient, socket: Path, tmp_path: Path
) -> None:
    """Broken: a program that asks just as the content is stored waits for a source."""
    made(tmp_path / "a")
    with running_agent(tmp_path / "store", trackers, socket) as agent:
        with peer_of(trackers, agent=False) as giver, peer_of(trackers, agent=str(socket)) as peer:
            content = giver.share(tmp_path / "a", "a").record.content
            peer.fetch("a", tmp_path / "copy")
        with impatient(agent.peer):
            assert agent.agent.agent.core.fetches.join(content, "b").done.result().peers == 0
        assert [one.names for one in agent.store.contents()] == [("a", "b")]


def test_a_restarted_agent_serves_what_it_had(
    trackers: MachineClient, socket: Path, tmp_path: Path
) -> None:
    """Broken: after a restart of the hosts nobody has the content, or each one is another peer."""
    shared = made(tmp_path / "a")
    with running_agent(tmp_path / "store", trackers, socket) as agent:
        peer_id = agent.peer.id
        with peer_of(trackers, agent=False) as giver:
            giver.share(tmp_path / "a", "a")
            with peer_of(trackers, agent=str(socket)) as peer:
                peer.fetch("a", tmp_path / "first")
    assert not socket.exists()
    trackers.skip(61)
    with running_agent(tmp_path / "store", trackers, socket) as agent:
        assert agent.peer.id == peer_id
        with peer_of(trackers, agent=False) as peer:
            fetched = peer.fetch("a", tmp_path / "second")
        assert dict(fetched.bytes_by_peer) == {peer_id: SIZE}
    assert (tmp_path / "second").read_bytes() == shared


def test_a_fetch_goes_on_when_the_agent_ends(
    trackers: MachineClient,
    socket: Path,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Broken: programs that wait for a content fail because the agent was restarted."""
    shared = made(tmp_path / "a")
    progress: list[Progress] = []
    with peer_of(trackers, agent=False) as giver, ExitStack() as ends:
        gate = gate_before(giver, runs=1)
        giver.share(tmp_path / "a", "a")
        ends.enter_context(running_agent(tmp_path / "store", trackers, socket))

        def look(moment: Progress) -> None:
            progress.append(moment)
            if moment.bytes_done:
                ends.close()
                gate.open()

        with peer_of(trackers, agent=str(socket)) as peer:
            fetched = peer.fetch("a", tmp_path / "copy", progress=look)
    assert not fetched.by_agent
    assert 0 < next(one.bytes_done for one in progress if one.bytes_done) < SIZE
    assert (tmp_path / "copy").read_bytes() == shared
    assert "fetching without the agent" in caplog.text


def test_a_full_store_keeps_nobody_from_fetching(
    trackers: MachineClient,
    socket: Path,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Broken: a host with a small store cannot get large contents any more."""
    made(tmp_path / "a")
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket, limit_bytes=SIZE // 2) as agent,
        peer_of(trackers, agent=str(socket)) as peer,
    ):
        giver.share(tmp_path / "a", "a")
        assert not peer.fetch("a", tmp_path / "copy").by_agent
        assert agent.store.contents() == []
    assert "fetching without the agent: no room" in caplog.text
    assert "1.5 MB" in caplog.text


def test_what_the_agent_may_not_read_is_fetched_without_it(
    trackers: MachineClient,
    socket: Path,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Broken: a user waits for an agent whose certificate gives it fewer rights, or one of another
    cluster."""

    class Strange(MachineClient):
        """Trackers with identity that tell this agent nothing."""

        identity = Authorities(tmp_path / "other").credentials(AccessRole.READER, "agent")
        endpoints = ("10.0.0.1:7000",)

    made(tmp_path / "a")
    with (
        peer_of(trackers, agent=False) as giver,
        Peer(client=trackers, limits=QUICK, agent=False) as own,
        listening(str(socket)) as (_, listener),
        owned((store := ContentStore(tmp_path / "store")).directory),
        HostAgent(store, own, Strange(), listener),
        peer_of(trackers, agent=str(socket)) as peer,
    ):
        giver.share(tmp_path / "a", "a")
        assert not peer.fetch("a", tmp_path / "copy").by_agent
        status, text = ask(socket, f"/fetch/{'ab' * 32}?trackers=10.0.0.2:7000")
        assert (status, text) == (404, "this agent belongs to another cluster\n")
    assert caplog.text == ""  # nothing was expected of it


@pytest.mark.full
def test_an_agent_of_another_release(trackers: MachineClient, socket: Path, tmp_path: Path) -> None:
    """Broken: after an update of the programs, but not of the agent, nothing can be fetched."""
    shared = made(tmp_path / "a")

    async def refuse(request: Request, connection: HttpConnection) -> Response:
        return said(404, "nothing is here")

    async def confuse(request: Request, connection: HttpConnection) -> Response:
        return Response(200, b'data: {"event": "later"}\n\ndata: [1]\n\n', EVENTS)

    async def elsewhere(request: Request, connection: HttpConnection) -> Response:
        """An agent outside of the container in which the program runs."""
        return Response(200, b'data: {"event": "done", "store": "/none/here"}\n\n', EVENTS)

    with peer_of(trackers, agent=False) as giver:
        giver.share(tmp_path / "a", "a")
        for answer in (refuse, confuse, elsewhere):
            with listening(str(socket)) as (_, listener), Scope() as scope:
                port = HttpThread(scope, listener, answer)
                with peer_of(trackers, agent=str(socket)) as peer:
                    peer.fetch("a", tmp_path / answer.__name__)
                    with peer.open("a") as file:
                        assert file.read() == shared
                port.close()


def test_one_agent_for_a_store_and_a_user(
    trackers: MachineClient, socket: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: two agents end each other's leases, a killed one blocks the next, or a program talks
    to an agent of somebody else."""
    with running_agent(tmp_path / "store", trackers, socket):
        with (
            pytest.raises(LocalError, match=r"another agent has the store .*, in this process"),
            running_agent(tmp_path / "store", trackers, socket.with_name("other")),
        ):
            pass
        with (
            pytest.raises(LocalError, match="another agent of this user answers"),
            running_agent(tmp_path / "other", trackers, socket),
        ):
            pass
        assert socket.stat().st_mode & 0o777 == 0o600
        assert find_socket(str(socket)) == socket
        with monkeypatch.context() as patch:
            patch.setattr(os, "geteuid", lambda: os.getuid() + 1)
            assert find_socket(str(socket)) is None
    with sockets.socket(sockets.AF_UNIX) as killed:
        killed.bind(str(socket))
    assert find_socket(str(socket)) is None
    with running_agent(tmp_path / "store", trackers, socket):
        assert find_socket(str(socket)) == socket
    assert find_socket("none") is None


# -- placements -----------------------------------------------------------------------------------


@pytest.mark.full
def test_a_host_has_what_is_placed_there(
    trackers: MachineClient, socket: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a rollout leaves a host without any version, or never ends."""
    monkeypatch.setattr(plan, "RETRY_MIN_S", 0.1)
    monkeypatch.setattr(heartbeat, "NEWS_S", 0.1)
    made(tmp_path / "v1")
    made(tmp_path / "v2")
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket) as agent,
    ):
        first = giver.share(tmp_path / "v1", "a").content

        def placed() -> set[bytes]:
            return {one.content for one in agent.store.contents() if one.placed}

        trackers.place("a")
        wait_until(lambda: placed() == {first}, "the first version is here")
        second = giver.share(tmp_path / "v2", "b")
        second.close()  # nobody has it
        with impatient(agent.peer):
            sizes = {key: getattr(second.record, key) for key in SIZES}
            trackers.publish("a", content=second.record.content, replace=True, **sizes)
            wait_until(lambda: failures(trackers), "the failure is reported")
        assert placed() == {first}
        giver.share(tmp_path / "v2", "a")
        wait_until(lambda: placed() == {second.content}, "the second version has replaced it")
        wait_until(lambda: trackers.rollout("a").is_complete, "the rollout has ended")
        ContentStore(agent.store.directory).remove(second.content)  # another process does so
        wait_until(lambda: placed() == {second.content}, "it is here again")
        assert parse_labels(said_by_agents(trackers)[-1].labels) == LABELS
    assert said_by_agents(trackers)[-1].lease_ms < 60_000  # it went by itself


def failures(trackers: MachineClient) -> list[str]:
    found = [report for one in said_by_agents(trackers) for report in one.reports]
    return [report.message for report in found if report.state == "failed"]


@pytest.mark.parametrize(
    "finder", ["agent", pytest.param("command", marks=pytest.mark.full), "monitor"]
)
def test_a_damaged_file_is_fetched_again(
    trackers: MachineClient, socket: Path, tmp_path: Path, finder: str
) -> None:
    """Broken: a host loses what it should have when its disk fails, or serves wrong bytes.
    ``finder``: who finds the damage; a command is another process, ``p2p-cluster store verify``."""
    shared = made(tmp_path / "a")
    watch_s = 0.1 if finder == "monitor" else 3600
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket, watch_s=watch_s) as agent,
        peer_of(trackers, agent=str(socket)) as peer,
    ):
        content = giver.share(tmp_path / "a", "a").content
        peer.fetch("a", tmp_path / "copy")
        agent.store.pin(content)
        found = agent.store.find(content)
        assert found is not None
        place = Path(found.sources[0].path)
        place.chmod(0o600)
        with place.open("r+b") as file:
            file.write(b"wrong")
        if finder != "monitor":
            store = ContentStore(agent.store.directory) if finder == "command" else agent.store
            assert store.verify(content) == [""]
        wait_until(lambda: bytes_at(place) == shared, "it is here again")
        with peer.open("a") as file:
            assert file.read() == shared


def test_a_content_whose_files_are_all_here(
    trackers: MachineClient, socket: Path, tmp_path: Path
) -> None:
    """Broken: a new version that only removes files cannot be fetched, or is fetched anew."""
    (tmp_path / "d").mkdir()
    kept = made(tmp_path / "d" / "kept")
    made(tmp_path / "d" / "removed")
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket),
        peer_of(trackers, agent=str(socket)) as peer,
    ):
        giver.share(tmp_path / "d", "d")
        peer.fetch("d", tmp_path / "copy")
        (tmp_path / "d" / "removed").unlink()
        content = giver.share(tmp_path / "d", "d", replace=True).content
        assert listed_at(socket, f"/content/{content.hex()}") == [{"path": "kept", "size": SIZE}]
        with peer.open("d", "kept") as file:
            assert file.read() == kept
        assert peer.fetch("d", tmp_path / "copy", update=True).by_agent
        wait_until(lambda: giver.bytes_served >= 2 * SIZE, "the bytes are counted")
        assert giver.bytes_served == 2 * SIZE


def test_a_busy_agent_stays_listed(
    trackers: MachineClient, socket: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: programs fetch so much that an agent reports no more, and loses its placements."""
    monkeypatch.setattr(heartbeat, "REPORTS_PER_LEASE", 600)
    monkeypatch.setattr(fetches, "FETCHES_MAX", 0)
    made(tmp_path / "a")
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket),
    ):
        giver.share(tmp_path / "a", "a")
        trackers.place("a")
        wait_until((tmp_path / "store" / "placed").exists, "the agent knows")
        before = len(said_by_agents(trackers))
        wait_until(lambda: len(said_by_agents(trackers)) > before + 2, "it goes on to report")


def test_what_a_user_writes_to_is_fetched_again(
    trackers: MachineClient, socket: Path, tmp_path: Path
) -> None:
    """Broken: a program changes its hard link, and the host lacks for a month what is placed
    there."""
    made(tmp_path / "a")
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket, watch_s=0.1) as agent,
        peer_of(trackers, agent=str(socket)) as peer,
    ):
        content = giver.share(tmp_path / "a", "a").content
        trackers.place("a")
        wait_until(lambda: agent.store.contents(), "it is here")
        link = peer.fetch("a", tmp_path / "link", link=True).path
        link.chmod(0o600)
        link.write_bytes(b"mine")
        wait_until(lambda: agent.store.find(content), "it is here again")
        assert link.read_bytes() == b"mine"


def test_rotten_bytes_are_not_offered_again(
    trackers: MachineClient, socket: Path, tmp_path: Path
) -> None:
    """Broken: a disk has changed a file, and each peer that asks this host gets wrong pieces."""
    made(tmp_path / "a")
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket) as agent,
        peer_of(trackers, agent=False) as taker,
    ):
        with giver.share(tmp_path / "a", "a") as shared:
            content = shared.content
            trackers.place("a")
            wait_until(lambda: agent.store.contents(), "it is here")
            wait_until(lambda: trackers.rollout("a").is_complete, "the agent has its path")
        found = agent.store.find(content)
        assert found is not None
        place = Path(found.sources[0].path)
        place.chmod(0o600)
        with place.open("r+b", buffering=0) as file:  # the agent may set it aside meanwhile
            file.write(bytes(SIZE))
            os.utime(file.fileno(), ns=(STORED_NS, STORED_NS))
        known = threading.Event()

        def look(_: Progress) -> None:
            if agent.store.unfinished():
                known.set()

        with pytest.raises((NoSource, Cancelled)):
            taker.fetch("a", tmp_path / "taken", progress=look, cancel=known)
        wait_until(agent.store.unfinished, "the store knows")
        with impatient(taker), pytest.raises(NoSource):
            taker.fetch("a", tmp_path / "taken")
        assert agent.store.find(content) is None


# -- the interface --------------------------------------------------------------------------------


def listed_at(socket: Path, path: str) -> Any:
    status, text = ask(socket, path)
    assert status == 200, text
    return json.loads(text)


def ask(socket: Path, path: str, **headers: str) -> tuple[int, str]:
    """Status and body."""
    with closing(HTTPConnection("localhost")) as connection:
        connection.sock = connect(socket)
        connection.request("GET", path, headers=headers)
        reply = connection.getresponse()
        return reply.status, reply.read().decode("latin-1")


def test_the_store_command_finds_the_store_of_the_agent(
    trackers: MachineClient, socket: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: beside 'agent --store DIR', 'store ls' shows another store, or says there is none."""
    monkeypatch.setenv("P2P_AGENT", str(socket))
    with running_agent(tmp_path / "mine", trackers, socket):
        found = CliRunner().invoke(main, ["store", "ls", "--json"])
    assert found.exit_code == 0, found.stderr
    assert json.loads(found.stdout)["directory"] == str(tmp_path / "mine")


@pytest.mark.full
def test_files_can_be_read_while_they_arrive(
    trackers: MachineClient, socket: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a browser or a loader waits for a whole data set to read one of its files, or gets
    other bytes than were shared."""
    (tmp_path / "d" / "x").mkdir(parents=True)
    large = made(tmp_path / "d" / "x" / "large", 16 * SIZE)  # far more than is requested ahead
    made(tmp_path / "d" / "small", 10)
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket, http="127.0.0.1:0") as agent,
        peer_of(trackers, agent=str(socket)) as peer,
    ):
        gate = gate_before(giver)
        pass_when_read(gate, monkeypatch, 1, 1 + len(large) // PIECE_BYTES)  # its first and last
        content = giver.share(tmp_path / "d", "sets/d").content
        with LocalAgent(socket).fetch(content) as told, peer.open("sets/d", "x/large") as file:
            assert next(told)["event"] == "progress"
            file.seek(-100, os.SEEK_END)
            assert file.read() == large[-100:]
            assert agent.store.contents() == []
            file.seek(1000)
            assert file.read(50_000) == large[1000:51_000]
            (arriving,) = listed_at(socket, "/contents")
            assert arriving["state"] == "fetching"
            gate.open()
            file.seek(0)
            assert file.read() == large
        # It is wanted no more, and what has arrived is resumed.
        listed = listed_at(socket, "/content/sets/d")
        assert [one["path"] for one in listed] == ["small", "x/large"]
        peer.fetch("sets/d", tmp_path / "copy")
        with peer.open("sets/d", "x/large") as file:
            assert file.fileno() >= 0  # the file of the store itself
            assert file.read() == large
        place = "/content/sets/d@v1/x/large"
        part = (206, large[5:10].decode("latin-1"))
        assert ask(socket, place, Range="bytes=5-9") == part
        assert ask(socket, place, Range=f"bytes={len(large)}-")[0] == 416
        assert ask(socket, "/content/sets/d/none")[0] == 404
        assert ask(socket, "/content/none")[0] == 404
        assert ask(socket, "/none")[0] == 404

        web = str(agent.peer.http)
        with monkeypatch.context() as patch:
            patch.setattr(LocalUsers, "user_of", lambda self, connection: os.geteuid() + 1)
            assert http_client.get(web, "/content/sets/d")[0] == 403
        assert http_client.get(web, "/content/sets/d") == (200, json.dumps(listed))
        assert http_client.get(web, "/livez")[0] == 200
        for header in ({"Host": "evil.example"}, {"Sec-Fetch-Site": "cross-site"}):
            assert http_client.get(web, "/content/sets/d", headers=header)[0] in (403, 421)


def test_the_last_event_names_no_file_that_has_moved(
    trackers: MachineClient, socket: Path, tmp_path: Path
) -> None:
    """Broken: a program that fetches over HTTP opens the path it got, and nothing is there."""
    made(tmp_path / "a", 1000)
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket) as agent,
    ):
        giver.share(tmp_path / "a", "a")
        done = json.loads(ask(socket, "/fetch/a")[1].split("data: ")[-1])
        assert (done["event"], done["bytes"], done["store"]) == (
            "done",
            1000,
            str(agent.store.directory),
        )
        assert "path" not in done


def test_readers_that_went_keep_nobody_waiting(
    trackers: MachineClient, socket: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a killed job had many files open, and the agent answers nobody until the last piece
    of them has arrived."""
    monkeypatch.setattr(responses, "READERS_MAX", 2)
    made(tmp_path / "a")
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket) as agent,
    ):
        gate_before(giver)
        giver.share(tmp_path / "a", "a")
        with ExitStack() as readers:
            for _ in range(2):
                connection = readers.enter_context(closing(HTTPConnection("localhost")))
                connection.sock = connect(socket)
                connection.request("GET", "/content/a", headers={"Range": "bytes=2900000-"})
                assert connection.getresponse().status == 206
        assert ask(socket, "/contents")[0] == 200
        assert agent.store.contents() == []


def test_one_file_of_a_directory_is_fetched_alone(
    trackers: MachineClient, socket: Path, tmp_path: Path
) -> None:
    """Broken: who reads one small file waits for a whole data set, and the store loses other
    contents for it."""
    (tmp_path / "d").mkdir()
    made(tmp_path / "d" / "large")
    small = made(tmp_path / "d" / "small", 10)
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket) as agent,
        peer_of(trackers, agent=str(socket)) as peer,
    ):
        giver.share(tmp_path / "d", "d")
        with peer.open("d", "small") as file:
            assert file.read() == small
        assert ask(socket, "/content/d/small") == (200, small.decode("latin-1"))
        wait_until(lambda: giver.bytes_served >= len(small), "the bytes are counted")
        assert giver.bytes_served == len(small)
        assert agent.store.contents() == agent.store.unfinished() == []


@pytest.mark.full
def test_a_reader_goes_on_when_the_agent_ends(
    trackers: MachineClient, socket: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a program that reads a file fails because the agent was restarted."""
    shared = made(tmp_path / "a", 6 * SIZE)  # more than is requested ahead
    with peer_of(trackers, agent=False) as giver, ExitStack() as ends:
        gate = gate_before(giver)
        pass_when_read(gate, monkeypatch, 0)
        giver.share(tmp_path / "a", "a")
        ends.enter_context(running_agent(tmp_path / "store", trackers, socket))
        with peer_of(trackers, agent=str(socket)) as peer, peer.open("a") as file:
            begin = file.read(100_000)
            ends.close()
            gate.open()
            assert begin + file.read() == shared


def test_a_named_agent_that_does_not_run_is_mentioned(
    trackers: MachineClient, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: with a typing error in ``P2P_AGENT`` every process of a job fetches by itself."""
    made(tmp_path / "a", 1000)
    with peer_of(trackers, agent=False) as giver, peer_of(trackers, agent="/none.sock") as peer:
        giver.share(tmp_path / "a", "a")
        assert not peer.fetch("a", tmp_path / "copy").by_agent
    assert caplog.messages == ["no agent answers at /none.sock; fetching without it"]


def test_links_to_the_store(trackers: MachineClient, socket: Path, tmp_path: Path) -> None:
    """Broken: eight copies of a model need eight times its space."""
    made(tmp_path / "a")
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket) as agent,
        peer_of(trackers, agent=str(socket)) as peer,
    ):
        giver.share(tmp_path / "a", "a")
        one = peer.fetch("a", tmp_path / "one", link=True).path.stat()
        assert os.path.samestat(one, peer.fetch("a", tmp_path / "two", link=True).path.stat())
        assert not one.st_mode & 0o222
        with pytest.raises(BadRequest, match="only files in the store of an agent"):
            giver.fetch("a", tmp_path / "three", link=True)
        with tempfile.TemporaryDirectory(dir="/dev/shm") as elsewhere:
            made(tmp_path / "b")
            giver.share(tmp_path / "b", "b")
            with pytest.raises(BadRequest, match="another file system"):
                peer.fetch("b", Path(elsewhere, "b"), link=True)
            assert len(agent.store.contents()) == 1  # it was not even fetched


def test_the_move_into_the_store_does_not_look_like_damage(
    trackers: MachineClient,
    socket: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Broken: the file monitor misses the files that have just moved, and the agent leaves the
    swarm when it has the whole content."""
    made(tmp_path / "a")
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket, watch_s=3600) as agent,
        peer_of(trackers, agent=str(socket)) as peer,
    ):
        service = parts_of(agent.peer).fetcher.sources.service.start()
        adopt, listed = agent.store.adopt, []

        def adopt_and_look(content, name):
            service.lease.join(content, complete=False)  # a quick download may end unannounced
            stored = adopt(content, name)
            service.monitor._step(0.0)
            listed.extend(one.peer for one in trackers.peers(content).peers)
            return stored

        monkeypatch.setattr(agent.store, "adopt", adopt_and_look)
        giver.share(tmp_path / "a", "a")
        assert peer.fetch("a", tmp_path / "copy").by_agent
    assert agent.peer.id in listed
    assert "no longer served" not in caplog.text


def test_an_agent_fetches_without_the_public_method_of_its_peer(
    trackers: MachineClient, socket: Path, tmp_path: Path
) -> None:
    """Broken: one fetch enters ``Peer.fetch`` twice, or a content whose files were all here counts
    as a failed fetch."""
    (tmp_path / "d").mkdir()
    made(tmp_path / "d" / "kept", 1000)
    made(tmp_path / "d" / "removed", 1000)
    with (
        peer_of(trackers, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, socket) as agent,
        peer_of(trackers, agent=str(socket)) as peer,
    ):
        vars(agent.peer)["fetch"] = None
        giver.share(tmp_path / "d", "whole")
        giver.share(tmp_path / "d", "part", include="kept")
        assert peer.fetch("whole", tmp_path / "whole").by_agent
        assert peer.fetch("part", tmp_path / "part").by_agent
        outcomes = parts_of(agent.peer).fetcher.sources.counters.outcomes
        assert outcomes["complete"] == sum(outcomes.values()) == 2


def test_listing_a_version_is_no_cancelled_fetch(trackers: MachineClient, tmp_path: Path) -> None:
    """Broken: the metrics show a cancellation for each listing that succeeded."""
    made(tmp_path / "a", 1000)
    with peer_of(trackers, agent=False) as giver, peer_of(trackers, agent=False) as peer:
        giver.share(tmp_path / "a", "a")
        assert peer.list_files("a").size == 1000
        outcomes = parts_of(peer).fetcher.sources.counters.outcomes
        assert outcomes["complete"] == sum(outcomes.values()) == 1
