"""How the nodes of a cluster start, and when their start is over."""

import math
import os
from copy import replace
from itertools import pairwise
from types import SimpleNamespace

import psutil
import pytest

from tracker_raft import BadRequest, Cluster
from tracker_raft.cli import up
from tracker_raft.cluster import launch, ports
from tracker_raft.cluster.launch import Launch, NodeGroup
from tracker_raft.cluster.process import Processes
from tracker_raft.cluster.state import Layout, NodePlace, ProcessMark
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


def test_a_joined_node_starts_alike_after_a_reload(tmp_path, monkeypatch):
    """Broken: it gets no ``--member``, and is told to join itself."""
    place, commands = replace(PLACES[2], joined=True), []
    reloaded = Layout("c", "", (*PLACES[:2], replace(place)))
    group = NodeGroup(tmp_path, reloaded, Launch())
    monkeypatch.setattr(group.processes, "spawn", lambda node, words, cwd: commands.extend(words))
    group.start(place)
    found = [pair for pair in pairwise(commands) if pair[0] in ("--join", "--member")]
    assert found == [("--join", "127.0.0.1:2,127.0.0.1:4"), ("--member", "n3=127.0.0.1:7")]


def test_a_node_is_found_during_its_exec(tmp_path, monkeypatch):
    """Broken: the command line is empty at one look and there at the next, and neither counts."""
    lines, processes = [[], ["node", "--id", "n1"], ["other"]], Processes(tmp_path, tied=False)
    ProcessMark.of(os.getpid()).save(processes.mark_path("n1"))
    monkeypatch.setattr(psutil.Process, "cmdline", lambda process: lines.pop(0))
    assert [processes.find("n1") is not None for _ in range(3)] == [True, True, False]


def test_the_table_of_up_waits_for_a_busy_node(monkeypatch):
    """Broken: on a busy machine ``up`` prints a cluster without a leader."""
    whole = serving((5, 5, 5), (5, 5, 5))
    left = [[NodeReport(PLACES[0], 100), *whole[1:]], whole]
    monkeypatch.setattr(up, "POLL_S", 0.0)
    assert up._settled_reports(SimpleNamespace(reports=lambda: left.pop(0))) == whole


def test_a_packed_program_is_not_started_again_as_a_tracker(monkeypatch, tmp_path):
    monkeypatch.setattr("sys.frozen", True, raising=False)
    with pytest.raises(BadRequest, match="Run a TrackerNode inside it"):
        Cluster.up(1, data_dir=tmp_path / "data")
    assert not (tmp_path / "data").exists()
    assert Launch(command=("p2p-cluster", "node")).command == ("p2p-cluster", "node")
