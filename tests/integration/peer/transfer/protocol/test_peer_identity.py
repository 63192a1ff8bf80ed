"""Peers with an identity: whom they serve, whom they fetch from, and what follows the handshake."""

from __future__ import annotations

import datetime
import os
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from authorities import NOW, Authorities
from certified_client import TicketOffice
from fake_client import FakeClient
from hypothesis import given, settings
from hypothesis import strategies as st
from inviting_client import InvitingClient
from peer_world import QUICK, no_source, small_pieces
from ports import free_port
from tuning import tune
from waiting import LIMIT_S, wait_until

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.limits import PEER_PROTOCOL_VERSION
from peer.transfer.protocol.channel import Channel
from peer.transfer.protocol.connection import PeerConnection
from peer.transfer.protocol.messages import Hello, encode_request
from peer.transfer.protocol.tls import PeerTls
from peer.transfer.upload import bans
from peer.transfer.upload.seeder import Seeder
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.config import Address
from tracker_raft.errors import Forbidden
from tracker_raft.identity import authority, credentials
from tracker_raft.identity.principal import AccessRole
from tracker_raft.identity.tickets import TicketSigner
from tracker_raft.settings import PieceEncryption

MIB = 1024 * 1024
READER = AccessRole.READER


@pytest.fixture(autouse=True)
def quickly() -> Iterator[None]:
    with small_pieces():
        yield


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Authorities:
    return Authorities(tmp_path_factory.mktemp("cluster"))


@pytest.fixture(scope="module")
def other(tmp_path_factory: pytest.TempPathFactory) -> Authorities:
    return Authorities(tmp_path_factory.mktemp("other"))


@pytest.fixture
def office(cluster: Authorities) -> TicketOffice:
    return TicketOffice(TicketSigner(cluster.credentials(AccessRole.TRACKER, "n1")))


def test_peers_of_a_cluster_exchange_a_file(
    cluster: Authorities, office: TicketOffice, tmp_path: Path
) -> None:
    """Broken: with an identity nothing can be fetched, or other bytes arrive."""
    trackers = FakeClient()
    (tmp_path / "f").write_bytes(os.urandom(5 * MIB + 7))
    ann, n1 = cluster.credentials(READER, "ann"), cluster.credentials(AccessRole.TRACKER, "n1")
    with (
        Peer(client=office.seen_by(trackers, ann), peer_id="ann") as sharing,
        Peer(
            client=office.seen_by(trackers, n1)
        ) as fetching,  # trackers' certificates are good as well
    ):
        sharing.share(tmp_path / "f", "n")
        fetched = fetching.fetch("n", tmp_path / "copy")
    assert (tmp_path / "copy").read_bytes() == (tmp_path / "f").read_bytes()
    assert fetched.bytes_by_peer == ((sharing.id, 5 * MIB + 7),)


def test_strangers_are_passed_over(
    cluster: Authorities, other: Authorities, office: TicketOffice, tmp_path: Path
) -> None:
    """Broken: a peer without a certificate of the cluster gives or gets pieces, or holds up a
    fetch from the others."""
    trackers = FakeClient()
    (tmp_path / "f").write_bytes(os.urandom(3 * MIB))
    ann, bob = cluster.credentials(READER, "ann"), cluster.credentials(READER, "bob")
    eve = other.credentials(READER, "eve")
    with (
        Peer(client=trackers, peer_id="nobody", limits=QUICK) as nobody,
        Peer(client=office.seen_by(trackers, eve), peer_id="eve", limits=QUICK) as foreign,
        Peer(client=office.seen_by(trackers, ann), peer_id="ann", limits=QUICK) as sharing,
    ):
        for peer in (nobody, foreign, sharing):
            peer.share(tmp_path / "f", "n")
        with Peer(client=office.seen_by(trackers, bob), limits=QUICK) as fetching:
            fetched = fetching.fetch("n", tmp_path / "copy")
        assert fetched.bytes_by_peer == ((sharing.id, 3 * MIB),)
        for peer in (nobody, foreign):
            SwarmClient(trackers).leave(peer.id)
        wait_until(
            lambda: not parts_of(sharing).service.start().seeder.connections, "all is counted"
        )
        before = sharing.bytes_served
        for client, text in (
            (trackers, "serves only peers with a certificate of its cluster"),
            (office.seen_by(trackers, eve), "another cluster"),
        ):
            with (
                Peer(client=client, limits=QUICK) as stranger,
                no_source(text),
            ):
                stranger.fetch("n", tmp_path / "stolen", stall_timeout_s=0.2)
        assert sharing.bytes_served == before


@pytest.mark.parametrize("pieces", ["clear", "tls"])
def test_an_invited_peer_shows_its_certificate_too(
    cluster: Authorities, office: TicketOffice, tmp_path: Path, pieces: str
) -> None:
    """Broken: behind a router, peers of a cluster with identity cannot serve."""
    trackers = InvitingClient()
    (tmp_path / "f").write_bytes(os.urandom(MIB))
    ann, bob = cluster.credentials(READER, "ann"), cluster.credentials(READER, "bob")
    with Peer(
        client=office.seen_by(trackers, ann), peer_id="hidden", limits=QUICK,
        advertise=f"127.0.0.1:{free_port()}", pieces=pieces,
    ) as hidden:  # fmt: skip
        hidden.share(tmp_path / "f", "n")
        wait_until(lambda: hidden.id in trackers.feeds, "it listens for invitations")
        with Peer(client=office.seen_by(trackers, bob), limits=QUICK) as fetching:
            fetched = fetching.fetch("n", tmp_path / "copy")
    assert fetched.bytes_by_peer == ((hidden.id, MIB),)
    assert (tmp_path / "copy").read_bytes() == (tmp_path / "f").read_bytes()


@pytest.fixture(scope="module")
def ends(cluster: Authorities) -> tuple[PeerTls, PeerTls]:
    """The identities of the side that connects, and of the one that accepts."""
    a, b = (PeerTls(cluster.credentials(READER, name), PieceEncryption.CLEAR) for name in "ab")
    return a, b


@given(st.binary(max_size=40_000), st.binary(max_size=40_000))
@settings(max_examples=40)
def test_nothing_sent_after_the_handshake_is_lost(
    ends: tuple[PeerTls, PeerTls], there: bytes, back: bytes
) -> None:
    """Broken: the first message after the handshake vanishes in the buffers of the TLS library."""
    connecting, accepted = socket.socketpair()

    def receive(end: socket.socket, size: int) -> bytes:
        data = bytearray()
        while len(data) < size:
            data += end.recv(size - len(data))
        return bytes(data)

    def run(end: socket.socket, accepts: bool, sends: bytes, size: int) -> tuple[str, bytes]:
        principal = ends[accepts].open(Channel(end), LIMIT_S, accepted=accepts).principal
        end.sendall(sends)
        return str(principal and principal.name), receive(end, size)

    with connecting, accepted, ThreadPoolExecutor(1) as pool:
        other = pool.submit(run, accepted, True, back, len(there))
        assert run(connecting, False, there, len(back)) == ("b", back)
        assert other.result() == ("a", there)


def test_a_renewed_certificate_is_shown_at_once(
    cluster: Authorities, ends: tuple[PeerTls, PeerTls]
) -> None:
    """Broken: a peer that shares for weeks drops out of the swarm with its first certificate."""
    old = cluster.credentials(READER, "old", NOW - datetime.timedelta(days=30))
    sharing = PeerTls(old, PieceEncryption.CLEAR)

    def meet() -> str:
        connecting, accepted = socket.socketpair()
        with connecting, accepted, ThreadPoolExecutor(1) as pool:
            other = pool.submit(sharing.open, Channel(accepted), LIMIT_S, accepted=True)
            try:
                principal = ends[0].open(Channel(connecting), LIMIT_S).principal
                return str(principal and principal.name)
            finally:
                connecting.close()
                other.exception()

    with pytest.raises(Forbidden, match="has an expired certificate"):
        meet()
    request = authority.request_for(credentials.read(old.directory / credentials.KEY))
    old.renewed(cluster.clients.issue(request, READER, "old", NOW))
    assert meet() == "old"


def test_half_a_handshake_holds_nobody_up(
    ends: tuple[PeerTls, PeerTls], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a stranger that stops in the middle of a handshake keeps a peer from closing."""
    tune(monkeypatch, hello_timeout_s=3600.0)
    seeder = Seeder("a", {}, Address("127.0.0.1", 0), tls=ends[1])
    with socket.create_connection((seeder.address.host, seeder.address.port)) as stranger:
        stranger.sendall(b"\x16\x03\x01\x02\x00\x01")  # TLS begins so
        wait_until(lambda: bool(seeder._sessions), "the connection is accepted")
        closing = threading.Thread(target=seeder.close)
        closing.start()
        closing.join(LIMIT_S)
        assert not closing.is_alive()


def test_a_ban_is_for_a_key_and_not_for_all_behind_an_address(
    cluster: Authorities, ends: tuple[PeerTls, PeerTls], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: one defective peer bans everybody behind its router."""
    monkeypatch.setattr(bans, "BREACHES_MAX", 1)
    bad, good = (PeerTls(cluster.credentials(READER, name)) for name in ("bad", "good"))
    seeder = Seeder("a", {}, Address("127.0.0.1", 0), tls=ends[1])

    def ask(identity: PeerTls, data: bytes) -> object:
        peer = PeerConnection.connect(
            seeder.address,
            connect_timeout_s=LIMIT_S,
            progress_timeout_s=LIMIT_S,
            progress_bytes_min=1,
        )
        try:
            peer.identify(identity)
            peer.send(data)
            return peer.receive_frame().get("error")
        finally:
            peer.close()

    try:
        hello = encode_request(0, Hello(PEER_PROTOCOL_VERSION, "p"))
        assert ask(bad, b"\0\0\0\x01\xc1") == "bad_request"
        assert ask(bad, hello) == "forbidden"
        assert ask(good, hello) is None
    finally:
        seeder.close()
