"""Trackers with identity, as processes: who may connect, and that a cluster works as without."""

from __future__ import annotations

import datetime
import itertools
import random
import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Self

import pytest
from authorities import NOW, Authorities
from middle import Middle
from patient import patient_client, reports
from patient_status import patient_status  # noqa: F401 a fixture
from tracker_driver import HELLO
from waiting import succeeding, wait_until

from peer import Peer, share
from tracker_raft import Forbidden, NamespaceRole, NamespaceState, NotFound
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.config import MIB, Address
from tracker_raft.identity.credentials import DIRECTORY, Credentials, Trust
from tracker_raft.identity.principal import AccessRole
from tracker_raft.protocol import wire
from tracker_raft.protocol.sessions import OpenSession
from tracker_raft.raft.membership.identity import NodeHello

pytestmark = pytest.mark.full


WAIT_S = 60.0
HALF_HANDSHAKES = 1000


class Connection:
    """A client's connection to a tracker, with TLS if it has a context."""

    def __init__(self, port: int, context: ssl.SSLContext | None) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=WAIT_S)
        if context is not None:
            self.socket = context.wrap_socket(self.socket)
        self._numbers = itertools.count(1)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        self.socket.close()

    def send(self, **message: Any) -> None:
        self.socket.sendall(wire.encode(message, MIB))

    def reply(self) -> wire.Message:
        """Raises ``OSError`` when the tracker closed the connection."""
        header = self._read(wire.HEADER_BYTES)
        return wire.decode_body(self._read(wire.frame_length(header, 8 * MIB)))

    def _read(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            if not (more := self.socket.recv(size - len(data))):
                raise ConnectionResetError("closed")
            data += more
        return data

    def ask(self, **message: Any) -> wire.Message:
        """The reply to a request."""
        self.send(**{"id": next(self._numbers), **message})
        return self.reply()

    def hello(self) -> Self:
        assert "ok" in self.ask(**HELLO)
        return self


class Trackers:
    """Trackers with identity, each a process, and what their clients need."""

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self.cluster = cluster
        self.authorities = Authorities.of(cluster.data_dir / "n1" / DIRECTORY, directory)

    def ports(self, node: str) -> tuple[int, int]:
        """For clients and for trackers."""
        place = next(place for place in self.cluster.layout.nodes if place.node == node)
        return place.endpoint.port, place.raft.port

    def connect(self, node: str, credentials: Credentials) -> Connection:
        return Connection(self.ports(node)[0], credentials.client(Trust.TRACKERS))

    def log(self, node: str) -> str:
        return self.cluster.log_path(node).read_text()

    def require_calm(self) -> None:
        """No tracker logged a traceback or an error."""
        for node in self.cluster.nodes:
            text = self.log(node)
            assert "Traceback" not in text and " ERROR " not in text, text


@contextmanager
def started(nodes: int, place: Path) -> Iterator[Trackers]:
    (place / "given").mkdir()
    with Cluster.up(nodes, data_dir=place / "cluster", secure=True, deadline_s=WAIT_S) as cluster:
        yield Trackers(cluster, place / "given")


@pytest.fixture
def trackers(tmp_path: Path) -> Iterator[Trackers]:
    with started(3, tmp_path) as made:
        yield made


@pytest.fixture
def alone(tmp_path: Path) -> Iterator[Trackers]:
    """A cluster of one, which starts sooner."""
    with started(1, tmp_path) as made:
        yield made


def publish(client: TrackerClient, name: str) -> None:
    client.publish(name, content=bytes(32), size=1, manifest_bytes=1, piece_bytes=1 << 16)


def test_a_cluster_with_identity_takes_writes_and_fails_over(trackers: Trackers) -> None:
    """Broken: with TLS there is no consensus, or none after a failure."""
    cluster = trackers.cluster
    with patient_client(cluster.endpoints, identity=cluster.identity) as client:
        publish(client, "models/a")
        leader = cluster.leader()
        cluster.kill(leader)
        publish(client, "models/b")
        assert cluster.leader() != leader
        cluster.restart(leader)
        assert [file.name for file in client.list().files] == ["models/a", "models/b"]


def failure(connect: Callable[[], Connection]) -> str:
    """What a connection that must be refused gets. In TLS 1.3 the error may come after the
    handshake, with the first read."""
    try:
        with connect() as connection:
            connection.ask(**HELLO)
    except OSError as error:
        return str(error)
    raise AssertionError("it was served")


def test_only_certificates_of_the_cluster_are_served(alone: Trackers, tmp_path: Path) -> None:
    """Broken: whoever reaches a port reads and writes names, or joins consensus."""
    client, raft = alone.ports("n1")
    eve = Authorities(tmp_path).credentials(AccessRole.OPERATOR, "eve").client(Trust.TRACKERS)
    eve.verify_mode = ssl.CERT_NONE  # she does not mind whose tracker it is
    early = NOW - datetime.timedelta(days=60)
    late = alone.authorities.credentials(AccessRole.OPERATOR, "late", early)
    assert "UNKNOWN_CA" in failure(lambda: Connection(client, eve))
    assert "UNKNOWN_CA" in failure(lambda: Connection(raft, eve))
    expired = failure(lambda: Connection(client, late.client(Trust.TRACKERS)))
    assert "CERTIFICATE_EXPIRED" in expired
    ann = alone.authorities.credentials(AccessRole.OPERATOR, "ann")
    assert "UNKNOWN_CA" in failure(lambda: Connection(raft, ann.client(Trust.TRACKERS)))
    alone.require_calm()


def test_a_connection_in_the_clear_is_told_how_to_join(alone: Trackers) -> None:
    """Broken: a user without a certificate sees a closed connection, and no reason."""
    for port in alone.ports("n1"):
        with Connection(port, None) as connection:
            reply = connection.ask(**HELLO)
            assert reply["error"] == "forbidden" and "p2p-cluster join" in reply["message"]
            with pytest.raises(OSError):
                connection.reply()


def test_a_tracker_links_as_itself_only(trackers: Trackers) -> None:
    """Broken: one tracker can cast the votes of all."""
    n3 = trackers.authorities.credentials(AccessRole.TRACKER, "n3")
    hello = NodeHello("n2", "boot", "127.0.0.1:1", "storage", ("n1", "n2", "n3"))
    reason = "expected the certificate of tracker n2, found that of tracker n3"

    def refused() -> None:
        with Connection(trackers.ports("n1")[1], n3.client(Trust.TRACKERS)) as connection:
            connection.send(**hello.to_wire(trackers.cluster.layout.cluster))
            with pytest.raises(OSError):  # its failure is no AssertionError, and ends the test
                connection.reply()
        assert reason in trackers.log("n1")

    succeeding(refused)  # the log names one of the links that close without a hello in 10 s
    trackers.require_calm()


def test_requests_need_the_right_role(alone: Trackers) -> None:
    """Broken: a reader can publish, and a connection without a certificate can do anything."""
    reader = alone.authorities.credentials(AccessRole.READER, "rob")
    with alone.connect("n1", reader) as connection:
        connection.hello()
        assert connection.ask(**OpenSession().to_wire())["ok"]
        assert connection.ask(op="remove", name="models/a")["error"] == "forbidden"
        assert connection.ask(op="status")["error"] == "forbidden"
        assert connection.ask(op="no such thing")["error"] == "unknown_op"
        assert "ok" in connection.ask(op="list", prefix="")
    nobody = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    nobody.check_hostname, nobody.verify_mode = False, ssl.CERT_NONE
    with Connection(alone.ports("n1")[0], nobody) as connection:
        connection.hello()
        assert "ok" in connection.ask(op="ping")
        reply = connection.ask(op="list", prefix="")
        assert reply["error"] == "forbidden" and "p2p-cluster join" in reply["message"]


def test_changes_are_audited_by_certificate(trackers: Trackers) -> None:
    """Broken: nobody can tell who changed a name, or one client writes as another."""
    ann, bob = (trackers.authorities.credentials(AccessRole.PUBLISHER, name) for name in ("a", "b"))
    file = {"content": bytes(32), "size": 1, "manifest_bytes": 1, "piece_bytes": 1 << 16}
    publishing = {"op": "publish", "name": "audited/a", **file, "seq": 1, "low": 1}
    false = ("operator", "boss", "b" * 64, "10.0.0.1")
    with trackers.connect("n1", ann) as first, trackers.connect("n2", bob) as second:
        first.hello(), second.hello()
        session = first.ask(op="open_session", by=false)["ok"]["session"]
        stolen = second.ask(**publishing, session=session)
        assert (stolen["error"], "another certificate" in stolen["message"]) == (
            "session_expired",
            True,
        )
        assert "ok" in first.ask(**publishing, session=session)
        assert second.ask(op="audit")["error"] == "forbidden"
    cluster = trackers.cluster
    with patient_client(cluster.endpoints, identity=cluster.identity) as operator:
        (change,) = operator.audit(prefix="audited/")
        found = change.user, change.key, change.host, change.action, change.detail
        assert found == ("a", ann.principal.key, "127.0.0.1", "publish", "v1")
        operator.set_retention(versions_kept=7)
        last = [*operator.audit(user=cluster.identity.principal.name)][-1]
        assert (last.action, last.detail) == ("set_retention", "versions_kept = 7")


def test_a_change_of_members_is_audited(trackers: Trackers) -> None:
    """Broken: a tracker is gone, and nobody can tell who removed it."""
    cluster = trackers.cluster
    with patient_client(cluster.endpoints, identity=cluster.identity) as operator:
        follower = next(node for node in cluster.nodes if node != cluster.leader())
        operator.remove_node(follower)
        wait_until(lambda: [*operator.audit()], "it is in the audit trail", WAIT_S)
        (change,) = operator.audit()
        assert cluster.identity is not None
        found = change.key, change.action, change.detail
        assert found == (cluster.identity.principal.key, "remove_node", follower)


def test_a_team_decides_who_writes_its_names(trackers: Trackers) -> None:
    """Broken: a publisher replaces the names of a team, or a tracker refuses a member because it is
    behind."""
    ann, bob = (trackers.authorities.credentials(AccessRole.PUBLISHER, name) for name in ("c", "d"))
    nodes = itertools.cycle(trackers.cluster.endpoints)
    with (
        patient_client([next(nodes)], identity=ann) as owner,
        patient_client([next(nodes)], identity=bob) as other,
    ):
        owner.create_namespace("team")
        publish(owner, "team/a")
        with pytest.raises(Forbidden, match="needs role publisher, and d has none there"):
            publish(other, "team/b")
        with pytest.raises(Forbidden):
            other.remove("team/a")
        for number in range(20):  # each tracker learns of the change at its own time
            owner.grant("team", bob.principal.key, NamespaceRole.PUBLISHER)
            publish(other, f"team/b{number}")
            owner.ungrant("team", bob.principal.key)
            with pytest.raises(Forbidden):
                publish(other, f"team/c{number}")
        (member,) = other.namespace_members("team")
        assert (member.key, member.role) == (ann.principal.key, NamespaceRole.OWNER)
        assert NamespaceState("team", "owner", closed=False) in list(owner.namespaces())
        watch = other.watch("team/", deadline_s=WAIT_S)
        owner.close_namespace("team")
        publish(owner, "team/hidden")
        with pytest.raises(NotFound):
            other.lookup("team/a")
        assert list(other.files("team/")) == []
        owner.open_namespace("team")
        publish(owner, "team/shown")
        assert other.lookup("team/a").name == "team/a"
        assert next(watch).file.name in ("team/hidden", "team/shown")
    cluster = trackers.cluster
    with patient_client(cluster.endpoints, identity=cluster.identity) as operator:
        publish(operator, "team/d")
        actions = {change.action for change in operator.audit(user="c")}
        assert {"create_namespace", "grant", "publish"} <= actions


def test_files_are_shared_and_fetched(alone: Trackers, tmp_path: Path) -> None:
    """Broken: with an identity the cluster serves clients, and they cannot do with it what it is
    for."""
    endpoints = alone.cluster.endpoints
    ann, bob = (
        alone.authorities.credentials(role, name).directory
        for role, name in ((AccessRole.PUBLISHER, "ann"), (AccessRole.READER, "bob"))
    )
    (tmp_path / "f").write_bytes(random.Random(1).randbytes(MIB))
    with (
        share(tmp_path / "f", "data/f", trackers=endpoints, identity=ann),
        Peer(trackers=endpoints, identity=bob) as peer,
    ):
        peer.fetch("data/f", tmp_path / "copy")
        with pytest.raises(Forbidden, match="remove: needs role publisher"):
            peer.client.remove("data/f")
    assert (tmp_path / "copy").read_bytes() == (tmp_path / "f").read_bytes()
    with (
        patient_client(endpoints, identity="none") as stranger,
        pytest.raises(Forbidden, match="p2p-cluster join"),
    ):
        stranger.list()


def test_requests_are_encrypted_on_one_machine_too(alone: Trackers) -> None:
    """Broken: somebody between a client and a tracker reads names, or the secrets of request
    sessions."""
    name = "seen/by-nobody"
    target = Address("127.0.0.1", alone.ports(alone.cluster.leader())[0])
    with (
        Middle(target) as middle,
        patient_client([str(middle.address)], identity=alone.cluster.identity) as client,
    ):
        publish(client, name)
        assert client.lookup(name).name == name
    assert middle.seen
    assert name.encode() not in middle.seen


def test_half_handshakes_disturb_nobody(trackers: Trackers) -> None:
    """Broken: a stranger who begins handshakes stops consensus, or keeps clients out."""
    cluster = trackers.cluster
    leader = cluster.leader()
    (term,) = {report.get("term") for report in reports(cluster)}
    ann = trackers.authorities.credentials(AccessRole.PUBLISHER, "ann")
    first = ssl.MemoryBIO()
    half = ann.client(Trust.TRACKERS).wrap_bio(ssl.MemoryBIO(), first)
    with suppress(ssl.SSLWantReadError):
        half.do_handshake()
    begin = first.read()
    with ExitStack() as stack:
        for number in range(HALF_HANDSHAKES):
            port = trackers.ports(leader)[number % 2]
            sock = stack.enter_context(socket.create_connection(("127.0.0.1", port), WAIT_S))
            sock.sendall(begin)
            if number % 100 == 0:
                with patient_client([cluster.endpoint(leader)], identity=ann) as client:
                    publish(client, f"half/{number}")
        assert {report.get("term") for report in reports(cluster)} == {term}
    trackers.require_calm()
