"""What a released commit stored opens whole. The old code itself writes the data."""

import json
import random
from pathlib import Path

import pytest
from releases import DATA_OF, RELEASES, ROOT, Release
from waiting import succeeding

from tracker_raft.versions import NEWEST, OWN_RETENTION_SINCE

pytestmark = [pytest.mark.full, pytest.mark.seconds(20)]

SCRIPT = Path(__file__).with_name("registry_script.py")


def registry(release, directory):
    return json.loads(release.python(SCRIPT, directory, "read"))


def peer_id(log):
    return next(line for line in log.read_text().splitlines() if line.startswith("agent "))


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
    """Every retention setting is on, and the number of versions is below what some names have."""
    old, new = Release.of(commit, tmp_path), Release(ROOT, tmp_path)
    has_retention = RELEASES[commit].cluster_version > 1

    def assert_whole(directory):
        new.wait_for_version(NEWEST)
        if has_retention:
            assert json.loads(new.python(SCRIPT, directory, "retention")) == [1, 1, 86_400]
            new.python(SCRIPT, directory, "sweep")
        assert registry(new, directory) == written

    with old.cluster("data"):
        old.wait_for_version(RELEASES[commit].cluster_version)
        old.python(SCRIPT, "data", "write", "in-snapshot")
        if has_retention:
            old.python(SCRIPT, "data", "retain", 3)
        old.run("snapshot")
        old.python(SCRIPT, "data", "write", "in-log")
        if has_retention:
            old.python(SCRIPT, "data", "retain", 1)
        with old.serving("share", model, "--name", "model"):
            written = registry(old, "data")
        old.run("backup", "saved")
    assert {"in-snapshot/three@v3", "in-log/three@v2", "in-log/größe/模型@v2", "model@v1"} <= set(
        written
    )
    for surplus in ("in-snapshot/three@v1", "in-log/größe/模型@v1"):
        assert (surplus in written) == (RELEASES[commit].cluster_version < OWN_RETENTION_SINCE)

    new.run("verify", "data")
    with new.cluster("data"):
        assert_whole("data")
        with new.serving("share", model, "--name", "model"):  # refused if the content id differed
            new.run("get", "model", "-o", "copy")
    assert files_of(tmp_path / "copy") == files_of(model)

    new.run("verify", "saved")
    with new.cluster("restored", "--restore", "saved"):
        assert_whole("restored")
        if has_retention:  # the next version applies the number, to its own name alone
            with new.serving("share", model, "--name", "in-log/three", "--replace"):
                lost = written.keys() - registry(new, "restored").keys()
            assert lost == written.keys() & {"in-log/three@v1", "in-log/three@v3"}


def test_store_placements_and_identity_open_whole(tmp_path, model):
    old, new = Release.of("4a7ea541", tmp_path), Release(ROOT, tmp_path)
    agent = ("agent", "--store", "store", "--label", "gpu=a")

    def stored(release):
        listed = json.loads(release.run("store", "ls", "--store", "store", "--json"))
        return [(one["content"], one["pinned"]) for one in listed["contents"]]

    with old.cluster("data"):
        old.wait_for_version(3)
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


@pytest.mark.seconds(40)
def test_bindings_paths_pins_and_kept_copies_open_whole(tmp_path, model):
    old, new = Release.of("4ce05f42", tmp_path), Release(ROOT, tmp_path)
    agent = ("agent", "--store", "store", "--label", "gpu=a")
    second = random.Random(2).randbytes(700_000)
    (tmp_path / "second").write_bytes(second)
    references = ("team/m@stable", "team/m@v1", "team/m", "team/m@v2")
    placed = tmp_path / "store" / "paths" / "team" / "m@stable"

    def paths(release, *options):
        return [Path(release.run("path", one, *options).strip()) for one in references]

    def stored(release):
        listed = json.loads(release.run("store", "ls", "--store", "store", "--json"))
        return {
            one["content"]: {key: one[key] for key in ("size", "pinned", "placed", "complete")}
            | {key: sorted(one[key]) for key in ("names", "versions", "current")}
            for one in listed["contents"]
        }

    def placements(release):
        listed = json.loads(release.run("placements", "--json"))["placements"]
        return [(one["name"], one["on"], one["copies"], one["hosts"]) for one in listed]

    def assert_kept_by(release, line):
        host = line.split()[1]
        for version in ("team/m@v1", "team/m@v2"):
            assert json.loads(release.python(SCRIPT, "data", "copies", version)) == [1, 1, [host]]

    def assert_usable_offline(place):
        assert paths(new, "--offline") == released_paths
        new.run("get", "team/m@stable", "--offline", "-o", f"{place}-by-tag")
        new.run("get", "team/m", "--offline", "-o", f"{place}-by-name")
        for first in (tmp_path / f"{place}-by-tag", released_paths[0], placed):
            assert files_of(first) == files_of(model)
        for newest in (tmp_path / f"{place}-by-name", released_paths[-1]):
            assert newest.read_bytes() == second

    with old.cluster("data"):
        old.wait_for_version(4)
        with old.serving(*agent) as log:
            before = peer_id(log)
            old.run("push", model, "--name", "team/m", "--tag", "stable")
            old.run("snapshot")  # the rest is in the log alone
            old.run("push", "second", "--name", "team/m")
            old.run("place", "team/m@stable", "--on", "gpu=a")
            old.run("rollout", "team/m@stable", "--wait", "--timeout", "60s")
            released_paths = paths(old)
            old.run("store", "pin", "team/m@v2")
            assert_kept_by(old, before)
            released_placements = placements(old)
    contents = stored(old)
    assert [one["versions"] for one in contents.values() if one["pinned"]] == [["team/m@v2"]]
    assert len(contents) == 2

    # Without trackers, nothing that was lost can be fetched or looked up again.
    assert stored(new) == contents
    assert_usable_offline("alone")
    new.run("store", "verify", "--store", "store")

    with new.cluster("data"), new.serving(*agent) as log:
        assert peer_id(log) == before
        new.run("rollout", "team/m@stable", "--wait", "--timeout", "60s")
        succeeding(lambda: assert_kept_by(new, before))
        assert placements(new) == released_placements
        assert paths(new, "--fresh") == released_paths
        assert_usable_offline("beside-the-agent")
        new.run("get", "team/m@stable", "-o", "through-the-agent")
        new.run("get", "team/m@stable", "-o", "from-the-agent", "--no-agent")
        assert "fetching" not in log.read_text()
    assert stored(new) == contents
    for copy in ("through-the-agent", "from-the-agent"):
        assert files_of(tmp_path / copy) == files_of(model)


@pytest.mark.seconds(30)
def test_lists_of_publishers_open_whole(tmp_path):
    """Ann owns the namespace and Bob publishes, so only her list makes a host believe him."""
    old, new = Release.of("4ce05f42", tmp_path), Release(ROOT, tmp_path)
    for home in ("bob", "eve"):
        (tmp_path / home).mkdir()
    bob, eve = Release(old.source, tmp_path / "bob"), Release(ROOT, tmp_path / "eve")
    (bob.home / "file").write_text("by Bob")

    def join_line(release, role):
        return release.run("invite", "--as", role).split()[-1]

    with old.cluster("data"):
        old.wait_for_version(4)
        bob.run("join", join_line(old, "publisher"), "--name", "bob")
        old.run("namespace", "create", "team")
        old.run("namespace", "grant", "team", bob.run("namespace", "key").strip())
        by_ann = ("--signed-by", old.run("namespace", "key").strip())
        with old.serving("agent", "--store", "store"):
            bob.run("push", "file", "--name", "team/b")
            old.run("get", "team/b", "-o", "first", *by_ann)
        shown = json.loads(old.run("namespace", "show", "team", "--json"))

    new.run("get", "team/b", "--offline", "-o", "by-the-pinned-list", *by_ann)
    with new.cluster("data"), new.serving("agent", "--store", "store"):
        now = json.loads(new.run("namespace", "show", "team", "--json"))
        assert {key: now[key] for key in shown} == shown
        eve.run("join", join_line(new, "reader"), "--name", "eve")
        eve.run("get", "team/b", "-o", tmp_path / "by-the-list-of-the-trackers", *by_ann)
    for copy in ("by-the-pinned-list", "by-the-list-of-the-trackers"):
        assert (tmp_path / copy).read_text() == "by Bob"
