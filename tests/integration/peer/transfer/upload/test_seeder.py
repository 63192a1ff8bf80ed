"""If a test here fails, a seeder can be brought down, blocked or made to serve wrong bytes."""

from __future__ import annotations

import dataclasses
import errno
import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from copy import replace
from pathlib import Path

import pytest
from asker import Asker, refusal
from peer_world import PIECE, QUICK, World, world_in
from tuning import tune
from waiting import LIMIT_S, wait_until

from peer.limits import PEER_PROTOCOL_VERSION
from peer.transfer.protocol import messages
from peer.transfer.protocol.channel import Channel
from peer.transfer.protocol.connection import Lost
from peer.transfer.protocol.messages import Answered, GetManifest, GetPieces, Have, Hello
from peer.transfer.upload import connection as upload
from peer.transfer.upload import seeder as seeder_module
from peer.transfer.upload import uplink
from peer.transfer.upload.seeder import CONNECT_AGAIN_S, Seeder
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, Busy, Damaged, LimitReached, LocalError, NotFound
from tracker_raft.protocol import wire
from tracker_raft.support.net.acceptor import TLS_REFUSAL


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    with world_in(tmp_path) as world:
        yield world


def test_it_serves_what_is_asked(world: World) -> None:
    """Broken if a header and its payload do not belong together."""
    path = world.random_file(10)
    content = world.seed(path)
    data = path.read_bytes()
    with Asker(world.seeders["seeder"].address) as asker:
        size = asker.ask(GetManifest(content))["bytes"]
        assert len(asker.payload(size)) == size
        assert asker.ask(Have(content))["complete"] is True
        assert asker.ask(GetPieces(content, 3, 4))["bytes"] == 4 * PIECE
        assert asker.payload(4 * PIECE) == data[3 * PIECE : 7 * PIECE]
    wait_until(lambda: world.seeders["seeder"].bytes_sent == 4 * PIECE, "the bytes are counted")


def test_a_run_of_large_pieces_is_whole_where_no_file_may_stay_open(world, monkeypatch):
    """Broken if Windows sends only the first piece of a run."""
    monkeypatch.setattr(upload, "SMALL_BYTES", 0)
    monkeypatch.setattr(upload, "MAY_KEEP_OPEN", False)
    content = world.seed(path := world.random_file(10))
    with Asker(world.seeders["seeder"].address) as asker:
        assert asker.payload(asker.ask(GetPieces(content, 0, 10))["bytes"]) == path.read_bytes()


def test_bytes_are_counted_before_they_arrive(world: World, monkeypatch) -> None:
    """Broken if a push that ends at once reports less than its agents have received."""
    content, send_file, lacking = world.seed(world.random_file(10)), Channel.send_file, []
    seeder = world.seeders["seeder"]

    def in_parts(channel, fd, offset, size):
        lacking.append(max(offset + size - seeder.bytes_sent, 0))
        return send_file(channel, fd, offset, min(size, PIECE // 2))

    monkeypatch.setattr(upload, "SMALL_BYTES", 0)
    monkeypatch.setattr(Channel, "send_file", in_parts)
    with Asker(seeder.address) as asker:
        asker.payload(asker.ask(GetPieces(content, 0, 10))["bytes"])
        assert (set(lacking), seeder.bytes_sent) == ({0}, 10 * PIECE)


def test_a_seeder_that_closes_keeps_its_rate(world: World) -> None:
    """Broken if all that was held back leaves at once."""
    content = world.seed(world.random_file(10), limits=replace(QUICK, up_bytes_s=1000))
    seeder = world.seeders["seeder"]
    with Asker(seeder.address) as asker:
        asker.link.send(messages.encode_request(1, GetPieces(content, 0, 10)))
        wait_until(lambda: seeder.bytes_sent > 0, "it has begun")
        seeder._scope.cancel.set()  # the first step of close, however long the others take
        with pytest.raises(Lost):
            asker.payload(asker.reply(1)["bytes"])
    assert seeder.bytes_sent < 10 * PIECE


def test_what_is_not_there_is_refused_and_the_connection_lives(world: World) -> None:
    """Broken if one question too many costs a peer its connection."""
    path = world.random_file(10)
    content = world.seed(path)
    with Asker(world.seeders["seeder"].address) as asker:
        assert isinstance(refusal(asker, GetManifest(bytes(32))), NotFound)
        assert isinstance(refusal(asker, Have(bytes(32))), NotFound)
        assert isinstance(refusal(asker, GetPieces(bytes(32), 0, 1)), NotFound)
        assert isinstance(refusal(asker, GetPieces(content, 9, 2)), NotFound)
        assert isinstance(refusal(asker, GetPieces(content, 2**60, 1)), NotFound)
        assert asker.ask(GetPieces(content, 9, 1))["bytes"] == PIECE


def test_a_run_beyond_the_limit_is_refused(world: World) -> None:
    """Broken if one request can keep a thread busy for minutes."""
    path = world.directory / "large"
    with path.open("wb") as file:
        file.truncate(40 * 512 * 1024)
    content = world.seed(path, piece_bytes=512 * 1024)
    with Asker(world.seeders["seeder"].address) as asker:
        assert isinstance(refusal(asker, GetPieces(content, 0, 33)), LimitReached)
        assert asker.ask(GetPieces(content, 0, 32))["bytes"] == 16 * 1024 * 1024


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (b"GET / HTTP/1.1\r\n\r\n", "too_large"),
        (b"\xff" * 100, "too_large"),
        (b"\x00\x00\x00\x01\xc1", "bad_request"),
        (b"\x00\x00\x00\x01\x90", "bad_request"),
        (wire.encode({"op": "hello"}, 999), "bad_request"),
        (wire.encode({"op": "dance", "id": 1}, 999), "unknown_op"),
        (wire.encode({"op": "hello", "id": 0, "protocol": 2, "peer": "a"}, 999), "unsupported"),
        (wire.encode({"op": "hello", "id": 0, "protocol": 1, "peer": ""}, 999), "bad_request"),
        (wire.encode({"op": "have", "id": 1, "content": bytes(32)}, 999), "bad_request"),
        (wire.encode({"op": "request", "id": 1, "content": b"", "first": 0}, 999), "bad_request"),
    ],
    ids=["http", "huge", "no type", "no map", "no id", "op", "version", "peer", "early", "fields"],
)
def test_garbage_is_answered_with_one_error_and_closed(
    world: World, data: bytes, code: str
) -> None:
    """Broken if garbage hangs a connection, or takes the seeder down."""
    path = world.random_file(1)
    content = world.seed(path)
    address = world.seeders["seeder"].address
    with Asker(address, greet=False) as asker:
        asker.link.send(data + b"more")
        assert asker.link.receive_frame(65536)["error"] == code
        with pytest.raises(Lost, match="closed"):
            asker.link.receive_frame(65536)
    with Asker(address) as asker:
        assert asker.ask(Have(content))["complete"] is True


def test_a_client_that_speaks_tls_is_refused_in_tls(world: World) -> None:
    """Broken: it is left to guess, or what it says is taken for the length of a frame."""
    world.seed(world.random_file(1))
    address = world.seeders["seeder"].address
    with socket.create_connection((address.host, address.port), timeout=LIMIT_S) as client:
        client.sendall(bytes.fromhex("16030100c8010000c4"))
        assert client.recv(100) == TLS_REFUSAL
        assert client.recv(1) == b""


@pytest.mark.parametrize("change", ["grow", "shrink", "touch", "remove", "replace"])
def test_a_file_that_changed_is_not_served(world: World, change: str) -> None:
    """Broken if a peer gets bytes of another file than the one that was shared."""
    path = world.random_file(10)
    content = world.seed(path)
    with Asker(world.seeders["seeder"].address) as asker:
        assert asker.ask(GetPieces(content, 0, 1))["bytes"] == PIECE
        asker.payload(PIECE)
        if change == "grow":
            path.write_bytes(path.read_bytes() + b"x")
        elif change == "shrink":
            os.truncate(path, PIECE)
        elif change == "touch":
            os.utime(path, ns=(1, 1))
        else:
            path.unlink()
            if change == "replace":
                path.write_bytes(b"other")
        error = refusal(asker, GetPieces(content, 1, 1))
        assert isinstance(error, Damaged)
        assert str(path) not in str(error), "a path of this machine is nobody else's business"


def test_a_file_that_shrinks_behind_its_header_closes_the_connection(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if the next reply is taken for the bytes that were promised."""
    path = world.directory / "f"
    path.write_bytes(bytes(1024 * 1024))
    content = world.seed(path, piece_bytes=512 * 1024)
    real = os.sendfile

    def shrink_first(out: int, fd: int, offset: int, count: int) -> int:
        os.truncate(path, 1000)
        return real(out, fd, offset, count)

    monkeypatch.setattr(os, "sendfile", shrink_first)
    with Asker(world.seeders["seeder"].address) as asker:
        size = asker.ask(GetPieces(content, 0, 1))["bytes"]
        with pytest.raises(Lost, match="closed"):
            asker.payload(size)


def test_connections_are_bounded(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken if a crowd can take every thread of a peer."""
    monkeypatch.setattr(seeder_module, "UNUSED_CLOSE_S", 60.0)
    path = world.random_file(1)
    limits = replace(QUICK, serve_connections_max=2)
    world.seed(path, limits=limits)
    address = world.seeders["seeder"].address
    with Asker(address) as first, Asker(address):
        with pytest.raises(Answered) as caught:
            Asker(address)
        assert isinstance(caught.value.error, Busy)
        assert caught.value.error.retry_after_s == CONNECT_AGAIN_S
        first.link.close()
        wait_until(lambda: "1 connections" in repr(world.seeders["seeder"]), "one has gone")
        with Asker(address):
            pass


def test_connections_that_ask_for_nothing_make_room(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: who opens 64 connections and says hello keeps those who fetch from the same address
    out for 20 s at a time."""
    monkeypatch.setattr(seeder_module, "UNUSED_CLOSE_S", 0.01)
    limits = replace(QUICK, serve_connections_max=2)
    content = world.seed(world.random_file(1), limits=limits)
    address = world.seeders["seeder"].address

    def is_served() -> bool:
        try:
            with Asker(address) as asker:
                return bool(asker.ask(Have(content))["complete"])
        except Answered, Lost:
            return False

    with Asker(address), Asker(address):
        wait_until(is_served, "one of the two has made room")


@pytest.mark.parametrize("greet", [False, True])
def test_silence_is_not_borne_for_ever(
    world: World, monkeypatch: pytest.MonkeyPatch, greet: bool
) -> None:
    """Broken if silent connections hold threads until the process ends."""
    limits = replace(QUICK, idle_timeout_s=0.1 if greet else 3600.0)
    world.seed(world.random_file(1), limits=limits)
    # The seeder's admission has read its limit by now, so only the connection gets this one.
    tune(monkeypatch, hello_timeout_s=3600.0 if greet else 0.1)
    asker = Asker(world.seeders["seeder"].address, greet=greet)
    with asker, pytest.raises(Lost, match="closed"):
        asker.link.receive_frame(100)


def test_a_reader_that_takes_nothing_is_closed(world: World) -> None:
    """Broken if a peer that asks and never reads holds a thread for ever."""
    path = world.directory / "large"
    with path.open("wb") as file:
        file.truncate(64 * 1024 * 1024)
    content = world.seed(path, piece_bytes=512 * 1024, limits=replace(QUICK, send_timeout_s=0.1))
    seeder = world.seeders["seeder"]
    with Asker(seeder.address) as asker:
        frames = [messages.encode_request(n, GetPieces(content, 0, 32)) for n in range(1, 5)]
        asker.link.send(b"".join(frames))
        wait_until(lambda: "0 connections" in repr(seeder), "the seeder closed it")


def test_who_reads_nothing_takes_nothing_from_other_addresses(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: without certificates, one machine with many connections keeps a seeder to itself."""
    # With the usual times, the others only wait for a while.
    tune(monkeypatch, slot_idle_s=3600.0, slot_turn_s=3600.0, turn_s=3600.0)
    path = world.directory / "large"
    with path.open("wb") as file:
        file.truncate(64 * 1024 * 1024)
    piece = 512 * 1024
    greedy = uplink.SENDING_MAX
    limits = replace(QUICK, upload_slots_max=greedy)
    content = world.seed(path, piece_bytes=piece, limits=limits)
    host, port = dataclasses.astuple(world.seeders["seeder"].address)
    with ExitStack() as stack:
        for _ in range(greedy):
            reader = stack.enter_context(
                socket.create_connection((host, port), LIMIT_S, source_address=("127.0.0.2", 0))
            )
            hello = messages.encode_request(0, Hello(PEER_PROTOCOL_VERSION, "greedy"))
            reader.sendall(hello + messages.encode_request(1, GetPieces(content, 0, 32)))
            assert reader.recv(1024, socket.MSG_WAITALL), "it is sent pieces"
        with Asker(Address(host, port)) as asker:
            for first in range(8):
                assert asker.ask(GetPieces(content, first, 1))["bytes"] == piece
                assert asker.payload(piece) == bytes(piece)


def test_it_survives_running_out_of_descriptors(
    world: World, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken if a moment without descriptors ends the accepting thread for good."""
    path = world.random_file(1)
    content = world.seed(path)
    real, failures = socket.socket.accept, []

    def accept(listener: socket.socket) -> tuple[socket.socket, object]:
        connection, remote = real(listener)
        if not failures:
            failures.append(1)
            connection.close()
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
        return connection, remote

    monkeypatch.setattr(socket.socket, "accept", accept)
    address = world.seeders["seeder"].address
    # The thread is in the real accept: this one is taken by it, or refused by ours.
    for _ in range(3):
        try:
            with Asker(address) as asker:
                assert asker.ask(Have(content))["complete"] is True
        except Lost:
            continue
    assert failures
    assert "Too many open files" in caplog.text


def test_addresses_beyond_this_machine_are_refused() -> None:
    """Broken if a peer serves the whole network without being asked to."""
    with pytest.raises(BadRequest, match=r"0\.0\.0\.0:0 is not a loopback.*--insecure"):
        Seeder("a", {}, Address("0.0.0.0", 0))
    seeder = Seeder("a", {}, Address("0.0.0.0", 0), insecure=True)
    seeder.close()


def test_a_port_in_use_is_a_clear_error() -> None:
    """Broken if a taken port ends in a traceback, or in two seeders on one port."""
    seeder = Seeder("a", {}, Address("127.0.0.1", 0))
    try:
        with pytest.raises(LocalError, match=r"cannot listen on .*Address already in use"):
            Seeder("b", {}, seeder.address)
    finally:
        seeder.close()
