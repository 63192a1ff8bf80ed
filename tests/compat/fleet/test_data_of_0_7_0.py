"""Merged versions, a name's own retention and the records of followers of 0.7.0 open whole.

The release itself writes the data. All are real processes.
"""

import json
from copy import replace
from pathlib import Path

import pytest
from releases import ROOT, Release
from text_files import texts_in, write

from tracker_raft.versions import NEWEST

pytestmark = [pytest.mark.full, pytest.mark.seconds(20)]

RELEASED, RELEASED_VERSION = "81779abf", 8
SCRIPT = Path(__file__).parents[1] / "registry_script.py"
AGENT = "agent", "--store", "store"
SERVICE = """
import json, sys, peer

def load(fetched):
    global model
    model = (fetched.path / "weights").read_text()

how = {
    "directory": {"dest": "followed"},
    "load": {"load": load},
    "both": {"dest": "loaded", "load": load},
}[sys.argv[1]]
with peer.follow("m", **how) as versions:
    first = next(versions)
    if "load" not in how:
        load(first)
    print(json.dumps([first.version, model, str(first.path)]))
"""
FOLLOWERS = "directory", "load", "both"


@pytest.fixture
def old(tmp_path):
    return replace(Release.of(RELEASED, tmp_path), host="a")


@pytest.fixture
def new(tmp_path):
    return Release(ROOT, tmp_path, host="a")


def test_merged_versions_and_the_retention_of_a_name_open_whole(old, new, tmp_path):
    """The cluster keeps one version of each name, so the others stay only through ``--keep``."""

    def push(release, name, day, *options):
        write(tmp_path / day, {f"days/{day}": day})
        release.run("push", day, "--name", name, *options)

    def registry(release, directory):
        return json.loads(release.python(SCRIPT, directory, "read"))

    def assert_whole(directory):
        new.wait_for_version(NEWEST)
        new.python(SCRIPT, directory, "sweep")
        assert registry(new, directory) == written

    def assert_has(release, reference, days, *options):
        release.run("get", reference, "-o", reference, *options)
        assert texts_in(tmp_path / reference) == {f"days/{day}": day for day in days.split()}

    on_stable = "--base", "set@stable", "--tag", "stable"
    with old.cluster("data", trackers=1):
        old.wait_for_version(RELEASED_VERSION)
        old.python(SCRIPT, "data", "retain", 1)
        with old.serving(*AGENT):
            push(old, "set", "mon", "--tag", "stable", "--keep", 3)
            push(old, "set", "tue", *on_stable)
            old.run("snapshot")  # the rest is in the log alone
            push(old, "set", "wed", "--base", "set@v1", "--tag", "stable")  # merges with v2
            push(old, "set", "thu", *on_stable, "--remove", "days/tue", "--expect", 3)
            push(old, "other", "sat")
            push(old, "other", "sun", "--keep", 2)
            old.run("path", "set@stable")
        written = registry(old, "data")
        old.run("backup", "saved")
    assert {*written} == {"set@v2", "set@v3", "set@v4", "set@stable", "other@v1", "other@v2"}

    new.run("store", "verify", "--store", "store")
    assert_has(new, "set@stable", "mon wed thu", "--offline")
    with new.cluster("data", trackers=1), new.serving(*AGENT):
        assert_whole("data")
        assert_has(new, "set@v2", "mon tue")
        assert_has(new, "set@v3", "mon tue wed")
        push(new, "set", "fri", *on_stable)
        push(new, "set", "sat", *on_stable)
        assert_has(new, "set@v6", "mon wed thu fri sat")
        assert written.keys() - registry(new, "data").keys() == {"set@v2", "set@v3"}

    with new.cluster("restored", "--restore", "saved", trackers=1):
        assert_whole("restored")
        with new.serving("share", "fri", "--name", "set", "--replace"):
            assert written.keys() - registry(new, "restored").keys() == {"set@v2"}


def test_followers_begin_with_the_version_that_the_released_ones_kept(old, new, tmp_path):
    """No agent runs, so only the records of the followers lead to the first version."""
    write(tmp_path, {"service.py": SERVICE})
    write(tmp_path / "first", {"weights": "one", "dropped": "one"})
    write(tmp_path / "second", {"weights": "two"})

    def started(release):
        return [json.loads(release.python("service.py", how)) for how in FOLLOWERS]

    with old.cluster("data", trackers=1):
        old.wait_for_version(RELEASED_VERSION)
        with old.serving("share", "first", "--name", "m"):
            before = started(old)
    assert [one[:2] for one in before] == [[1, "one"]] * 3

    assert started(new) == before  # without trackers
    write(tmp_path, {"followed/notes": "mine", "loaded/notes": "mine"})
    with (
        new.cluster("data", trackers=1),
        new.serving("share", "second", "--name", "m", "--replace"),
    ):
        assert [one[:2] for one in started(new)] == [[2, "two"]] * 3
    for directory in ("followed", "loaded"):
        assert texts_in(tmp_path / directory) == {"weights": "two", "notes": "mine"}
