"""On a running tracker: former names still work, and an empty value never widens a write."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from click.testing import CliRunner

import tracker_raft
from peer.cli.group import main
from tracker_raft import BadRequest, Cluster, FileRecord, PeerPage, TrackerClient

pytestmark = pytest.mark.full


FILE = {"content": bytes(32), "size": 1, "manifest_bytes": 100, "piece_bytes": 1 << 19}


@pytest.fixture
def cluster(own_machine):
    with Cluster.up(1, data_dir=own_machine / "trackers") as running:
        yield running


@pytest.fixture
def client(cluster, own_machine):
    with TrackerClient(cluster.endpoints, identity=cluster.identity) as connected:
        yield connected


@pytest.fixture
def run(cluster, own_machine):
    def command(*words, identity=cluster.identity.directory):
        options = ["--trackers", ",".join(cluster.endpoints), "--identity", str(identity)]
        return CliRunner().invoke(main, [*words, *options])

    return command


def test_swarm_is_the_class_that_peers_returns(client):
    with pytest.warns(DeprecationWarning, match="Swarm is deprecated; use PeerPage") as caught:
        assert tracker_raft.Swarm is PeerPage is type(client.peers(bytes(32)))
    assert caught[0].filename == __file__


def test_importing_everything_gives_former_names_without_a_warning():
    names = {}
    exec("from tracker_raft import *", names)
    assert "Swarm" in names


def test_a_cluster_takes_its_former_argument(cluster):
    with pytest.warns(DeprecationWarning, match="group="):
        assert Cluster(crew=cluster._group).endpoints == cluster.endpoints


def test_owner_and_group_are_published(client):
    with pytest.warns(DeprecationWarning, match="owner="):
        client.publish("owned", **FILE, owner="ann", group="ml")
    record = client.lookup("owned")
    assert (record.owner, record.group) == ("ann", "ml")


def test_retention_takes_and_shows_its_former_names(client):
    with pytest.warns(DeprecationWarning, match="unseeded_after_s") as caught:
        policy = client.set_retention(unsourced_after_s=700, remove_unsourced_after_s=900)
        assert (policy.unsourced_after_s, policy.remove_unsourced_after_s) == (700, 900)
        assert replace(policy, unsourced_after_s=5).unseeded_after_s == 5
    assert caught[0].filename == __file__
    assert client.retention().remove_unseeded_after_s == 900


def test_the_command_retention_takes_its_former_flags(run):
    done = run("retention", "--unsourced-after", "600", "--remove-unsourced-after", "0", "--json")
    assert "--unsourced-after is deprecated; use --unseeded-after" in done.stderr
    assert json.loads(done.stdout) == {
        "versions_kept": 0,
        "unseeded_after_s": 600,
        "unsourced_after_s": 600,
        "remove_unseeded_after_s": 0,
        "remove_unsourced_after_s": 0,
    }
    assert run("retention", "--unsourced-after", "1", "--unseeded-after", "2").exit_code == 2
    assert "unsourced" not in run("retention", "--help").output


def test_an_empty_selector_ends_no_placement_with_labels(client, run):
    client.publish("placed", **FILE)
    client.place("placed", "gpu=h200")
    with pytest.raises(BadRequest, match="on is None"):
        client.place("placed", None)
    with pytest.warns(DeprecationWarning, match="means all agents"):
        client.place("placed", "")
    with pytest.raises(BadRequest, match="omit it to end all placements"):
        client.unplace("placed", "")
    with pytest.raises(BadRequest, match=r"on is None.*omit it for all hosts"):
        client.unplace("placed", None)
    assert run("unplace", "placed", "--on", "").exit_code == 2
    assert [one.on for one in client.placements("placed")] == ["", "gpu=h200"]

    client.unplace("placed", "gpu=h200")
    (last,) = client.placements("placed")
    client.unplace(last.name, last.on)
    assert run("place", "placed").exit_code == run("place", "placed", "--on", "a=b").exit_code == 0
    assert run("unplace", "placed").exit_code == 0
    assert [*client.placements("placed")] == []


def test_other_empty_values_change_nothing(client):
    peer = f"p{client.identity.principal.peer_suffix}"
    client.join(peer, "127.0.0.1:1", bytes(32))
    for call in (
        lambda: client.leave(peer, ""),
        lambda: client.leave(peer, None),
        lambda: client.set_quota("", names=1),
        lambda: Cluster.up(1, data_dir=""),
        lambda: Cluster.attach(""),
    ):
        with pytest.raises(BadRequest):
            call()
    assert client.leave(peer) == 1


def test_a_mistyped_name_gets_those_that_the_caller_may_see(client, run, own_machine):
    for name in ("open/model-a", "secret/model-a"):
        client.publish(name, **FILE)
    client.create_namespace("secret")
    client.close_namespace("secret")
    assert CliRunner().invoke(main, ["join", client.join_line(), "--name", "eve"]).exit_code == 0
    eve = own_machine / "config/p2p-cluster/identity"

    assert run("peers", "secret/modle-a").stderr.endswith("Did you mean 'secret/model-a'?\n")
    assert "secret/model-a" not in run("peers", "secret/modle-a", identity=eve).stderr
    assert run("peers", "model-a", identity=eve).stderr.endswith("Did you mean 'open/model-a'?\n")
    missed = run("get", "open/model@v1", "-o", str(own_machine / "out"))
    assert missed.exit_code == 1
    assert missed.stderr.endswith("Did you mean 'open/model-a@v1'?\n")
    assert "Did you mean" not in run("peers", "open/model-a@v9").stderr


def test_a_name_is_found_among_more_than_one_page(client, run, monkeypatch):
    monkeypatch.setattr("tracker_raft.cli.near_names.PAGE", 2)
    for name in ("a/1", "a/2", "a/3", "z/weights"):
        client.publish(name, **FILE)
    assert run("rm", "z/wieghts").stderr.endswith("Did you mean 'z/weights'?\n")


def test_a_record_takes_and_shows_unsourced_ms():
    with pytest.warns(DeprecationWarning, match="unseeded_ms"):
        record = FileRecord("a", 1, **FILE, unsourced_ms=7)
        assert (record.unsourced_ms, record.unseeded_ms) == (7, 7)
    assert FileRecord("a", 1, bytes(32), 1, 100, 1 << 19, "", "", (), 7) == record


def test_operations_are_found_in_their_former_module(client):
    with pytest.warns(DeprecationWarning, match="use tracker_raft.protocol.commands"):
        from tracker_raft.commands import BY_WORD, NewFile, Watch
    assert client.publish_many([NewFile("former", **FILE)])[0].created
    assert BY_WORD["watch"] is Watch
    assert not hasattr(tracker_raft.commands, "Nothing")
