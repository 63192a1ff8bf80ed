"""Releases before 0.10.0 are refused with the cure. All are real processes."""

import json

import pytest
from releases import RELEASES, ROOT, Release, newest_in_each_run
from waiting import wait_until

from tracker_raft import Cluster
from tracker_raft.versions import NEWEST

pytestmark = [pytest.mark.full, pytest.mark.seconds(20)]

COMMIT = {released.number: commit for commit, released in RELEASES.items()}
WRITES = """
import pytest
from tracker_raft import TrackerClient, Unsupported
from tracker_raft.testing import placeholder
with TrackerClient() as client:
    for call in (
        lambda: client.publish("m", **placeholder("m"), meta={"step": 1}),
        lambda: client.place("m@stable", at_once=1, soak_s=60, ahead=True),
        lambda: client.list(),
    ):
        with pytest.raises(Unsupported, match="needs trackers of release 0.10.0"):
            call()
"""


@pytest.mark.parametrize("number", newest_in_each_run(["0.3.0", "0.5.0", "0.8.0"]))
def test_no_write_reaches_trackers_that_would_drop_an_argument(number, tmp_path):
    old, new = Release.of(COMMIT[number], tmp_path), Release(ROOT, tmp_path)
    with old.cluster("data", trackers=1):
        old.wait_for_version(RELEASES[COMMIT[number]].cluster_version)
        new.python("-c", WRITES)
        assert json.loads(old.run("ls", "--json")) == []


def test_an_older_client_is_told_to_upgrade(tmp_path):
    old, new = Release.of(COMMIT["0.3.0"], tmp_path), Release(ROOT, tmp_path)
    with new.cluster("data", trackers=1), pytest.raises(AssertionError, match="upgrade it"):
        old.run("ls")


def test_an_older_tracker_is_refused_and_joins_once_it_is_upgraded(tmp_path):
    old, new = Release.of(COMMIT["0.9.0"], tmp_path), Release(ROOT, tmp_path)
    with old.cluster("data"), Cluster.attach(tmp_path / "data") as cluster:
        old.wait_for_version(10)
        for node in ("n1", "n2"):
            cluster.terminate(node)
        for node in ("n1", "n2"):
            cluster.restart(node, wait=False)
        wait_until(lambda: "0.10.0 or later" in cluster.log_path("n3").read_text(), "the refusal")
        (tmp_path / "weights").write_text("served by two")
        with new.serving("share", "weights"):
            new.run("restart", "n3")
            new.wait_for_version(NEWEST)
            assert "weights" in new.run("ls", "--trackers", cluster.endpoint("n3"))


def test_an_older_peer_is_refused(tmp_path):
    old, new = Release.of(COMMIT["0.6.0"], tmp_path), Release(ROOT, tmp_path)
    (tmp_path / "weights").write_text("of an older peer")
    with (
        new.cluster("data", trackers=1),
        old.serving("share", "weights"),
        pytest.raises(AssertionError, match=r"0\.10\.0"),
    ):
        new.run("get", "weights", "-o", "copy", "--timeout", "5s")
    assert not (tmp_path / "copy").exists()
