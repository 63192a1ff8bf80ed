"""Peers of one cluster that may not have each other's contents, and what they try."""

from __future__ import annotations

import itertools
import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from certified_client import CertifiedPeers
from peer_world import Gate, no_source, small_pieces
from tuning import tune
from waiting import LIMIT_S, wait_until

from peer import Download, Progress
from peer.assembly.fetching_peer import parts_of
from peer.limits import PEER_PROTOCOL_VERSION
from peer.transfer.download import downloader
from peer.transfer.protocol.connection import PeerConnection
from peer.transfer.protocol.messages import (
    Answered,
    GetManifest,
    GetPieces,
    Have,
    Hello,
    ShowTicket,
    encode_request,
    parse_have,
    parse_reply,
)
from peer.transfer.protocol.tls import PeerTls
from peer.transfer.swarm import reach
from peer.transfer.swarm.known_peers import KnownPeers
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.config import Address
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.principal import AccessRole
from tracker_raft.identity.tickets import LIFE_S, RENEW_S, TicketSigner
from tracker_raft.protocol.records import PeerRecord

MIB = 1024 * 1024


@pytest.fixture(autouse=True)
def quickly() -> Iterator[None]:
    with small_pieces():
        yield


@pytest.fixture
def cluster(tmp_path: Path) -> CertifiedPeers:
    return CertifiedPeers(tmp_path / "cluster")


class Asker:
    """Somebody with a certificate, who asks for what it likes."""

    def __init__(self, address: Address, identity: Credentials, peer: str = "p") -> None:
        self._link = PeerConnection.connect(
            address, connect_timeout_s=LIMIT_S, progress_timeout_s=LIMIT_S, progress_bytes_min=1
        )
        self._link.identify(PeerTls(identity))
        self._link.send(encode_request(0, Hello(PEER_PROTOCOL_VERSION, peer)))
        parse_reply(0, self._link.receive_frame())

    def __enter__(self) -> Asker:
        return self

    def __exit__(self, *exc: object) -> None:
        self._link.close()

    def show(self, content: bytes, ticket: bytes) -> None:
        self._link.send(encode_request(0, ShowTicket(content, ticket)))

    def named(self, content: bytes) -> list[PeerRecord]:
        """The peers that it names to one that can be reached."""
        self._link.send(encode_request(1, Have(content, True, "10.0.0.1:1")))
        return parse_have(parse_reply(1, self._link.receive_frame()), 1).exchanged

    def answers(self, content: bytes) -> list[str]:
        """To everything that one can ask about a content."""
        found = []
        for operation in (Have(content, True, "10.0.0.1:1"), GetManifest(content),
                          GetPieces(content, 0, 1)):  # fmt: skip
            self._link.send(encode_request(1, operation))
            try:
                result = parse_reply(1, self._link.receive_frame())
                self._link.receive_into(memoryview(bytearray(result.get("bytes", 0))))
                found.append("ok")
            except Answered as error:
                found.append(str(error))
        return found


def test_without_a_valid_ticket_every_content_is_unknown(
    cluster: CertifiedPeers, tmp_path: Path
) -> None:
    """Broken: who knows a content id gets its pieces, or learns that they are here."""
    (tmp_path / "f").write_bytes(os.urandom(1000))
    (tmp_path / "g").write_bytes(os.urandom(1000))
    eve, bob = cluster.user("eve"), cluster.user("bob")
    sign = cluster.office.signer.sign
    with cluster.peer(cluster.user("ann")) as sharing:
        shared = sharing.share(tmp_path / "f", "f")
        wanted, other = shared.record.content, sharing.share(tmp_path / "g", "g").record.content
        good = sign(wanted, eve.principal.key, 0)
        stranger = CertifiedPeers(tmp_path / "another").office.signer
        hostile = {
            "none": b"",
            "that of bob": sign(wanted, bob.principal.key, 0),
            "for another content": sign(other, eve.principal.key, 0),
            "of another cluster": stranger.sign(wanted, eve.principal.key, 0),
            "changed": good[:-1] + bytes([good[-1] ^ 1]),
            "prolonged": sign(wanted, eve.principal.key, 10**12)[:8] + good[8:],
        }
        for what, ticket in hostile.items():
            with Asker(shared.address, eve) as asker:
                asker.show(wanted, ticket)
                asker.show(bytes(32), ticket)
                unknown = asker.answers(bytes(32))
                assert (
                    unknown == [f"answered not_found: content {'00' * 32} is not served here"] * 3
                )
                mine = [text.replace("00" * 32, wanted.hex()) for text in unknown]
                assert asker.answers(wanted) == mine, what
        with Asker(shared.address, eve) as asker:
            asker.show(wanted, good)
            assert asker.answers(wanted) == ["ok"] * 3
            assert asker.answers(other) != ["ok"] * 3
            cluster.now_s = LIFE_S + 1
            assert asker.answers(wanted) == mine, "also on a connection that is open"
        with Asker(shared.address, eve) as asker:
            asker.show(wanted, good)
            assert asker.answers(wanted) == mine, "replayed"


def test_who_gets_no_ticket_fetches_nothing_and_is_told_why(
    cluster: CertifiedPeers, tmp_path: Path
) -> None:
    """Broken: a closed namespace is open to all who saw it once, or a user waits for peers that
    refuse it and does not learn the reason."""
    (tmp_path / "f").write_bytes(os.urandom(MIB))
    eve = cluster.user("eve")
    cluster.office.denied.add(eve.principal.key)
    with cluster.peer(cluster.user("ann")) as sharing, cluster.peer(eve) as fetching:
        sharing.share(tmp_path / "f", "n")
        with no_source("gave no ticket: no name that you may read"):
            fetching.fetch("n", tmp_path / "copy", stall_timeout_s=0.2)
        assert sharing.bytes_served == 0


def test_a_ticket_of_a_new_tracker_is_accepted(cluster: CertifiedPeers, tmp_path: Path) -> None:
    """Broken: whoever asks a tracker that has just started gets nothing from peers that were there
    before it, until they renew their leases."""
    (tmp_path / "f").write_bytes(os.urandom(MIB))
    with cluster.peer(cluster.user("ann")) as sharing, cluster.peer(cluster.user("bob")) as peer:
        sharing.share(tmp_path / "f", "n")
        new = cluster.authorities.credentials(AccessRole.TRACKER, "n2")
        cluster.office.signer = TicketSigner(new)
        peer.fetch("n", tmp_path / "copy")
    assert (tmp_path / "copy").read_bytes() == (tmp_path / "f").read_bytes()


def test_a_seeder_has_time_to_learn_of_a_new_tracker(
    cluster: CertifiedPeers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a fetch gives the only seeder up while that still waits for its trackers."""
    monkeypatch.setattr(reach, "back_off_s", lambda *_: 0.0)
    monkeypatch.setattr(downloader, "TICK_S", 0.001)
    tune(monkeypatch, grace_s=0.0)
    (tmp_path / "f").write_bytes(os.urandom(1000))
    with cluster.peer(cluster.user("ann")) as sharing, cluster.peer(cluster.user("bob")) as peer:
        sharing.share(tmp_path / "f", "n")
        assert parts_of(sharing).fetcher.sources.tls is not None
        tickets, refusals = parts_of(sharing).fetcher.sources.tls.tickets, itertools.count(1)
        learn, new = tickets.learn, cluster.authorities.credentials(AccessRole.TRACKER, "n2")
        monkeypatch.setattr(tickets, "learn", lambda *_, **__: None)
        cluster.office.signer = signer = TicketSigner(new)

        def learn_late() -> None:
            if next(refusals) == 2 * reach.FRUITLESS_MAX:
                learn([signer.key], 0, is_new=True)

        tickets.on_unknown_signer = learn_late
        assert peer.fetch("n", tmp_path / "copy").bytes == 1000


def test_a_seeder_that_goes_on_refusing_the_ticket_is_given_up(
    cluster: CertifiedPeers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reach, "back_off_s", lambda *_: 0.0)
    monkeypatch.setattr(downloader, "TICK_S", 0.001)
    tune(monkeypatch, grace_s=0.0)
    real, hours = KnownPeers.refuses_for_s, itertools.count(step=3600)
    monkeypatch.setattr(
        KnownPeers, "refuses_for_s", lambda peers, one, _: real(peers, one, next(hours))
    )
    (tmp_path / "f").write_bytes(os.urandom(1000))
    with cluster.peer(cluster.user("ann")) as sharing, cluster.peer(cluster.user("bob")) as peer:
        sharing.share(tmp_path / "f", "n")
        assert parts_of(sharing).fetcher.sources.tls is not None
        monkeypatch.setattr(parts_of(sharing).fetcher.sources.tls.tickets, "check", lambda *_: None)
        with no_source("5 times in a row"):
            peer.fetch("n", tmp_path / "copy")


def test_what_has_no_name_is_for_ones_own_peers(cluster: CertifiedPeers, tmp_path: Path) -> None:
    """Broken: a user cannot move a file between two machines of the same key without a ticket."""
    (tmp_path / "f").write_bytes(os.urandom(MIB))
    ann = cluster.user("ann")
    cluster.office.denied.add(ann.principal.key)
    with cluster.peer(ann) as sharing, cluster.peer(ann) as fetching:
        sharing.share(tmp_path / "f", "n")
        assert fetching.fetch("n", tmp_path / "copy").bytes == MIB


@pytest.mark.full
def test_a_fetch_outlives_its_tickets_and_an_outage(
    cluster: CertifiedPeers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a download that takes longer than a ticket lasts stops in the middle, or one stops
    with the trackers."""
    # Each ticket may let all requests in flight pass, and pieces must be left after the last.
    monkeypatch.setattr("peer.transfer.swarm.parallel_connections.PEER_CONNECTIONS_MAX", 2)
    tune(monkeypatch, run_bytes_target=1, lengthens_runs=False)  # a piece for each request
    (tmp_path / "f").write_bytes(os.urandom(96 * MIB))
    started, left = list[Download](), list[float]()
    with (
        cluster.peer(cluster.user("ann")) as sharing,
        cluster.peer(cluster.user("bob")) as fetching,
    ):
        content = sharing.share(tmp_path / "f", "n").record.content
        seeder = parts_of(sharing).service.start().seeder
        gate = Gate().hold(seeder)
        seeder.on_left = lambda sent: left.append(cluster.now_s)
        assert parts_of(fetching).fetcher.sources.tls is not None
        tickets = parts_of(fetching).fetcher.sources.tls.tickets

        def pass_time(moment: Progress) -> None:
            """Whenever a new ticket was shown on every connection, until it is due again."""
            download = started[0]
            with download.changed:
                shown = {one._tickets.get(content) for one in download._connections._threads}
            if cluster.now_s > 2 * LIFE_S:
                cluster.trackers.away = True
                gate.open()
            elif tickets.is_due(content):
                return
            elif shown == {tickets.of(content)}:
                cluster.now_s += RENEW_S
            else:  # a ticket goes with the next request
                gate.allow(gate.waiting)

        fetching.fetch("n", tmp_path / "copy", progress=pass_time, on_start=started.append)
        fetching.close()
        wait_until(lambda: left and not seeder._sessions, "the connections have ended")
        assert cluster.trackers.away
        assert set(left) == {cluster.now_s}, "none ended before"
    assert (tmp_path / "copy").read_bytes() == (tmp_path / "f").read_bytes()


def test_peers_that_fetch_the_same_find_and_admit_each_other(
    cluster: CertifiedPeers, tmp_path: Path
) -> None:
    """Broken: with tickets every piece comes from the seeder, and a swarm is no faster than it."""
    (tmp_path / "f").write_bytes(os.urandom(2 * MIB))
    with (
        cluster.peer(cluster.user("ann")) as sharing,
        cluster.peer(cluster.user("bob")) as first,
        cluster.peer(cluster.user("zoe")) as second,
    ):
        sharing.share(tmp_path / "f", "n")
        first.fetch("n", tmp_path / "one", seed=True)
        sharing.close()
        fetched = second.fetch("n", tmp_path / "two")
    assert fetched.bytes_by_peer == ((first.id, 2 * MIB),)


def test_nobody_answers_for_a_peer_of_another_key(cluster: CertifiedPeers, tmp_path: Path) -> None:
    """Broken: whoever gets the address of an honest peer sends wrong pieces in its name, and it is
    banned for them."""
    (tmp_path / "f").write_bytes(os.urandom(1000))
    with cluster.peer(cluster.user("ann")) as ann, cluster.peer(cluster.user("eve")) as eve:
        eve.share(tmp_path / "f", "f")
        shared = ann.share(tmp_path / "f", "f")
        SwarmClient(cluster.trackers).leave(eve.id)
        content = shared.record.content
        SwarmClient(cluster.trackers).join(ann.id, str(eve.address), content, complete=True)
        with cluster.peer(cluster.user("bob")) as bob:
            with no_source("the address belongs to reader eve"):
                bob.fetch("f", tmp_path / "copy", stall_timeout_s=0.2)
            SwarmClient(cluster.trackers).join(ann.id, str(ann.address), content, complete=True)
            assert bob.fetch("f", tmp_path / "copy").bytes_by_peer == ((ann.id, 1000),)


def test_nobody_names_a_peer_of_another_key(cluster: CertifiedPeers, tmp_path: Path) -> None:
    """Broken: a reader sends those who fetch to its own address, in the name of an honest peer."""
    (tmp_path / "f").write_bytes(os.urandom(1000))
    eve = cluster.user("eve")
    with cluster.peer(cluster.user("ann")) as ann:
        shared = ann.share(tmp_path / "f", "f")
        content = shared.record.content
        ticket = cluster.office.signer.sign(content, eve.principal.key, 0)
        own = f"eve{eve.principal.peer_suffix}"
        with ExitStack() as ends:
            named = []
            for name in ("honest.0123456789abcdef", own, f"last{eve.principal.peer_suffix}"):
                asker = ends.enter_context(Asker(shared.address, eve, name))
                asker.show(content, ticket)
                named.append([record.peer for record in asker.named(content)])
        assert named == [[], [], [own]]
