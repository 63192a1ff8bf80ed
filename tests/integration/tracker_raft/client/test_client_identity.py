"""TrackerClient with an identity: whom it talks to, and what it says when that fails."""

from __future__ import annotations

import datetime
import random
import re
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from copy import replace
from pathlib import Path

import pytest
from authorities import NOW, Authorities
from fake_tracker import FakeTracker, fail
from patient import PATIENT, patient_client
from waiting import LIMIT_S, wait_until

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.transport import dial
from tracker_raft.config import Address
from tracker_raft.errors import Forbidden, NoLeader, NoTracker
from tracker_raft.identity import credentials
from tracker_raft.identity.credentials import Credentials, Trust
from tracker_raft.identity.principal import AccessRole
from tracker_raft.support.net.acceptor import TLS_REFUSAL

READER, TRACKER = AccessRole.READER, AccessRole.TRACKER
YEAR = datetime.timedelta(days=365)
SOON = replace(PATIENT, deadline_s=0.5)


@pytest.fixture
def cluster(tmp_path: Path) -> Authorities:
    return Authorities(tmp_path / "a")


def accepting(tracker: Credentials) -> ssl.SSLContext:
    return tracker.server(Trust.CLIENTS)


def test_each_side_knows_the_other_and_one_connection_serves_many_calls(
    cluster: Authorities,
) -> None:
    """Broken: a client with a certificate cannot use its cluster, or shakes hands for each call."""
    tls = accepting(cluster.credentials(TRACKER, "n1"))
    ann = cluster.credentials(READER, "ann").directory
    with FakeTracker(tls=tls) as one, patient_client([one.address], identity=ann) as client:
        for _ in range(20):
            client.list()
        assert one.connections == 1
        one.hang_up_all()
        client.list()
        assert one.connections == 2


def test_a_refused_identity_is_explained_at_once(cluster: Authorities, tmp_path: Path) -> None:
    """Broken: a user waits for the deadline, and then reads the words of a TLS library."""
    tracker = cluster.credentials(TRACKER, "n1")
    ann = cluster.credentials(READER, "ann")
    other = Authorities(tmp_path / "b")
    stories = {
        "ended on .* join TOKEN": (tracker, cluster.credentials(READER, "late", NOW - YEAR)),
        "belongs to another cluster.* join --replace TOKEN": (
            tracker, other.credentials(READER, "eve"),
        ),
        "has an expired certificate": (cluster.credentials(TRACKER, "old", NOW - YEAR), ann),
        "is reader ann .*, expected a tracker": (
            cluster.with_issuer(cluster.trackers, READER, "ann"), ann,
        ),
    }  # fmt: skip
    for text, (server, client) in stories.items():
        tls = accepting(server)
        with (
            FakeTracker(tls=tls) as one,
            FakeTracker(tls=tls) as two,
            patient_client([one.address, two.address], identity=client.directory) as asking,
        ):
            with pytest.raises(Forbidden, match=text):
                asking.list()
            # An expired certificate may have a living key, so each refusal asks for a renewal.
            # Refused dates add a question for the tracker's clock.
            most = 4 if "ended" in text else 2 if "expired" in text else 1
            assert max(one.connections, two.connections) <= most
            assert not one.requests and not two.requests


def test_a_tracker_that_refuses_the_certificate_later_is_explained(cluster: Authorities) -> None:
    """Broken: in TLS 1.3 the refusal comes after the handshake, as 'broken pipe' or 'closed'."""
    only_trackers = cluster.credentials(TRACKER, "n1").server(Trust.TRACKERS)
    ann = cluster.credentials(READER, "ann").directory
    with FakeTracker(tls=only_trackers) as one:
        for _ in range(10):  # the alert arrives before, while or after the request is written
            with (
                patient_client([one.address], identity=ann) as client,
                pytest.raises(Forbidden, match=r"refused this certificate.* join TOKEN"),
            ):
                client.list()


def test_nothing_is_said_in_the_clear_to_a_tracker_without_identity(cluster: Authorities) -> None:
    """Broken: whoever answers for a tracker gets the client to talk without TLS."""
    ann = cluster.credentials(READER, "ann").directory
    first_bytes = []
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = Address("127.0.0.1", listener.getsockname()[1])
        listener.settimeout(LIMIT_S)

        def refuse() -> None:
            accepted, _ = listener.accept()
            with accepted:
                first_bytes.append(accepted.recv(4096)[:1])
                accepted.sendall(TLS_REFUSAL)

        with ThreadPoolExecutor(1) as pool, patient_client([address], identity=ann) as client:
            served = pool.submit(refuse)
            with pytest.raises(Forbidden, match=r"has no identity.* '--identity none'"):
                client.list()
            served.result()
    assert first_bytes == [b"\x16"]


@pytest.mark.usefixtures("simulated_time")
def test_the_next_tracker_serves_when_one_is_of_another_cluster(
    cluster: Authorities, tmp_path: Path
) -> None:
    """Broken: one wrong address among the trackers ends every call."""
    tls = accepting(cluster.credentials(TRACKER, "n1"))
    foreign = accepting(Authorities(tmp_path / "b").credentials(TRACKER, "n1"))
    ann = cluster.credentials(READER, "ann").directory
    with FakeTracker(tls=tls) as one, FakeTracker(tls=foreign) as two:
        for chance in map(random.Random, range(8)):  # it decides the order
            with patient_client([one.address, two.address], identity=ann, random=chance) as client:
                client.list()
        assert two.connections and not two.requests
        one.always = fail("no_leader")
        with (
            TrackerClient([one.address, two.address], identity=ann, config=SOON) as client,
            pytest.raises(NoLeader, match="another cluster"),
        ):
            client.list()


def test_a_paused_tracker_does_not_hold_up_the_handshake(cluster: Authorities) -> None:
    """Broken: the system accepts connections for a paused tracker, and clients wait there."""
    tls = accepting(cluster.credentials(TRACKER, "n1"))
    ann = cluster.credentials(READER, "ann").directory
    config = replace(PATIENT, silence_s=0.02)
    with socket.create_server(("127.0.0.1", 0)) as paused, FakeTracker(tls=tls) as one:
        addresses = [Address("127.0.0.1", paused.getsockname()[1]), one.address]
        for chance in map(random.Random, range(6)):  # it decides the order
            with TrackerClient(addresses, identity=ann, config=config, random=chance) as client:
                client.list()


def test_an_overloaded_tracker_gets_more_time_for_each_handshake(cluster, monkeypatch):
    genuine = dial.TlsClient.handshake

    def overloaded(tls, sock, deadline):
        if deadline.left_s() > 0.3:
            return genuine(tls, sock, deadline)
        with sock:
            wait_until(lambda: deadline.left_s() <= 0, "the client gives up")
        raise dial.ConnectionLost("did not answer the TLS handshake in time", silent=True)

    monkeypatch.setattr(dial.TlsClient, "handshake", overloaded)
    ann = cluster.credentials(READER, "ann").directory
    config = replace(PATIENT, connect_timeout_s=0.05)
    with (
        FakeTracker(tls=accepting(cluster.credentials(TRACKER, "n1"))) as one,
        TrackerClient([one.address], identity=ann, config=config) as client,
    ):
        assert not client.list().files


@pytest.mark.usefixtures("simulated_time")
def test_the_joined_cluster_is_the_default_and_leaves_local_clusters_alone(
    cluster: Authorities, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: who has joined a cluster can no longer use 'up', or talks to it without TLS."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    joined = cluster.credentials(READER, "ann").directory
    with (
        FakeTracker(tls=accepting(cluster.credentials(TRACKER, "n1"))) as secure,
        FakeTracker() as local,
    ):
        credentials.write(joined / credentials.ADDRESSES, f"{secure.address}\n".encode())
        (tmp_path / "p2p-cluster").mkdir()
        joined.rename(tmp_path / "p2p-cluster/identity")
        for trackers in (None, [secure.address]):
            with patient_client(trackers) as client:
                client.list()
                assert client.configured == (secure.address,) and client.identity is not None
        with patient_client([local.address]) as client:
            client.list()
            assert client.identity is None
        with (
            TrackerClient([secure.address], identity="none", config=SOON) as client,
            pytest.raises(NoTracker),
        ):
            client.list()
        with patient_client(["192.0.2.1:7000"]) as client:  # nothing is sent before a call
            assert re.search("reader ann", repr(client.identity))
