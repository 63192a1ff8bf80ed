"""What each way to publish a folder leaves out or refuses, with a real cluster's real keys."""

import json
import shutil

import pytest
from advice import typed

import peer
from tracker_raft import BadRequest, Cluster, Conflict, TrackerClient
from tracker_raft.admin.backup.authorities import save_authorities
from tracker_raft.testing import ChaosCluster

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def cluster():
    with ChaosCluster.up(1, agents=1) as cluster:
        yield cluster


@pytest.fixture
def ann(cluster):
    with cluster.as_default(), peer.Peer() as one:
        yield one


@pytest.fixture
def name(request):
    return request.node.name[-30:].strip("_").replace(" ", "-").replace("[", "-").rstrip("]")


@pytest.fixture
def top(tmp_path):
    (tmp_path / "top").mkdir()
    (tmp_path / "top/paper").write_text(str(tmp_path))
    return tmp_path / "top"


def paths(ann, name):
    return {one.path for one in ann.list_files(name).files}


def test_the_keys_of_a_cluster_are_known_under_any_name(ann, top, name, monkeypatch):
    with Cluster.up(1, data_dir=top / "all") as own, TrackerClient(own) as client:
        with monkeypatch.context() as patch:
            patch.setenv("XDG_CONFIG_HOME", str(top / "bob"))
            patch.setenv("XDG_STATE_HOME", str(top.with_name("state")))
            typed("join", client.join_line("reader"))
        save_authorities(top / "all/n1", top / "saved.txt")
    (top / "bob/p2p-cluster/identity").rename(top / "card")
    shutil.rmtree(top / "bob")
    shutil.copytree(top / "all/n1", top / "copy/of it")
    shared = ann.share(top, name)
    assert paths(ann, name) == {"paper"}
    assert shared.left_out == ("all", "card", "copy/of it", "saved.txt")
    assert shared.to_dict()["left_out"] == [*shared.left_out]


@pytest.mark.parametrize("way", ["share", "share_each", "push"])
def test_each_way_refuses_credentials_and_leaves_out_version_control(ann, top, name, way):
    (top / ".git").write_text("gitdir: elsewhere")
    (top / ".env").write_text("KEY=1")
    target = f"{name}/" if way == "share_each" else name
    with pytest.raises(BadRequest, match=r"has credentials: \.env"):
        getattr(ann, way)(top, target)
    assert not ann.client.list(name).files
    done = getattr(ann, way)(top, target, exclude=".env")
    (done,) = done if way == "share_each" else [done]
    assert done.left_out == (".git",) and done.record.size == (top / "paper").stat().st_size


@pytest.mark.parametrize("command", [["share"], ["share", "--live"], ["push"]], ids=" ".join)
def test_a_dry_run_lists_what_is_left_out(ann, top, command):
    (top / ".hg").write_text("history")
    printed = typed(*command, top, "--dry-run", "--json")
    assert json.loads(printed[printed.index("{") :])["left_out"] == [".hg"]


def test_a_version_that_exists_is_served_as_it_is(ann, top, name):
    (top / ".env").write_text("KEY=1")
    ann.share(top, name, include=["*", ".env"]).close()
    for reference in (name, f"{name}@v1"):
        with ann.share(top, reference) as shared:
            assert shared.version == 1 and paths(ann, name) == {"paper", ".env"}
    (top / "paper").write_text("edited")
    with pytest.raises(BadRequest, match="has credentials"):
        ann.share(top, name)


@pytest.mark.parametrize("left", ["nothing", "directory", ".p2pignore", ".git"])
def test_no_version_without_files_replaces_one_that_has_some(ann, top, name, left):
    ann.share(top, name).close()
    (top / "paper").unlink()
    if left != "nothing":
        (top / left).mkdir() if left == "directory" else (top / left).write_text("*.tmp")
    with pytest.raises(Conflict, match=r"has no files\. Is its disk mounted\?.*--allow-empty"):
        ann.share(top, name, replace=True)
    assert "(share --replace)" not in typed("share", top, "--name", name, "--replace", status=1)
    with pytest.raises(peer.NotPushed, match="Is its disk mounted"):
        ann.push(top, name)
    assert ann.share(top, name, replace=True, allow_empty=True).version == 2
    assert ann.share(top, name, replace=True).version == 2
    assert ann.share(top, f"{name}-new").version == 1
