"""Pieces that travel encrypted: who decides that, and what somebody on the network can do."""

from __future__ import annotations

import datetime
import itertools
import os
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
from authorities import NOW
from certified_client import CertifiedPeers
from destinations import needs_root
from middle import Change, Middle
from peer_world import Gate, quota, small_pieces
from waiting import LIMIT_S

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.limits import PEER_PROTOCOL_VERSION
from peer.progress import AgentProgress, Progress
from peer.transfer.download import downloader
from peer.transfer.protocol.channel import Channel, TlsChannel
from peer.transfer.protocol.connection import Lost, PeerConnection
from peer.transfer.protocol.messages import Hello, encode_request, parse_reply
from peer.transfer.protocol.tls import PeerTls
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.config import Address
from tracker_raft.errors import Forbidden
from tracker_raft.identity.principal import AccessRole
from tracker_raft.settings import PieceEncryption
from tracker_raft.support.net.same_machine import CLEAR, ENCRYPTED

MIB = 1024 * 1024
TLS, AUTO = PieceEncryption.TLS, PieceEncryption.AUTO


@pytest.fixture(autouse=True)
def quickly() -> Iterator[None]:
    with small_pieces():
        yield


@pytest.fixture
def cluster(tmp_path: Path) -> CertifiedPeers:
    return CertifiedPeers(tmp_path / "cluster")


def meet(
    accepting: PeerTls, connecting: PeerTls, change: Change = lambda number, data: data
) -> tuple[Channel | BaseException, Channel | BaseException]:
    """What both sides have after the handshake."""

    def either(tls: PeerTls, channel: Channel, accepted: bool) -> Channel | BaseException:
        try:
            return tls.open(channel, LIMIT_S, accepted=accepted)
        except (OSError, Forbidden) as error:
            channel.close()
            return error

    with ExitStack() as ends, ThreadPoolExecutor(1) as pool:
        listener = ends.enter_context(socket.create_server(("127.0.0.1", 0)))
        middle = ends.enter_context(Middle(Address(*listener.getsockname()), change))
        there = socket.create_connection((middle.address.host, middle.address.port))
        other = pool.submit(either, accepting, Channel(listener.accept()[0]), True)
        found = other, either(connecting, Channel(there), False)
        for channel in (found[0].result(), found[1]):
            if isinstance(channel, Channel):
                channel.close()
        return found[0].result(), found[1]


@pytest.mark.parametrize("here", [True, False])
def test_the_stricter_side_decides(
    cluster: CertifiedPeers, monkeypatch: pytest.MonkeyPatch, here: bool
) -> None:
    """Broken: pieces cross a network in the clear though one side forbids it; or both sides expect
    something else of the connection; or one machine encrypts for itself."""
    monkeypatch.setattr(Channel, "stays_here", here)
    ann, bob = cluster.user("ann"), cluster.user("bob")
    for settings in itertools.product(PieceEncryption, repeat=2):
        strict = {TLS} if here else {TLS, AUTO}
        sides = meet(*(PeerTls(who, one) for who, one in zip((ann, bob), settings, strict=True)))
        found = [isinstance(side, TlsChannel) for side in sides]
        assert found == [not strict.isdisjoint(settings)] * 2, settings
        assert [side.principal for side in sides] == [bob.principal, ann.principal]  # type: ignore[union-attr]


def test_nobody_on_the_way_talks_them_out_of_it(cluster: CertifiedPeers) -> None:
    """Broken: whoever can change packets turns encryption off."""
    offered, wanted = ENCRYPTED.encode(), CLEAR.encode()
    assert len(offered) == len(wanted)
    accepting = PeerTls(cluster.user("ann"), PieceEncryption.CLEAR)
    connecting = PeerTls(cluster.user("bob"), TLS)
    sides = meet(accepting, connecting, lambda number, data: data.replace(offered, wanted))
    assert not any(isinstance(side, Channel) for side in sides), sides


def through(
    cluster: CertifiedPeers,
    shared: Path,
    copy: Path,
    pieces: str,
    change: Change = lambda number, data: data,
    user: int | None = None,
) -> tuple[Middle, tuple[str, ...]]:
    """Fetch ``shared`` through somebody on the way; who was banned for it."""
    with cluster.peer(cluster.user("ann"), pieces=pieces) as sharing:
        content = sharing.share(shared, copy.name).record.content
        address = sharing.address
        assert address is not None
        with Middle(address, change, user) as middle:
            SwarmClient(cluster.trackers).join(
                sharing.id, str(middle.address), content, complete=True
            )
            with cluster.peer(cluster.user("bob")) as fetching:
                fetched = fetching.fetch(copy.name, copy)
            return middle, fetched.banned


@pytest.mark.full
def test_a_listener_sees_no_piece(cluster: CertifiedPeers, tmp_path: Path) -> None:
    """Broken: with 'tls' the pieces, or the names of contents, cross the network in the clear."""
    secret = os.urandom(32)
    (tmp_path / "f").write_bytes(secret * 100_000)
    (tmp_path / "small").write_bytes(secret)
    for name in ("f", "small"):
        for pieces in ("clear", "tls"):
            copy = tmp_path / f"{name}-{pieces}"
            middle, _ = through(cluster, tmp_path / name, copy, pieces)
            assert copy.read_bytes() == (tmp_path / name).read_bytes()
            content = cluster.trackers.lookup(copy.name).content
            seen = [secret in middle.seen, content in middle.seen]
            assert seen == [pieces == "clear"] * 2


@needs_root
def test_another_user_of_the_machine_sees_no_piece(cluster: CertifiedPeers, tmp_path: Path) -> None:
    """Broken: who gets the port that a peer had before passes the handshakes on to another peer,
    and reads what both send, or goes on in the place of one."""
    secret = os.urandom(32)
    (tmp_path / "f").write_bytes(secret * 1000)
    for user in (os.geteuid(), 65534):
        copy = tmp_path / f"of-{user}"
        middle, _ = through(cluster, tmp_path / "f", copy, "auto", user=user)
        assert copy.read_bytes() == (tmp_path / "f").read_bytes()
        assert (secret in middle.seen) == (user == os.geteuid())


def test_changed_data_ends_the_connection_and_not_the_fetch(
    cluster: CertifiedPeers, tmp_path: Path
) -> None:
    """Broken: somebody on the way has an honest peer banned, or puts data of its own into a
    fetch."""
    (tmp_path / "f").write_bytes(os.urandom(3 * MIB))
    changed = itertools.count()

    def inject(number: int, data: bytes) -> bytes:
        if number > 2 or len(data) < 10_000:  # both connections, once pieces arrive
            return data
        next(changed)
        return data[:5000] + b"\x17\x03\x03\x00\x05hello" + data[5000:]

    _, banned = through(cluster, tmp_path / "f", tmp_path / "copy", "tls", inject)
    assert next(changed) > 0
    assert banned == ()
    assert (tmp_path / "copy").read_bytes() == (tmp_path / "f").read_bytes()


@pytest.mark.parametrize("pieces", ["clear", "tls"])
@pytest.mark.parametrize(("days", "reason"), [(-30, "expired"), (1, "compare the clocks")])
def test_a_refused_certificate_is_named(
    cluster: CertifiedPeers, tmp_path: Path, pieces: str, days: int, reason: str
) -> None:
    """Broken: with a clock that is a day off, connections just break, and nobody learns why."""
    issued = NOW + datetime.timedelta(days=days)
    late = cluster.authorities.credentials(AccessRole.READER, f"late{days}", issued)
    (tmp_path / "f").write_bytes(b"x")
    with cluster.peer(cluster.user("ann"), pieces=pieces) as sharing:
        address = sharing.share(tmp_path / "f", f"{pieces}{days}").address
        link = PeerConnection.connect(
            address, connect_timeout_s=LIMIT_S, progress_timeout_s=LIMIT_S, progress_bytes_min=1
        )
        try:
            with pytest.raises(Lost, match=f"refused this certificate.*{reason}"):
                link.identify(PeerTls(late, PieceEncryption(pieces)))
                link.send(encode_request(0, Hello(PEER_PROTOCOL_VERSION, "p")))
                parse_reply(0, link.receive_frame())
        finally:
            link.close()


@pytest.mark.full
def test_peers_trade_over_encrypted_connections(cluster: CertifiedPeers, tmp_path: Path) -> None:
    """Broken: announcements, which another thread sends, disturb what a connection receives."""
    (tmp_path / "f").write_bytes(os.urandom(16 * MIB))
    with ExitStack() as ends, ThreadPoolExecutor() as pool:
        sharing = ends.enter_context(cluster.peer(cluster.user("ann"), pieces="tls"))
        sharing.share(tmp_path / "f", "traded")
        peers: list[Peer] = [
            ends.enter_context(cluster.peer(cluster.user(name), pieces="tls"))
            for name in ("bob", "zoe", "eve")
        ]
        has_half = quota(8 * MIB)
        Gate(
            holds=lambda upload: has_half(upload) and not any(peer.bytes_served for peer in peers)
        ).hold(parts_of(sharing).service.start().seeder)
        fetches = [
            pool.submit(peer.fetch, "traded", tmp_path / f"copy{number}", seed=True)
            for number, peer in enumerate(peers)
        ]
        fetched = [one.result() for one in fetches]
    assert all(one.path.read_bytes() == (tmp_path / "f").read_bytes() for one in fetched)
    assert not any(one.banned for one in fetched)
    assert sum(peer.bytes_served for peer in peers) > 0


def test_an_agents_download_says_that_a_certificate_keeps_it_from_its_source(
    cluster: CertifiedPeers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a push from a machine with such a certificate stands at 0 % without a reason."""
    monkeypatch.setattr(downloader, "RepairablePieces", object)  # every download reports as one
    early = cluster.authorities.credentials(AccessRole.READER, "ann", NOW + datetime.timedelta(1))
    (tmp_path / "f").write_bytes(b"x")

    def stop_at_trouble(moment: Progress) -> None:
        if isinstance(moment, AgentProgress) and moment.trouble:
            raise LookupError(moment.trouble)

    with cluster.peer(early) as sharing, cluster.peer(cluster.user("bob")) as fetching:
        sharing.share(tmp_path / "f", "early")
        with pytest.raises(LookupError, match=r"the peer at .* not valid yet: compare the clocks"):
            fetching.fetch("early", tmp_path / "copy", progress=stop_at_trouble)
