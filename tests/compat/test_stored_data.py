"""What a released commit stored opens whole. The old code itself writes the data."""

import json
import random
from pathlib import Path

import pytest
from releases import DATA_OF, ROOT, Release
from waiting import wait_until

from tracker_raft.versions import NEWEST

pytestmark = [pytest.mark.full, pytest.mark.seconds(20)]

SCRIPT = Path(__file__).with_name("registry_script.py")
CLUSTER_VERSIONS = dict(zip(DATA_OF, (1, 2, 3), strict=True))


def registry(release, directory):
    return json.loads(release.python(SCRIPT, directory, "read"))


def wait_for_version(release, version):
    def reached():
        return json.loads(release.run("status", "--json")).get("cluster_version", 1) == version

    wait_until(reached, f"the cluster is at version {version}")


def files_of(directory):
    return {
        path.relative_to(directory): (path.is_symlink(), path.read_bytes())
        for path in directory.rglob("*")
        if path.is_file()
    }


@pytest.fixture
def model(tmp_path):
    directory = tmp_path / "model"
    (directory / "shards").mkdir(parents=True)
    (directory / "shards" / "größe.bin").write_bytes(random.Random(1).randbytes(1_300_000))
    (directory / "empty").touch()
    (directory / "latest").symlink_to("shards/größe.bin")
    return directory


@pytest.mark.parametrize("commit", DATA_OF)
def test_snapshot_log_backup_and_manifest_open_whole(commit, tmp_path, model):
    old, new = Release.of(commit, tmp_path), Release(ROOT, tmp_path)
    with old.cluster("data"):
        wait_for_version(old, CLUSTER_VERSIONS[commit])
        old.python(SCRIPT, "data", "write", "in-snapshot")
        old.run("snapshot")
        old.python(SCRIPT, "data", "write", "in-log")
        with old.serving("share", model, "--name", "model"):
            written = registry(old, "data")
        old.run("backup", "saved")
    assert {"in-snapshot/three@v3", "in-log/größe/模型@v1", "model@v1"} <= set(written)

    new.run("verify", "data")
    with new.cluster("data"):
        wait_for_version(new, NEWEST)
        assert registry(new, "data") == written
        with new.serving("share", model, "--name", "model"):  # refused if the content id differed
            old.run("get", "model", "-o", "copy")
        assert registry(old, "data") == written
    assert files_of(tmp_path / "copy") == files_of(model)

    new.run("verify", "saved")
    with new.cluster("restored", "--restore", "saved"):
        assert registry(new, "restored") == written


def test_store_placements_and_identity_open_whole(tmp_path, model):
    old, new = Release.of("4a7ea541", tmp_path), Release(ROOT, tmp_path)
    agent = ("agent", "--store", "store", "--label", "gpu=a")

    def stored(release):
        listed = json.loads(release.run("store", "ls", "--store", "store", "--json"))
        return [(one["content"], one["pinned"]) for one in listed["contents"]]

    def peer_id(log):
        return next(line for line in log.read_text().splitlines() if line.startswith("agent "))

    with old.cluster("data"):
        wait_for_version(old, 3)
        with old.serving("share", model, "--name", "model"), old.serving(*agent) as log:
            old.run("place", "model", "--on", "gpu=a")
            old.run("rollout", "model", "--wait", "--timeout", "60s")
            old.run("store", "pin", "model")
            before = peer_id(log)
    contents = stored(old)
    assert [pinned for _, pinned in contents] == [True]

    with new.cluster("data"), new.serving(*agent) as log:
        assert peer_id(log) == before
        new.run("rollout", "model", "--wait", "--timeout", "60s")
        new.run("get", "model", "-o", "copy")  # the store has the only copy
        assert stored(new) == contents
    assert files_of(tmp_path / "copy") == files_of(model)
