"""When the start of a new cluster is over."""

import math

import pytest

from tracker_raft.cluster import launch, ports
from tracker_raft.cluster.launch import Launch, NodeGroup
from tracker_raft.cluster.state import NodePlace
from tracker_raft.cluster.status import NodeReport
from tracker_raft.config import Address

PLACES = tuple(
    NodePlace(f"n{n}", Address("127.0.0.1", 2 * n), Address("127.0.0.1", 2 * n + 1))
    for n in (1, 2, 3)
)


def serving(versions, newest):
    """The reports of three nodes that follow n1. None: release 0.1.0, which reports no versions."""
    reports = []
    for number, (version, supported) in enumerate(zip(versions, newest, strict=True), 1):
        said = {"role": "leader" if number == 1 else "follower", "leader": "n1", "term": 1}
        if supported is not None:
            said |= {"cluster_version": version, "supports": (1, supported)}
        reports.append(NodeReport(PLACES[number - 1], 100, said=said))
    return reports


@pytest.mark.parametrize(
    ("newest", "rounds"),
    [
        ((5, 5, 5), [(1, 1, 1), (5, 5, 1), (5, 5, 5)]),
        ((5, 4, 5), [(1, 1, 1), (4, 4, 4)]),
        ((5, 5, None), [(1, 1, 1)]),
    ],
)
def test_a_new_cluster_is_up_when_its_version_has_risen(tmp_path, monkeypatch, newest, rounds):
    """Broken: a tracker is killed right after ``up``, and the others refuse tags and placements."""
    left = [serving(versions, newest) for versions in rounds]
    monkeypatch.setattr(launch, "POLL_S", 0.0)
    monkeypatch.setattr(NodeGroup, "start", lambda group, place: None)
    monkeypatch.setattr(NodeGroup, "reports", lambda group: left.pop(0))
    monkeypatch.setattr(type(ports.LOOPBACK), "places", lambda *_: PLACES)
    launch.bring_up(tmp_path / "new", 3, None, math.inf, Launch(tied=True, secure=False))
    assert left == []
