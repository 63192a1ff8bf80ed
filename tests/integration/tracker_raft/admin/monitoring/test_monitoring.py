"""What the HTTP ports of a real cluster show: the truth, also after a leader was killed."""

from __future__ import annotations

import socket
import ssl
import threading
from collections import defaultdict, deque
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection
from itertools import islice
from pathlib import Path
from typing import Any

import http_client
import pytest
from authorities import Authorities
from patient import patient_client, reports
from patient_status import patient_status  # noqa: F401 a fixture
from prometheus_client.parser import text_string_to_metric_families
from waiting import succeeding, wait_until

from peer import Peer
from tracker_raft.admin.backup.take import take_backup
from tracker_raft.admin.monitoring.metrics import table
from tracker_raft.admin.monitoring.site import VIEWERS_MAX
from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import NoLeader, OutcomeUnknown
from tracker_raft.fleet.monitoring.metrics import fleet_metrics
from tracker_raft.identity.authority import SERVER_NAME
from tracker_raft.identity.credentials import DIRECTORY, Trust
from tracker_raft.identity.principal import AccessRole
from tracker_raft.support.http.exposition import PROCESS

pytestmark = pytest.mark.full


WAIT_S = 60.0


def ports(cluster: Cluster) -> dict[str, str]:
    """The HTTP addresses of the nodes that run."""
    return {one.node: one.get("http") for one in reports(cluster) if one.get("http")}


@contextmanager
def started(nodes: int, place: Path) -> Iterator[Cluster]:
    with Cluster.up(nodes, data_dir=place / "cluster", deadline_s=WAIT_S) as cluster:
        yield cluster
        for node in cluster.nodes:
            assert "Traceback" not in cluster.log_path(node).read_text()


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with started(3, tmp_path) as made:
        yield made


@pytest.fixture
def alone(tmp_path: Path) -> Iterator[Cluster]:
    """A cluster of one, which starts sooner."""
    with started(1, tmp_path) as made:
        yield made


def test_every_tracker_shows_all_of_them(cluster: Cluster) -> None:
    """Broken: one has to ask each tracker to see the whole cluster."""
    leader = cluster.leader()
    for address in ports(cluster).values():

        def shows_all(address: str = address) -> None:
            shown = http_client.stats(address)
            members = shown["members"]
            assert len([one for one in members if one["round_trip_ms"] is not None]) == 2
            assert shown["leader"] == leader
            roles = {one["node"]: one["role"] for one in members}
            assert roles == {n: "leader" if n == leader else "follower" for n in cluster.nodes}
            assert {one["node"]: one["http"] for one in members} == ports(cluster)
            assert all(one["applied"] and one["free_bytes"] and one["linked"] for one in members)

        succeeding(shows_all)


def test_an_action_grows_old_in_a_quiet_cluster(cluster: Cluster) -> None:
    """Broken: the page shows yesterday's publish as a new one, if nothing happened since."""
    with patient_client(cluster.endpoints) as client:
        client.publish("old", content=bytes(32), size=1, manifest_bytes=1, piece_bytes=1 << 19)
        for address in ports(cluster).values():

            def is_old(address: str = address) -> bool:
                shown = http_client.stats(address)["actions"]
                return any(one["name"] == "old" and one["ago_ms"] > 1000 for one in shown)

            wait_until(is_old, "an action that is over a second old")
        wait_until(lambda: next(client.audit(prefix="old")).ago_s > 1, "the same in the trail")
        client.remove("old")


def test_a_killed_leader_is_an_event(cluster: Cluster) -> None:
    """Broken: the live page shows a leader that is dead, or does not say why another one leads."""
    old = cluster.leader()
    address = next(http for node, http in ports(cluster).items() if node != old)

    def has_reported_as_leader() -> bool:
        """A report comes each second, so the last one may be from before the election."""
        shown = http_client.stats(address)
        report = member(shown, old)
        is_current = report["term"] == shown["term"] and report["commit"] >= written
        return shown["leader"] == old and is_current

    with patient_client(cluster.endpoints) as client:
        client.publish("a", content=bytes(32), size=1, manifest_bytes=1, piece_bytes=1 << 19)
        written = client.seen
    wait_until(has_reported_as_leader, "a report of the leader")
    with http_client.events(address) as documents:
        assert next(documents)["leader"] == old
        cluster.kill(old)

        def check_next() -> None:
            """A document may name the new leader a moment before it has the event."""
            shown = next(documents)
            elected = [one for one in shown["events"] if one["kind"] == "leader_elected"]
            assert shown["leader"] not in (None, old)
            assert elected and elected[0]["node"] == shown["leader"]
            assert any(f"leader {old} is gone" in one["text"] for one in elected), elected
            dead = member(shown, old)
            assert (dead["role"], dead["linked"]) == ("follower", False)

        succeeding(check_next)


def test_a_failover_does_not_move_an_earlier_action(cluster: Cluster) -> None:
    """Broken: the page lists a publication after the leader's death, although it came before,
    because logical time loses the idle time before an election."""
    old = cluster.leader()
    address = next(http for node, http in ports(cluster).items() if node != old)

    def published(name: str) -> tuple[int, int]:
        """Return the time that the page shows for the publication, and its age."""
        shown = http_client.stats(address)
        ages = [one["ago_ms"] for one in shown["actions"] if one["name"] == name]
        assert ages
        return shown["time_ms"] - ages[0], ages[0]

    def publish(name: str) -> None:
        client.publish(name, content=bytes(32), size=1, manifest_bytes=1, piece_bytes=1 << 19)
        succeeding(lambda: published(name))

    with patient_client(cluster.endpoints) as client:
        publish("before")
        wait_until(lambda: published("before")[1] > 3000, "three idle seconds")
        first_ms, _ = published("before")
        cluster.kill(old)
        publish("after")  # often with the same logical time
        publish("later")
    assert published("before")[0] < first_ms + 1000
    assert published("after")[0] > first_ms + 2000


def member(shown: dict[str, Any], node: str) -> dict[str, Any]:
    return next(one for one in shown["members"] if one["node"] == node)


def test_a_tracker_without_a_majority_lives_and_is_not_ready(cluster: Cluster) -> None:
    """Broken: Kubernetes restarts healthy trackers in an outage, or sends them clients."""
    last, *others = cluster.nodes
    address = ports(cluster)[last]
    wait_until(lambda: http_client.get(address, "/readyz")[0] == 200, "ready")
    for node in others:
        cluster.kill(node)
    wait_until(lambda: http_client.get(address, "/readyz")[0] == 503, "not ready")
    _, body = http_client.get(address, "/readyz")
    assert "[-]read failed: " in body and "[+]disk ok" in body
    assert http_client.get(address, "/readyz?exclude=read")[0] == 200
    assert http_client.get(address, "/readyz/disk") == (200, "[+]disk ok\n")
    assert http_client.get(address, "/readyz/read")[0] == 503
    assert http_client.get(address, "/readyz/unknown")[0] == 404
    assert http_client.get(address, "/livez") == (200, "[+]loop ok\n")


def test_who_lacks_which_version(alone: Cluster, tmp_path: Path) -> None:
    """Broken: nobody finds out which host still has an old version."""
    address = ports(alone)[alone.leader()]
    (tmp_path / "new").write_bytes(bytes(100_000))
    (tmp_path / "old").write_bytes(bytes(90_000))
    with Peer(trackers=alone.endpoints) as first, Peer(trackers=alone.endpoints) as second:
        first.share(tmp_path / "old", name="models/a")
        second.fetch("models/a", tmp_path / "copy", seed=True)
        wait_until(lambda: swarm(address)["seeders"] == 2, "two seeders")
        assert swarm(address)["lacking"] == []
        first.share(tmp_path / "new", name="models/a", replace=True)
        wait_until(lambda: swarm(address)["version"] == 2, "the new version")
        wait_until(lambda: swarm(address)["seeders"] == 1, "its publisher")
        (lacking,) = swarm(address)["lacking"]
        assert (lacking["peer"], lacking["has"], lacking["fetches"]) == (second.id, 1, False)


def swarm(address: str) -> dict[str, Any]:
    """The row of ``models/a``; without values while the document is from before its publish."""
    rows = http_client.stats(address)["swarms"]
    return next((row for row in rows if row["name"] == "models/a"), defaultdict(lambda: None))


def families(text: str) -> dict[str, dict[str, float]]:
    """The samples of each metric, by their labels."""
    found: dict[str, dict[str, float]] = {}
    for family in text_string_to_metric_families(text):
        samples = {f"{one.name}{one.labels}": one.value for one in family.samples}
        found[family.name + "_total" * (family.type == "counter")] = samples
    return found


def test_the_metrics_are_those_of_the_table(cluster: Cluster, tmp_path: Path) -> None:
    """Broken: a metric of the documentation is never there, or one is there that nobody knows."""
    with patient_client(cluster.endpoints) as client:
        client.publish("a", content=bytes(32), size=1, manifest_bytes=1, piece_bytes=1 << 19)
        take_backup(client, tmp_path / "backup")
    documented = {one.name for one in table(fleet_metrics(None, 0))}
    found: dict[str, dict[str, float]] = {}

    def complete() -> bool:
        for address in ports(cluster).values():
            status, text = http_client.get(address, "/metrics")
            assert status == 200
            for name, samples in families(text).items():
                found.setdefault(name, {}).update(samples)
        return all(found[name] for name in documented)

    wait_until(complete, "a sample of each metric")
    assert set(found) - {one.name for one in PROCESS} == documented


def test_metrics_tell_the_truth_after_a_leader_was_killed(cluster: Cluster) -> None:
    """Broken: nobody is woken by a dead tracker, or by a cluster without a leader."""
    old = cluster.leader()
    addresses = {node: address for node, address in ports(cluster).items() if node != old}

    def value(node: str, name: str, labels: str = "{}") -> float:
        metrics = families(http_client.get(addresses[node], "/metrics")[1])
        return metrics[f"p2p_tracker_{name}"][f"p2p_tracker_{name}{labels}"]

    before = {node: value(node, "term") for node in addresses}
    cluster.kill(old)
    new = cluster.leader()
    wait_until(lambda: value(new, "is_leader"), "the new leader")
    for node in addresses:

        def moved(node: str = node) -> bool:
            return value(node, "term") > before[node] and value(node, "has_leader") == 1

        wait_until(moved, "a new leader")
        assert value(node, "member_linked", str({"member": old})) == 0
        assert value(node, "leader_changes_total", str({"reason": "gone"})) >= 1
    (last,) = addresses.keys() - {new}
    cluster.kill(new)
    wait_until(lambda: value(last, "has_leader") == 0, "no leader")


def attack(address: str, stop: threading.Event) -> None:
    """Requests without a pause, on connections that come and go; nothing of it is read."""
    host, _, port = address.rpartition(":")
    request = f"GET /metrics HTTP/1.1\r\nHost: {address}\r\n\r\n".encode()
    held: deque[socket.socket] = deque()
    while not stop.is_set():
        with suppress(OSError):  # refused, or reset by the tracker
            held.append(socket.create_connection((host, int(port)), WAIT_S))
            held[-1].setblocking(False)
            for one in held:
                with suppress(OSError):
                    one.send(request * 10)
        while len(held) > 50:
            held.popleft().close()
        stop.wait(0.002)  # the others of this process have work, too
    for one in held:
        one.close()


def is_alive(address: str) -> bool:
    """Asked from the address of the attackers, which may cost a place."""
    with suppress(OSError):
        return http_client.get(address, "/livez")[0] == 200
    return False


def test_a_flood_at_the_http_ports_disturbs_nobody(cluster: Cluster) -> None:
    """Broken: whoever reaches the HTTP port can hold up consensus, or end a tracker."""
    stop, term = threading.Event(), reports(cluster)[0].get("term")
    pids = [cluster.pid(node) for node in cluster.nodes]
    attackers = [
        threading.Thread(target=attack, args=(one, stop)) for one in ports(cluster).values()
    ]
    for attacker in attackers:
        attacker.start()
    try:
        with patient_client(cluster.endpoints) as client:
            for number in range(50):
                content = number.to_bytes(32)
                options = {"size": 1, "manifest_bytes": 1, "piece_bytes": 1 << 19}
                client.publish(f"flood/{number}", content=content, **options)
        for address in ports(cluster).values():
            wait_until(partial(is_alive, address), "an answer beside the flood")
    finally:
        stop.set()
        for attacker in attackers:
            attacker.join()
    assert [cluster.pid(node) for node in cluster.nodes] == pids
    assert {report.get("term") for report in reports(cluster)} == {term}


def test_certificates_decide_who_sees_what(alone: Cluster, tmp_path: Path) -> None:
    """Broken: whoever reaches the port reads names of files, or Prometheus cannot verify it."""
    address = ports(alone)["n1"]
    authorities = Authorities.of(alone.data_dir / "n1" / DIRECTORY, tmp_path)
    paths = ("/livez", "/readyz", "/metrics", "/stats", "/")
    roles = {
        AccessRole.OPERATOR: [200, 200, 200, 200, 200],
        AccessRole.READER: [200, 200, 200, 200, 200],
    }
    for role, allowed in roles.items():
        context = authorities.credentials(role, "ann").client(Trust.TRACKERS)
        assert [http_client.get(address, path, context)[0] for path in paths] == allowed
        stats = http_client.get(address, "/stats", context)[1]
        assert ("fleet_only" in stats) == (role is AccessRole.READER)
    context = ssl.create_default_context(cadata=authorities.trackers.certificate.decode())
    statuses = [http_client.get(address, path, context, name=SERVER_NAME)[0] for path in paths]
    assert statuses == [200, 200, 403, 403, 403]


def test_a_revoked_operator_follows_no_longer(alone: Cluster, tmp_path: Path) -> None:
    """Broken: an open page shows the names of all files to somebody whose key was revoked."""
    address = ports(alone)["n1"]
    authorities = Authorities.of(alone.data_dir / "n1" / DIRECTORY, tmp_path)
    lost = authorities.credentials(AccessRole.OPERATOR, "ann")
    with http_client.events(address) as own, patient_client(alone.endpoints) as client:
        with http_client.events(address, lost.client(Trust.TRACKERS)) as documents:
            assert next(documents)["node"] == "n1"
            client.revoke(lost.principal.key)
            assert len([*islice(documents, 20)]) < 20, "the stream did not end"
        assert next(own)["node"] == "n1"


def test_a_page_that_is_opened_at_once_may_ask_the_other_trackers(cluster: Cluster) -> None:
    """Broken: the page that somebody opens right after ``up`` ends with its tracker."""
    cluster.kill("n1")
    cluster.start_if_down("n1")
    cluster.wait_ready()
    own = ports(cluster)["n1"]
    wait_until(lambda: all(one["linked"] for one in http_client.stats(own)["members"]), "links")
    # The other end of a link learns of it a moment later, but before it gives this status.
    _, *others = (ports(cluster)[node] for node in cluster.nodes)
    with closing(HTTPConnection(own, timeout=WAIT_S)) as connection:
        connection.request("GET", "/")
        policy = connection.getresponse().headers["Content-Security-Policy"]
    assert {f"http://{other}" for other in others} <= {*policy.split()}


def test_pages_leave_connections_to_others(alone: Cluster) -> None:
    """Broken: many open pages keep out health checks, and healthy trackers are restarted."""
    address = ports(alone)["n1"]
    with ExitStack() as pages:
        for _ in range(VIEWERS_MAX):
            next(pages.enter_context(http_client.events(address)))
        status, text = http_client.get(address, "/events")
        assert (status, "pages follow this tracker already" in text) == (503, True)
        assert http_client.get(address, "/livez")[0] == 200


def test_a_page_of_a_stranger_gets_nothing(alone: Cluster) -> None:
    """Broken: a web page in the operator's browser reads the names of all files (DNS rebinding)."""
    address = ports(alone)["n1"]
    for host, status in [("localhost:1", 200), ("127.0.0.1", 200), ("evil.example", 421)]:
        assert http_client.get(address, "/stats", headers={"Host": host})[0] == status
    assert http_client.get(address, "/")[0] == 200
    assert http_client.get(address, "/../secrets")[0] == 404


def test_an_error_leads_to_the_log_of_the_tracker(cluster: Cluster) -> None:
    """Broken: somebody reports a failed publish, and nobody finds it in the logs."""
    last, *others = cluster.nodes
    options: dict[str, Any] = {"size": 1, "manifest_bytes": 1, "piece_bytes": 1 << 19}
    with patient_client([cluster.endpoints[0]]) as client:
        client.publish("traced", content=bytes(32), **options)
        for node in others:
            cluster.kill(node)
        with pytest.raises((NoLeader, OutcomeUnknown)) as failed:
            client.publish("lost", content=bytes(32), deadline_s=3.0, **options)
    request = failed.value.request
    assert str(failed.value).endswith(f"(request {request})")
    wait_until(lambda: f" request {request}: " in cluster.log_path(last).read_text(), "its line")


def test_names_without_a_seeder_are_found_for_the_terminal_too(alone: Cluster) -> None:
    """Broken: 'top' never says that nobody can fetch a name, unless somebody also opens the
    page."""
    with patient_client(alone.endpoints) as client:
        client.publish("alone", content=bytes(32), size=1, manifest_bytes=1, piece_bytes=1 << 19)
        wait_until(lambda: client.stats()["unseeded"]["count"], "a name without a seeder")
