"""On a running tracker: an empty value never widens a write, and a mistyped name gets advice."""

from __future__ import annotations

import pytest
from click.testing import CliRunner

from peer.cli.group import main
from tracker_raft import BadRequest, Cluster, TrackerClient
from tracker_raft.client.swarm_client import SwarmClient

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


def test_an_empty_selector_ends_no_placement_with_labels(client, run):
    client.publish("placed", **FILE)
    client.place("placed", "gpu=h200")
    with pytest.raises(BadRequest, match="on is None"):
        client.place("placed", None)
    with pytest.raises(BadRequest, match="omit it for all agents"):
        client.place("placed", "")
    client.place("placed")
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
    SwarmClient(client).join(peer, "127.0.0.1:1", bytes(32))
    for call in (
        lambda: SwarmClient(client).leave(peer, ""),
        lambda: SwarmClient(client).leave(peer, None),
        lambda: client.set_quota("", names=1),
        lambda: Cluster.up(1, data_dir=""),
        lambda: Cluster.attach(""),
    ):
        with pytest.raises(BadRequest):
            call()
    assert SwarmClient(client).leave(peer) == 1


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
