"""Each everyday call works on three real trackers and an agent, also once their leader is killed.

These tests stay in the plain run, however long they take.
"""

import pytest
from advice import typed
from origins.origin_server import OriginServer

import peer
from tracker_raft import NotFound, TrackerClient
from tracker_raft.testing import ChaosCluster


@pytest.fixture(scope="module", params=["first leader", "after a kill"])
def cluster(request):
    with ChaosCluster.up(3, agents=1) as cluster:
        if request.param == "after a kill":
            cluster.kill("leader")
        yield cluster


@pytest.fixture
def client(cluster):
    with cluster.as_default(), TrackerClient() as client:
        yield client


@pytest.fixture
def tree(tmp_path):
    def write(text):
        (tmp_path / text).mkdir()
        (tmp_path / text / "weights").write_text(text)
        return tmp_path / text

    return write


def test_share_fetch_open_and_list(client, tree, tmp_path):
    with peer.share(tree("shared"), "a"):
        assert [one.path for one in peer.list_files("a").files] == ["weights"]
        with peer.open("a", "weights") as file:
            assert file.read() == b"shared"
        assert (peer.fetch("a", tmp_path / "copy").path / "weights").read_text() == "shared"


def test_push_tag_follow_and_remove(client, tree, tmp_path):
    peer.push(tree("one"), "b", tag="stable", copies=1)
    peer.push(tree("two"), "b", copies=1)
    with peer.follow("b@stable", tmp_path / "copy") as versions:
        assert (next(versions).path / "weights").read_text() == "one"
        client.tag("b", "stable", 2)
        assert (next(versions).path / "weights").read_text() == "two"
    client.remove("b")
    with pytest.raises(NotFound):
        client.lookup("b")


def test_place_path_and_undo(client, tree):
    client.place("c@stable", ahead=True)
    for text in ("good", "bad"):
        peer.push(tree(text), "c", tag="stable", copies=1, wait=True)
        assert (peer.path("c@stable") / "weights").read_text() == text
    typed("rollout", "c@stable", "--undo")
    assert (peer.path("c@stable") / "weights").read_text() == "good"


def test_publish_and_get(client, tmp_path, monkeypatch):
    with OriginServer(b"published") as origin:
        monkeypatch.setenv("P2P_ORIGINS", origin.url)
        typed("publish", "d", "--origin", origin.url, "--tag", "stable")
        typed("get", "d@stable", "-o", tmp_path / "copy")
    assert (tmp_path / "copy").read_bytes() == b"published"
