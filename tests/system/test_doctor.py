"""``doctor`` as somebody types it: just installed, with a good cluster, and with a broken one."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from advice import advised, follow, typed
from peer_limits import command
from waiting import wait_until

from tracker_raft import Cluster

pytestmark = pytest.mark.usefixtures("own_machine")

Command = Callable[..., "subprocess.CompletedProcess[str]"]


def test_who_has_just_installed_it_learns_what_comes_next(p2p: Command, tmp_path: Path) -> None:
    """Broken: the first command that a newcomer runs fails, or writes something."""
    before = sorted(tmp_path.rglob("*"))
    done = p2p("doctor")
    assert done.returncode == 0, done.stdout
    assert "not checked: no trackers are known" in done.stdout
    assert "p2p-cluster up 3" in done.stdout
    assert sorted(tmp_path.rglob("*")) == before


def test_settings_that_cannot_be_read_are_a_problem(p2p: Command, tmp_path: Path) -> None:
    """Broken: the command that is to explain a failure ends with the same one."""
    (tmp_path / "config" / "p2p-cluster").mkdir(parents=True)
    (tmp_path / "config" / "p2p-cluster" / "p2p.toml").write_text("trakcers = []\n")
    done = p2p("doctor")
    assert done.returncode == 1
    assert "problem  settings: " in done.stdout and "trakcers" in done.stdout


def test_without_access_to_the_cluster_the_machine_is_checked(p2p: Command, tmp_path: Path) -> None:
    """Broken: whoever runs it as the wrong user, or with damaged files, learns nothing at all."""
    identity = tmp_path / "n1" / "identity"
    identity.mkdir(parents=True, mode=0o700)
    (identity / "certificate.pem").write_text("nonsense")
    done = p2p("doctor", "--data-dir", tmp_path / "n1")
    assert done.returncode == 1
    assert "disk sync: " in done.stdout
    assert "problem  cluster: " in done.stdout, done.stdout


@pytest.mark.full
def test_a_dead_tracker_is_the_one_problem(p2p: Command, tmp_path: Path) -> None:
    """Broken: it complains of a healthy cluster, or does not see what is broken."""
    with Cluster.up(3, data_dir=tmp_path / "c") as cluster:

        def doctor() -> str:
            return typed("doctor", "--data-dir", cluster.data_dir, status=None)

        with command(*advised(doctor(), "backup", DIR=tmp_path / "backups")):
            wait_until(lambda: "the last backup was made" in doctor(), "a backup is on record")
        wait_until(  # the followers may find each other last
            lambda: all(len(one.get("links")) == 2 for one in cluster.reports()), "all are linked"
        )
        named = ("doctor", "--json", "--data-dir", cluster.data_dir)
        done = p2p(*named)
        severities = {one["check"]: one["severity"] for one in json.loads(done.stdout)}
        machine = "descriptors", "disk space", "file system", "disk sync"  # not ours to judge
        cluster_only = {check: one for check, one in severities.items() if check not in machine}
        assert set(cluster_only.values()) == {"ok"}, done.stdout
        assert len(cluster_only) == 10
        cluster.kill("n2")
        cluster.leader()
        done = p2p(*named)
        assert done.returncode == 1
        (found,) = (one for one in json.loads(done.stdout) if one["severity"] == "problem")
        assert (found["check"], found["found"]) == ("members", "n2 is down")
        assert "serving clients" in follow(doctor(), "logs")
        for node in ("n1", "n3"):
            cluster.kill(node)
        done = p2p(*named[:1], *named[2:])
        assert (done.returncode, "leader: there is none" in done.stdout) == (1, True), done.stdout
