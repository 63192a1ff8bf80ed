"""A cluster that a test has used is like a new one again, and a test can act as other users."""

import socket

import pytest
from patient_status import patient_status  # noqa: F401
from waiting import LIMIT_S, wait_until

from tracker_raft import BadRequest, Forbidden, LocalError, NotFound, TrackerClient
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.cluster.identities import choose_trust
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.client.staging_client import StagingClient
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.machine.snapshot.blocks import Reader
from tracker_raft.protocol.trackers import TakeSnapshot
from tracker_raft.raft.snapshot import file
from tracker_raft.support.system import port_range
from tracker_raft.testing import placeholder
from tracker_raft.testing.reserved_ports import ReservedPorts

COUNTERS = "applied", "time_ms", "sessions_opened"


def whole_state(cluster, node):
    """Return every table of a tracker's snapshot, whatever tables there are. The counters are left
    out, and so are the times of the fixture's keys."""
    with TrackerClient([cluster.endpoint(node)], identity=cluster.identity) as client:
        wait_until(
            lambda: (
                len({one.get("applied") for one in cluster.reports()}) == 1
                and len([*client.certificates()]) >= len(cluster.nodes)
            ),
            "all trackers to know the keys of all",
        )
        client.call(TakeSnapshot(), deadline_s=LIMIT_S)
    data = memoryview((cluster.data_dir / node / file.NAME).read_bytes())
    start, _ = file.read_head(data, cluster.layout.cluster)
    state = {}
    for kind, body in Reader().feed(bytes(data[start : -file.HASH_BYTES])):
        state.setdefault(kind, []).extend(body.items() if isinstance(body, dict) else body)
    state["head"] = [pair for pair in state["head"] if pair[0] not in COUNTERS]
    state["keys"] = [[*row[:4], *row[5:]] for row in state["keys"]]
    del state["end"]
    return state


def leave_much_behind(cluster, operator):
    operator.set_retention(versions_kept=1)
    operator.set_quota(names=5)
    operator.join_line("reader")
    ann = cluster.client("ann")
    ann.create_namespace("team")
    ann.sign_publishers("team")
    plan = ann.publish("team/plan", **placeholder("plan")).file
    cluster.client("bob", "reader").request_role("team")
    operator.revoke(cluster.user("bob").principal.key)
    AgentClient(operator).report_agent("agent", host="h", run=1)
    SwarmClient(operator).join("somebody", "127.0.0.1:1", plan.content)
    operator.place("team/plan")
    StagingClient(operator).stage("staged", copies=1, **placeholder("staged"))
    operator.bind_origin("bound", "http://127.0.0.1:1/a")
    operator.publish("gone", **placeholder("gone"))
    operator.remove("gone")


@pytest.mark.full
def test_a_reset_cluster_has_the_whole_state_of_a_new_one(tracker_cluster):
    """Broken: a test finds the settings, names or keys of the test before it."""
    cluster = tracker_cluster
    new = whole_state(cluster, "n1")
    before = cluster.endpoints, [*map(cluster.pid, cluster.nodes)]
    with TrackerClient(cluster) as client:
        leave_much_behind(cluster, client)
        assert len(whole_state(cluster, "n1")) > len(new) + 10
        index = client.list().index
        assert cluster.reset()
        for node in cluster.nodes:
            assert whole_state(cluster, node) == new
        assert (cluster.endpoints, [*map(cluster.pid, cluster.nodes)]) == before
        assert client.list().index > index
        assert client.publish("gone", **placeholder("again")).file.version == 1
        with client.watch(from_index=0) as changes:
            assert next(changes).file.content == placeholder("again")["content"]
    assert cluster.user("bob").principal.role == "publisher"
    choose_trust(cluster.data_dir, SignerTrust.CLUSTER)
    assert not cluster.reset(), "the next test would accept every signer"


@pytest.mark.full
@pytest.mark.tracker_cluster(nodes=1)
def test_each_user_has_a_key_and_a_role(tracker_cluster, tmp_path):
    """Broken: a test of rights passes only because every peer is the operator."""
    cluster, note = tracker_cluster, tmp_path / "note"
    note.write_text("first")
    ann, bob = cluster.peer("ann"), cluster.peer("bob", "reader")
    cluster.client("ann").create_namespace("ann")
    ann.share(note, "ann/note")
    assert bob.fetch("ann/note", tmp_path / "copy").path.read_text() == "first"
    with pytest.raises(Forbidden):
        bob.share(note, "mine")
    cluster.client("ann").close_namespace("ann")
    with pytest.raises(NotFound):
        cluster.client("bob").lookup("ann/note")
    with pytest.raises(BadRequest, match="bob has joined with the role reader, not operator"):
        cluster.peer("bob", "operator")
    assert cluster.reset()
    with pytest.raises(LocalError, match="closed"):
        ann.share(note, "late")


def test_no_two_clusters_get_the_same_port(monkeypatch):
    """Broken: a test takes the ports of a tracker that another test has killed."""
    first, second = ReservedPorts(), ReservedPorts()
    start = port_range.chosen()[0]
    monkeypatch.setenv("P2P_PORTS", f"{start}-{start + 49}")
    taken = []
    try:
        with pytest.raises(LocalError, match="not reserved by another test"):
            while True:
                for hosts in (first, second):
                    (place,) = hosts.places(1)
                    taken += place.endpoint.port, place.raft.port
        assert len(taken) == len(set(taken)) > 2
        with socket.create_server(("127.0.0.1", taken[1])):  # the tracker itself can listen
            first.keep_only([])
            assert second.places(1)
    finally:
        first.close()
        second.close()


@pytest.mark.full
def test_a_cluster_is_reused_although_a_tracker_has_learnt_addresses(tracker_cluster):
    addresses = tracker_cluster.data_dir / "n1/identity/trackers.txt"
    addresses.write_text(f"{addresses.read_text()}{tracker_cluster.endpoint('n2')}\n")
    assert tracker_cluster.reset()


@pytest.mark.full
def test_a_file_that_a_tracker_is_still_writing_does_not_prevent_a_reset(tracker_cluster):
    """A new tracker stores its founding just when its cluster is ready."""
    unfinished = tracker_cluster.data_dir / "n1" / "identity" / ".founding.txt.0badcafe.new"
    unfinished.touch(0o600)
    assert tracker_cluster.reset()
    unfinished.unlink()
