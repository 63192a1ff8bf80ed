"""A write sent again, word for word, after everything that can happen to the trackers."""

from __future__ import annotations

import itertools
from pathlib import Path
from typing import Any

import pytest
from raw_client import Raw
from waiting import succeeding, wait_until

from tracker_raft import Cluster, TrackerClient
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.sessions import OpenSession
from tracker_raft.testing import ChaosCluster, kill, placeholder

pytestmark = pytest.mark.full

DEADLINE_MS = 15_000
FILL = 100
"""Names in one entry of the log."""


def replacement(text: str, name: str = "a") -> Publish:
    """Each run of it makes a version: a second run would show."""
    return Publish(name, **placeholder(text), replace=True)


class Writer:
    """A client that can send the same write as often as it likes, wherever it likes."""

    def __init__(self, endpoint: str) -> None:
        self.session = 0
        self.session = self.at(endpoint, OpenSession())["ok"]["session"]

    def at(self, endpoint: str, operation: Operation, seq: int = 0, low: int = 1) -> dict[str, Any]:
        """The reply, without its id and position; asked again while it says "not now"."""
        envelope = {"session": self.session, "seq": seq, "low": low} if self.session else {}
        reply: dict[str, Any] = {}

        def settled() -> bool:
            try:
                with Raw(endpoint) as raw:
                    answer = raw.ask(operation, deadline_ms=DEADLINE_MS, **envelope)
            except ConnectionError:
                return False
            reply.clear()  # of the refusal before
            reply.update(answer)
            return answer.get("error") not in ("no_leader", "busy", "shutting_down")

        wait_until(settled, f"{operation.op} is settled")
        return {key: reply[key] for key in ("ok", "error", "message") if key in reply}


def version(cluster: Cluster, name: str = "a") -> int:
    with TrackerClient(cluster.endpoints) as client:
        return client.lookup(name).version


def test_a_repeated_write_is_answered_and_not_run_after_kills_and_restarts(
    tracker_cluster: ChaosCluster,
) -> None:
    """Broken: a client whose tracker died does a thing twice, or never hears what became of it."""
    cluster = tracker_cluster
    leader = cluster.leader()
    writer = Writer(cluster.endpoint(leader))
    first = writer.at(cluster.endpoint(leader), replacement("one"), 1)
    conflicting = Publish("a", **placeholder("x"))
    refused = writer.at(cluster.endpoint(leader), conflicting, 2)
    assert first["ok"]["created"] and refused["error"] == "conflict"

    with kill(cluster, leader):
        for node in cluster.nodes:
            if node != leader:
                assert writer.at(cluster.endpoint(node), replacement("one"), 1) == first
                assert writer.at(cluster.endpoint(node), conflicting, 2) == refused
                foreign = writer.at(cluster.endpoint(node), Publish("b", **placeholder("x")), 2)
                assert foreign["error"] == "session_expired", "a number belongs to one operation"
    with kill(cluster, "all"):
        pass
    for endpoint in cluster.endpoints:
        assert writer.at(endpoint, replacement("one"), 1) == first
    assert version(cluster) == 1

    third = writer.at(cluster.endpoints[0], replacement("three"), 3, low=3)
    assert third["ok"]["file"]["version"] == 2
    for endpoint in cluster.endpoints:
        forgotten = writer.at(endpoint, replacement("one"), 1)
        assert forgotten["error"] == "outcome_unknown", "its reply is not kept any more"
    assert version(cluster) == 2


def test_the_replies_are_in_the_snapshot(tracker_cluster: ChaosCluster) -> None:
    """Broken: a tracker that starts from a snapshot runs again what was answered before it."""
    cluster = tracker_cluster
    writer = Writer(cluster.endpoints[0])
    first = writer.at(cluster.endpoints[0], replacement("one"), 1)
    at = cluster.status()["nodes"][0]["applied"]
    with TrackerClient(cluster.endpoints) as client:
        numbers = itertools.count()

        def covered() -> bool:
            names = [f"fill/{number}" for number in itertools.islice(numbers, FILL)]
            client.publish_many([NewFile(name, **placeholder(name)) for name in names])
            return all(
                node["snapshot"] > at and node["log_entries"] < node["applied"] - at
                for node in cluster.status()["nodes"]
            )

        wait_until(covered, "the log no longer has the write", limit_s=240.0)  # it takes work
    with kill(cluster, "all"):
        pass
    for endpoint in cluster.endpoints:
        assert writer.at(endpoint, replacement("one"), 1) == first
    assert version(cluster) == 1


class ForgetfulCluster(ChaosCluster):
    """It has room for 3 sessions and forgets them after ``$SESSION_TTL_MS``."""

    program = (str(Path(__file__).with_name("forgetful_node.py")),)


def test_windows_and_tables_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: clients fill the trackers' memory with replies."""
    monkeypatch.setenv("SESSION_TTL_MS", "3600000")
    with ForgetfulCluster.up(1) as cluster, TrackerClient(cluster.endpoints) as client:
        (endpoint,) = cluster.endpoints
        client.publish("one", **placeholder("one"))
        writers = [Writer(endpoint), Writer(endpoint)]
        with Raw(endpoint) as refused:
            answer = refused.ask(OpenSession())
        assert answer["error"] == "limit_reached" and "limit 3" in answer["message"]
        beyond = writers[0].at(endpoint, replacement("far"), 257)
        assert beyond["error"] == "limit_reached" and "at most 256" in beyond["message"]
        first = writers[1].at(endpoint, replacement("one"), 1)
        assert first["ok"]["created"], "a full table does not push out who is in it"


def test_sessions_end(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: sessions stay for ever, or a client idle for long fails."""
    monkeypatch.setenv("SESSION_TTL_MS", "3000")
    with ForgetfulCluster.up(1) as cluster, TrackerClient(cluster.endpoints) as client:
        (endpoint,) = cluster.endpoints

        def writer_that_wrote() -> Writer:
            writer = Writer(endpoint)
            assert "ok" in writer.at(endpoint, replacement("one"), 1), "it has ended already"
            return writer

        client.publish("one", **placeholder("one"))
        writer = succeeding(writer_that_wrote)
        wait_until(lambda: client.status()["sessions"] == 0, "all are forgotten")
        client.publish("two", **placeholder("two"))
        late = writer.at(endpoint, replacement("one"), 1)
        assert late["error"] == "session_expired"
        assert version(cluster) == 1, "and it was not run again"
