"""Tab asks the cluster that the line selects, and says nothing if it gets no answer."""

import pytest
from click.testing import CliRunner
from fake_tracker import FakeTracker, dead_address
from waiting import LIMIT_S

from tracker_raft.cli.group import main
from tracker_raft.cluster.state import Layout, NodePlace


def tab(before, after=""):
    env = {"_TAB_BEFORE": f"p2p-cluster {before}", "_TAB_AFTER": after}
    env |= {"_TAB_REPLACED": before.rpartition(" ")[2], "_P2P_CLUSTER_COMPLETE": "bash_complete"}
    result = CliRunner().invoke(main, [], prog_name="p2p-cluster", env=env)
    assert (result.exit_code, result.stderr) == (0, "")
    return [line.removeprefix("plain,") for line in result.stdout.split()]


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    monkeypatch.setattr("tracker_raft.cli.tab.sources.ASK_S", LIMIT_S)


def test_the_nodes_of_a_directory_need_no_tracker(tmp_path, monkeypatch):
    nodes = tuple(NodePlace(node, dead_address(), dead_address()) for node in ("n1", "n2"))
    Layout("c", "2026-01-01T00:00:00Z", nodes).save(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path.parent))
    assert tab(f"kill --data-dir ~/{tmp_path.name} ") == ["n1", "n2", "leader", "follower"]
    assert tab("remove-node ", f" --data-dir {tmp_path}") == ["n1", "n2"]
    assert tab(f"kill --data-dir {tmp_path}/none l") == ["leader"]


def test_the_nodes_of_another_cluster_come_from_its_status():
    status = {"ok": {"members": [{"node": "east"}, {"node": "west"}]}, "at": [1, 0]}
    with FakeTracker() as tracker:
        tracker.script(lambda line, request: line.answer(request, status))
        trackers = f" --trackers=no-port,{tracker.address}"  # a command would warn of the first
        assert tab("transfer-leadership --to w", trackers) == ["west"]
        assert tracker.words() == ["status"]


def test_tab_gives_up_silently_without_a_tracker(monkeypatch):
    monkeypatch.setattr("tracker_raft.cli.tab.sources.ASK_S", 0.01)
    trackers = f"--trackers {dead_address()}"
    assert tab(f"watch {trackers} m") == tab(f"snapshot {trackers} n") == []
