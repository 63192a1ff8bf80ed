"""Peers that cannot be connected to, and those that ask them to come."""

from __future__ import annotations

import os
import re
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from absent_peers import absent, remember
from asker import Asker, refusal
from fake_tracker import dead_address
from inviting_client import InvitingClient
from peer_world import QUICK, Gate, no_source, small_pieces
from waiting import LIMIT_S, wait_until

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.progress import Progress
from peer.transfer.announce.invited import CONNECTING_HOST_MAX
from peer.transfer.download.giving_up import LISTEN
from peer.transfer.protocol.messages import Have, Invited
from peer.transfer.swarm import budget
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.config import Address
from tracker_raft.errors import NotFound
from tracker_raft.protocol import wire
from tracker_raft.protocol.swarm import token_for

MIB = 1024 * 1024


@pytest.fixture(autouse=True)
def quickly() -> Iterator[None]:
    with small_pieces():
        yield


@pytest.fixture
def trackers() -> InvitingClient:
    return InvitingClient()


@pytest.fixture
def hidden(trackers: InvitingClient, tmp_path: Path) -> Iterator[Peer]:
    """A peer that shares ``f`` as ``n`` and says an address at which nobody answers."""
    (tmp_path / "f").write_bytes(os.urandom(3 * MIB))
    told = str(dead_address())
    with Peer(client=trackers, peer_id="hidden", advertise=told, limits=QUICK) as peer:
        peer.share(tmp_path / "f", "n")
        wait_until(lambda: "hidden" in trackers.feeds, "it listens for invitations")
        yield peer


def test_a_seeder_that_cannot_be_reached_comes(
    trackers: InvitingClient, hidden: Peer, tmp_path: Path
) -> None:
    """Broken if whoever is behind a router serves nobody."""
    with Peer(client=trackers, limits=QUICK) as other:
        fetched = other.fetch("n", tmp_path / "copy")
    assert (tmp_path / "copy").read_bytes() == (tmp_path / "f").read_bytes()
    assert fetched.bytes_by_peer == (("hidden", 3 * MIB),)


def test_a_seeder_that_comes_is_not_absent(
    trackers: InvitingClient, hidden: Peer, tmp_path: Path
) -> None:
    """Broken if a peer behind a router counts as dead, or is not invited once it has."""
    (record,) = trackers.peers(trackers.lookup("n").content).peers
    with Peer(client=trackers, limits=QUICK) as other:
        remember(other, record)
        other.fetch("n", tmp_path / "copy")
        assert absent(other, record) == {}


def test_a_peer_that_connects_for_anything_is_not_absent(
    trackers: InvitingClient, hidden: Peer, tmp_path: Path
) -> None:
    """Broken if only an answer to a running download counts as a sign of life."""
    (record,) = trackers.peers(trackers.lookup("n").content).peers
    (tmp_path / "own").write_bytes(b"own")
    with Peer(client=trackers, limits=QUICK) as other:
        other.share(tmp_path / "own", "own")
        other.fetch("n", tmp_path / "copy")
        parts_of(other).fetcher.sources.pool.missed(record, time.monotonic(), time.monotonic())
        assert absent(other, record)
        hidden.fetch("own", tmp_path / "taken")
        assert absent(other, record) == {}


def test_it_comes_again_when_the_connection_is_lost(
    trackers: InvitingClient, hidden: Peer, tmp_path: Path
) -> None:
    """Broken if one lost connection ends what no other peer can give."""
    seeder = parts_of(hidden).service.start().seeder
    sessions, gate = seeder._sessions, Gate(runs=1).hold(seeder)
    cut = threading.Event()

    def cut_once(moment: Progress) -> None:
        if not cut.is_set() and 0 < moment.bytes_done < moment.bytes_total:
            cut.set()
            for session in list(sessions):
                session.abort()
            gate.open()

    with Peer(client=trackers, limits=QUICK) as other:
        other.fetch("n", tmp_path / "copy", progress=cut_once)
    assert cut.is_set()
    assert trackers.invited.count("hidden") >= 2
    assert (tmp_path / "copy").read_bytes() == (tmp_path / "f").read_bytes()


def test_who_can_be_reached_is_not_invited(
    trackers: InvitingClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if every fetch costs the trackers a question more; or if each peer of this machine
    asks them all the time whether anybody invites it."""
    monkeypatch.setattr(budget, "CONNECT_S", LIMIT_S)
    (tmp_path / "f").write_bytes(os.urandom(MIB))
    with Peer(client=trackers) as sharing, Peer(client=trackers, limits=QUICK) as other:
        sharing.share(tmp_path / "f", "n")
        other.fetch("n", tmp_path / "copy")
    assert (trackers.invited, trackers.feeds) == ([], {})


def test_nothing_but_a_hello_is_sent_to_what_is_no_peer(
    trackers: InvitingClient, hidden: Peer
) -> None:
    """Broken if an invitation makes peers say what others chose to a service of their choice."""
    with ExitStack() as ends:
        listener = ends.enter_context(socket.create_server(("127.0.0.1", 0)))
        listener.settimeout(LIMIT_S)
        address = Address("127.0.0.1", listener.getsockname()[1])
        SwarmClient(trackers).invite(["hidden"], str(address), b"FLUSHALL\r\nQUIT\r\n")
        connection = ends.enter_context(listener.accept()[0])
        connection.settimeout(LIMIT_S)
        decoder, heard = wire.FrameDecoder(65536), list[wire.Message]()
        while not heard:
            heard += decoder.feed(connection.recv(65536))
        assert heard == [{"op": "hello", "id": 0, "protocol": 1, "peer": "hidden"}]
        connection.sendall(b"-ERR unknown command\r\n")
        rest = b""
        while data := connection.recv(65536):
            rest += data
        assert rest == b""


def test_few_connections_are_made_at_a_time(trackers: InvitingClient, hidden: Peer) -> None:
    """Broken if who invites without end makes a peer connect without end."""
    with socket.create_server(("127.0.0.1", 0), backlog=64) as listener:  # it answers nobody
        address = str(Address("127.0.0.1", listener.getsockname()[1]))
        for _ in range(5 * CONNECTING_HOST_MAX):
            SwarmClient(trackers).invite(["hidden"], address, bytes(16))
        wait_until(lambda: not trackers.feeds["hidden"].told.unfinished_tasks, "all were looked at")
        names = [thread.name for thread in threading.enumerate()]
        assert names.count("peer-invited-connect") == CONNECTING_HOST_MAX


def test_nobody_comes_who_was_not_invited(trackers: InvitingClient, tmp_path: Path) -> None:
    """Broken if a stranger can put itself in the place of a peer, or end a connection of others."""
    (tmp_path / "f").write_bytes(os.urandom(MIB))
    with Peer(client=trackers) as sharing:
        shared = sharing.share(tmp_path / "f", "n")
        with Asker(shared.address) as asker:
            seeder = parts_of(sharing).service.start().seeder
            seeder.accept_invited(
                bytes(16), lambda peer, connection: pytest.fail(f"{peer} was taken in")
            )
            for token in (bytes(16), token_for(bytes(16), "another")):
                assert isinstance(refusal(asker, Invited(token)), NotFound)
            assert asker.ask(Have(shared.content))["complete"] is True


def test_who_serves_nobody_is_told_what_would_help(
    trackers: InvitingClient, hidden: Peer, tmp_path: Path
) -> None:
    """Broken if a fetch fails for want of a listening socket, and does not say so."""
    with Peer(client=trackers, limits=QUICK) as other, pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(parts_of(other).service), "is_of_use", False)
        with no_source(re.escape(LISTEN)):
            other.fetch("n", tmp_path / "copy", stall_timeout_s=0.2)
