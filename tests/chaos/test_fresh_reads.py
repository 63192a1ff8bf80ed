"""Reads that can be trusted: from leaders that stand still or are cut off, and across failovers."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest
from raw_client import Raw
from waiting import LIMIT_S, wait_until

from tracker_raft import TrackerClient
from tracker_raft.protocol.files import Lookup
from tracker_raft.protocol.operation import Level
from tracker_raft.testing import ChaosCluster, isolate, kill, pause, placeholder

pytestmark = pytest.mark.full

PAUSES = 3
READERS = 4
PATIENT_MS = 30_000
NAME = "versions/a"


@pytest.fixture
def client(tracker_cluster: ChaosCluster) -> Iterator[TrackerClient]:
    with TrackerClient(tracker_cluster.endpoints) as client:
        yield client


def replace(client: TrackerClient, step: int) -> int:
    """The version that the name has from now on."""
    file = placeholder(f"{NAME} at {step}")
    return client.publish(NAME, **file, replace=True, deadline_s=LIMIT_S).file.version


def version_in(reply: dict[str, Any]) -> int | None:
    """The version a look-up gave, None for an error, which must be a definite one."""
    if "ok" in reply:
        return int(reply["ok"]["files"][0]["version"])
    assert reply["error"] in ("no_leader", "shutting_down", "busy"), reply
    return None


def test_a_leader_that_stood_still_never_gives_an_old_value(
    tracker_cluster: ChaosCluster, client: TrackerClient
) -> None:
    """Broken: a paused leader wakes up and answers reads from before it was replaced."""
    version = replace(client, 0)
    for step in range(1, PAUSES + 1):
        with ExitStack() as stack:
            leader = tracker_cluster.leader()
            endpoint = tracker_cluster.endpoint(leader)
            readers = [stack.enter_context(Raw(endpoint)) for _ in range(READERS)]
            with pause(tracker_cluster, leader):
                before = [(one, one.send(Lookup(NAME), deadline_ms=PATIENT_MS)) for one in readers]
                newer = replace(client, step)
                after = [(one, one.send(Lookup(NAME), deadline_ms=PATIENT_MS)) for one in readers]
                tracker_cluster.resume(leader)
                after += [(one, one.send(Lookup(NAME), deadline_ms=PATIENT_MS)) for one in readers]
            old = [version_in(reader.reply(number)) for reader, number in before]
            new = [version_in(reader.reply(number)) for reader, number in after]

            def is_answered(new: list[int | None] = new, reader: Raw = readers[0]) -> bool:
                new.append(version_in(reader.ask(Lookup(NAME), deadline_ms=PATIENT_MS)))
                return new[-1] is not None

            wait_until(is_answered, "the tracker that stood still answers reads again")
        assert set(old) <= {None, version, newer}
        assert set(new) <= {None, newer}, f"read {new} after version {newer} was acknowledged"
        version = newer


def test_a_leader_cut_off_from_the_others_answers_no_linearizable_read(
    tracker_cluster: ChaosCluster, client: TrackerClient
) -> None:
    """Broken: clients on the wrong side of a cut read what is over."""
    version = replace(client, 0)
    with Raw(tracker_cluster.endpoint("leader")) as reader:

        def ask(deadline_ms: int) -> int | None:
            return version_in(reader.ask(Lookup(NAME), deadline_ms=deadline_ms))

        assert ask(PATIENT_MS) == version
        with isolate(tracker_cluster):
            asked = [reader.send(Lookup(NAME), deadline_ms=400) for _ in range(READERS)]
            newer = replace(client, 1)
            asked += [reader.send(Lookup(NAME), deadline_ms=400) for _ in range(READERS)]
            assert {version_in(reader.reply(number)) for number in asked} == {None}
            stale = reader.ask(Lookup(NAME), level="local")
            assert version_in(stale) == version, "local: what this one has, however old"
        seen: list[int | None] = []

        def answered() -> bool:
            seen.append(ask(PATIENT_MS))
            return seen[-1] is not None

        wait_until(answered, "it answers again")
        assert seen[-1] == newer


def test_a_session_never_sees_its_own_writes_undone(
    tracker_cluster: ChaosCluster, client: TrackerClient
) -> None:
    """Broken: after a failover a client is shown less than it wrote or was shown before."""
    for step in range(3):
        version = replace(client, 2 * step)
        with kill(tracker_cluster) as killed:
            assert client.lookup(NAME, level=Level.SESSION).version >= version
            version = replace(client, 2 * step + 1)
            seen = client.seen
            for node in 3 * [node for node in tracker_cluster.nodes if node not in killed]:
                with Raw(tracker_cluster.endpoint(node)) as raw:
                    reply = raw.ask(
                        Lookup(NAME), level="session", seen=seen, deadline_ms=PATIENT_MS
                    )
                assert version_in(reply) == version
                assert reply["at"][0] >= seen


@pytest.mark.tracker_cluster(nodes=1)
def test_an_entry_that_a_tracker_does_not_get_is_not_waited_for_beyond_the_deadline(
    tracker_cluster: ChaosCluster,
) -> None:
    """Broken: a session read with a position of another cluster hangs, or is answered too old."""
    with Raw(tracker_cluster.endpoints[0]) as raw:
        reply = raw.ask(Lookup(NAME), level="session", seen=10**9, deadline_ms=200)
        assert reply["error"] == "no_leader"
        assert "entry 1000000000 did not arrive here in time" in reply["message"]
