"""New authorities for a cluster that runs: what the old ones are still good for, and that a removed
tracker, which has their keys, is left with nothing."""

from __future__ import annotations

import shutil
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

import pytest
from authorities import Authorities
from fake_tracker import FakeTracker
from patient import patient_client
from patient_status import patient_status  # noqa: F401 a fixture
from waiting import wait_until

from peer.transfer.protocol.channel import Channel
from peer.transfer.protocol.tls import PeerTls
from tracker_raft import Cluster, Conflict, Forbidden, RotateMode, TrackerClient
from tracker_raft.client.trust.joining import Joined, ensure_joined, join_cluster
from tracker_raft.client.trust.verification import Verification
from tracker_raft.errors import P2PError
from tracker_raft.identity import credentials
from tracker_raft.identity.authority import Authority
from tracker_raft.identity.credentials import Credentials, Trust, read
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.principal import AccessRole
from tracker_raft.protocol.signatures import Signature
from tracker_raft.settings import PieceEncryption

WAIT_S = 60.0


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster.up(3, secure=True, deadline_s=WAIT_S) as made:
        yield made


def operator(cluster: Cluster) -> TrackerClient:
    return patient_client(cluster.endpoints, identity=cluster.identity)


@pytest.mark.full
def test_a_local_cluster_is_reached_after_another_operator_replaced_its_authorities(
    cluster, tmp_path
):
    with operator(cluster) as boss:
        other = join_cluster(JoinToken.parse(boss.join_line("operator")), tmp_path / "bob", "bob")
    with patient_client(cluster.endpoints, identity=other) as bob:
        state = bob.rotate_authorities(RotateMode.NOW, deadline_s=WAIT_S)
    assert cluster.leader(deadline_s=WAIT_S) in cluster.nodes
    assert cluster.identity.authority.hex() == state.id


@pytest.mark.full
def test_clients_and_join_lines_go_on_through_a_replacement(
    cluster: Cluster, tmp_path: Path
) -> None:
    """Broken: after 'rotate-ca' everybody has to join again, a line in a mail is void for no
    reason, or a tracker that is started with its old line does not start."""
    with operator(cluster) as boss:
        line = JoinToken.parse(boss.join_line(AccessRole.PUBLISHER, uses=9))
        ann, bob = (join_cluster(line, tmp_path / name, name) for name in ("ann", "bob"))
        with patient_client(cluster.endpoints, identity=ann) as client:
            client.list()
            before = boss.authorities()
            state = boss.rotate_authorities(deadline_s=WAIT_S)
            assert state.id != before.id and state.earlier_s and state.earlier_s > 7 * 86_400
            with pytest.raises(Conflict, match="--finish"):
                boss.rotate_authorities()
            client.list()
            with patient_client(cluster.endpoints, identity=bob) as again:
                again.list()
            assert bob.authority.hex() == state.id  # renewed as soon as it connects
            late = join_cluster(line, tmp_path / "late", "late")  # which names the old authority
            assert late.is_of(line.authority) and late.authority.hex() == state.id
            boss.rotate_authorities(RotateMode.FINISH, deadline_s=WAIT_S)
            client.list()  # its connections were closed, and its certificate is refused
            assert ann.authority.hex() == state.id and ann.principal.name == "ann"
        assert (boss.authorities().earlier_s, boss.authorities().id) == (None, state.id)
        with pytest.raises(Forbidden, match="has replaced its authorities"):
            join_cluster(line, tmp_path / "eve", "eve")
        assert ann.is_of(line.authority)  # so 'join' and 'node --join' with it change nothing


@pytest.mark.full
def test_a_slow_caller_gets_the_state_after_the_replacement(monkeypatch) -> None:
    """Broken: 'rotate-ca' does not say for how long the old authorities count."""
    with Cluster.up(1, secure=True, deadline_s=WAIT_S) as cluster, operator(cluster) as boss:
        all_use = boss._all_use

        def late(*asked: str) -> bool:
            wait_until(partial(all_use, *asked), "the tracker uses the new authorities")
            return True

        monkeypatch.setattr(boss, "_all_use", late)
        state = boss.rotate_authorities(deadline_s=WAIT_S)
    assert state.in_use == state.id and state.earlier_s


@pytest.mark.full
def test_a_host_that_was_off_joins_with_a_line_of_the_new_authority(tmp_path: Path) -> None:
    """Broken: its service never starts, because the line seems to be of another cluster."""
    with Cluster.up(1, secure=True, deadline_s=WAIT_S) as cluster, operator(cluster) as boss:
        ann = join_cluster(JoinToken.parse(boss.join_line()), tmp_path / "ann", "ann")
        boss.rotate_authorities(RotateMode.NOW, deadline_s=WAIT_S)
        line = JoinToken.parse(boss.join_line())
        again, how = ensure_joined(line, ann.directory, "ann")
        assert (how, again.principal) == (Joined.RENEWED, ann.principal)
        assert again.authority == line.authority
        stranger = Authorities(tmp_path).credentials(AccessRole.READER, "eve")
        with pytest.raises(Conflict, match="another cluster"):
            ensure_joined(line, stranger.directory, "eve")


@pytest.mark.full
def test_signatures_hold_through_a_replacement(cluster: Cluster, tmp_path: Path) -> None:
    """Broken: after 'rotate-ca' publishers look like strangers, or what they published before can
    no longer be fetched."""
    numbers = {"size": 1, "manifest_bytes": 1, "piece_bytes": 1 << 14}
    with operator(cluster) as boss:
        line = JoinToken.parse(boss.join_line(AccessRole.PUBLISHER))
        ann = join_cluster(line, tmp_path / "ann", "ann")
        early = Verification(ann, None)
        with patient_client(cluster.endpoints, identity=ann) as client:
            client.publish("a", content=bytes(32), **numbers)
            early.check(client.lookup("a"), "a")
            boss.rotate_authorities(deadline_s=WAIT_S)
            boss.rotate_authorities(RotateMode.FINISH, deadline_s=WAIT_S)
            client.list()
            client.publish("a", content=b"a" * 32, replace=True, **numbers)
            line = JoinToken.parse(boss.join_line(AccessRole.READER))
            late = Verification(join_cluster(line, tmp_path / "late", "late"), None)
            for verification in (early, late):
                for asked in ("a", "a@v1"):
                    verification.check(client.lookup(asked), asked)
        signed = [Signature.parse(one.signature).cluster for one in boss.versions("a")]
        assert len({*signed}) == 2


@pytest.mark.full
def test_two_replacements_at_the_same_time_are_one(cluster: Cluster) -> None:
    """Broken: of two operators who replace the authorities, one waits in vain."""

    def rotate(boss: TrackerClient) -> str:
        with suppress(Conflict):  # if it asks when the other one is done
            boss.rotate_authorities(deadline_s=WAIT_S)
        return boss.authorities().id

    with operator(cluster) as ann, operator(cluster) as bob, ThreadPoolExecutor() as pool:
        before = ann.authorities().id
        one, other = pool.map(rotate, (ann, bob))
        assert one == other != before


def refusal(work: Callable[[], object]) -> str:
    try:
        work()
    except (OSError, P2PError) as error:
        return str(error)
    raise AssertionError("it was accepted")


def why_refused(honest: PeerTls, forged: PeerTls, *, accepts: bool) -> str:
    """What ``honest`` says of a connection with ``forged``. ``accepts``: it was not the one that
    connected."""
    ends = socket.socketpair()

    def pose() -> None:
        with closing(ends[1]), suppress(OSError, P2PError):
            forged.open(Channel(ends[1]), WAIT_S, accepted=not accepts).close()

    with ThreadPoolExecutor(1) as pool:
        pool.submit(pose)
        with closing(ends[0]):
            return refusal(lambda: honest.open(Channel(ends[0]), WAIT_S, accepted=accepts))


@pytest.mark.full
def test_a_removed_tracker_is_left_with_nothing(cluster: Cluster, tmp_path: Path) -> None:
    """Broken: whoever took over a tracker once admits itself for ever, as anybody."""
    removed, member = "n3", "n1"
    with operator(cluster) as boss:
        wait_until(
            lambda: removed in {one.name for one in boss.certificates()}, "the log knows its key"
        )
        ann = join_cluster(JoinToken.parse(boss.join_line("publisher")), tmp_path / "ann", "ann")
        stolen = tmp_path / "stolen"
        shutil.copytree(cluster.data_dir / removed / credentials.DIRECTORY, stolen)
        own, line = Credentials(stolen), JoinToken.parse(boss.join_line(AccessRole.OPERATOR))
        forger = Authorities(tmp_path / "forged")
        forger.trackers, forger.clients = (
            Authority(read(stolen / trust), read(stolen / trust.key_name)) for trust in Trust
        )
        forged = [
            forger.credentials(role, name)
            for role, name in (
                (AccessRole.TRACKER, member),
                (AccessRole.OPERATOR, "boss"),
                (AccessRole.READER, "ann"),
            )
        ]
        endpoints = [place.endpoint for place in cluster.layout.nodes if place.node != removed]
        with patient_client(endpoints, identity=forged[1]) as client:
            client.status()  # as long as the old authorities count
            cluster.remove_node(removed)
            boss.rotate_authorities(RotateMode.NOW, deadline_s=WAIT_S)
            with pytest.raises(P2PError):
                client.status()
        for one in (own, *forged):
            with patient_client(endpoints, identity=one) as client:
                assert "refused this certificate" in refusal(client.list)
        with pytest.raises(P2PError):
            join_cluster(line, tmp_path / "joined", "eve")
        for place in cluster.layout.nodes:
            connection = socket.create_connection(("127.0.0.1", place.raft.port), WAIT_S)
            with forged[0].client(Trust.TRACKERS).wrap_socket(connection) as link:
                assert "UNKNOWN_CA" in refusal(partial(link.recv, 1))

        with patient_client(endpoints, identity=ann) as client:
            client.list()  # which renews its certificate
        with (
            FakeTracker(tls=forged[0].server(Trust.CLIENTS)) as impostor,
            patient_client([impostor.address], identity=ann) as client,
        ):
            assert "another cluster" in refusal(client.list)
            assert not impostor.requests
        for accepts in (True, False):
            sides = (PeerTls(one, PieceEncryption.TLS) for one in (ann, forged[2]))
            text = why_refused(*sides, accepts=accepts)
            assert "another cluster" in text
        assert {one.name for one in boss.certificates() if one.revoked} == {removed}
