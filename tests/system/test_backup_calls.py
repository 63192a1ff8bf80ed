"""Backups, restores and recovery from Python."""

import json
import shutil
from contextlib import closing

import pytest
from advice import typed
from instances import Instances, names, publish
from waiting import LIMIT_S, wait_until

from tracker_raft import (
    BadArgument,
    BadRequest,
    Cluster,
    Forbidden,
    LocalError,
    TrackerClient,
    examine_survivor,
    new_secret,
    recover,
    restore,
    take_backup,
)
from tracker_raft.identity.credentials import Credentials

pytestmark = [pytest.mark.full, pytest.mark.usefixtures("own_machine")]


@pytest.fixture
def service(tmp_path):
    with closing(Instances(tmp_path)) as instances:
        yield instances


def test_a_backup_takes_trackers_in_every_form_and_restores_a_cluster(service, tmp_path):
    (node,) = service.found("a")
    publish(node, "one")
    for trackers in (node, node.client, node.endpoints):
        backup = take_backup(trackers, str(tmp_path / "saved"), overwrite=True, deadline_s="1m")
    assert names(node) == ["one"], "its client stays open"
    made = restore(backup, tmp_path / "new", nodes=1)
    assert (made.files, made.nodes, made.head) == (1, ("n1",), backup.head)
    json.dumps([backup.to_dict(), made.to_dict()])
    with Cluster.up(1, data_dir=made.directory) as cluster:
        assert take_backup(cluster, tmp_path / "again").head.cluster == made.cluster


def test_errors_name_the_arguments_in_python_and_the_options_in_commands(service, tmp_path):
    (node,) = service.found("a")
    backup, new = take_backup(node, tmp_path / "--forced"), tmp_path / "new"
    with pytest.raises(LocalError, match=r"/--forced exists .* with overwrite=True$"):
        take_backup(node, backup.path)
    assert "with --force" in typed("backup", backup.path, "--trackers", node.endpoints[0], status=1)
    secret = new_secret()
    for text, arguments in {
        "one_node=True needs cluster=,": {"one_node": True},
        "cannot be combined with nodes=": {"one_node": True, "cluster": "b", "nodes": 1},
        "node= needs one_node=True": {"node": "a"},
        "node= needs authorities=": {"one_node": True, "cluster": "b", "node": "a"},
        "authorities= and secure=False": {"authorities": "keys", "secure": False},
        "Give cluster= another name": {"cluster": backup.head.cluster},
        "authorities= is the secret itself": {"authorities": secret},
    }.items():
        with pytest.raises(BadRequest, match=text) as refusal:
            restore(backup, new, **arguments)
        assert "--" not in str(refusal.value) and secret not in str(refusal.value)
    with pytest.raises(BadArgument, match="nodes"):
        restore(backup, new, nodes="three")
    assert "--one-node needs" in typed(
        "restore", backup.path, "--data-dir", new, "--one-node", status=2
    )
    assert not new.exists()
    service.close()
    with pytest.raises(LocalError, match="force=True creates"):
        recover(tmp_path / "a")
    assert "--force creates" in typed("recover", tmp_path / "a", status=1)


def knows_trackers(client, count):
    return sum(one.role == "tracker" for one in client.certificates()) == count


def assert_revoked(endpoints, directory):
    with (
        TrackerClient(endpoints, identity=Credentials(directory / "identity")) as lost,
        pytest.raises(Forbidden, match="revoked"),
    ):
        lost.list(deadline_s=LIMIT_S)


@pytest.mark.parametrize(("survivor", "lost"), ["ab", "ba"])
def test_recovery_revokes_the_lost_tracker_of_a_cluster_with_join_tokens(
    service, tmp_path, survivor, lost
):
    (first,) = service.found("a", secure=True)
    second = service.start("b", members="", join=first.invite("tracker"))
    second.wait_ready(LIMIT_S)
    wait_until(lambda: knows_trackers(second.client, 2), "the log has both keys")
    publish(second, "one")
    service.close()
    report = examine_survivor(tmp_path / survivor)
    done = recover(tmp_path / survivor, force=True)
    assert (report.node, report.files, report.index) == (survivor, 1, done.evidence.index)
    json.dumps(done.to_dict())
    node = service.start(survivor)
    assert names(node) == ["one"]
    assert_revoked(node.endpoints, tmp_path / lost)


def test_recovery_of_a_local_cluster_revokes_only_the_keys_that_it_replaces(tmp_path):
    with Cluster.up(3, data_dir=tmp_path / "local") as cluster, TrackerClient(cluster) as client:
        wait_until(lambda: knows_trackers(client, 3), "the log has all keys")
    (tmp_path / "local/n2").rename(tmp_path / "lost")
    recover(tmp_path / "local", force=True)
    with Cluster.up(3, data_dir=tmp_path / "local") as cluster, TrackerClient(cluster) as client:
        assert [one.name for one in client.certificates() if one.revoked] == ["n2"]
        assert_revoked(cluster.endpoints, tmp_path / "lost")


def test_data_that_was_set_aside_is_recovered_with_the_key_of_its_tracker(service, tmp_path):
    (node,) = service.found("a", secure=True)
    wait_until(lambda: knows_trackers(node.client, 1), "the log has its key")
    service.close()
    (aside,) = recover(tmp_path / "a", force=True).kept
    recover(aside, force=True)
    shutil.copytree(tmp_path / "a/identity", aside / "identity")
    assert names(service.start("a", data_dir=aside)) == []
