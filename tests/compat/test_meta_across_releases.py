"""Versions with metadata work beside release 0.5.0, which knows none. All are real processes."""

import json
from copy import replace

import pytest
from releases import ROOT, Release

from tracker_raft.versions import META_SINCE, NEWEST

pytestmark = [pytest.mark.extended, pytest.mark.seconds(40)]

RELEASED, TAGGED = "0d155c02", "m@stable"
WAIT = ("--wait", "--timeout", "60s")
NOTE = "$(touch x) <b> é"
COMMAND = """
echo "$P2P_SWITCH_VERSION|$P2P_SWITCH_META_STEP|$P2P_SWITCH_META_NOTE" >>"$HOME/$1.out"
[ "$P2P_SWITCH_META_STEP" != broken ]
"""
OFFLINE = f"""
import json, pathlib, sys
import peer
from peer.fleet.store.local.bindings import Bindings
text = peer.path("{TAGGED}", offline=True).read_text()
stored = Bindings(pathlib.Path(sys.argv[1])).all()
record = next(one.record for one in stored if one.reference == "{TAGGED}")
print(json.dumps([text, record.version, record.meta]))
"""


@pytest.fixture
def old(tmp_path):
    (tmp_path / "weights").write_text("unchanged")
    (tmp_path / "switch.sh").write_text(COMMAND)
    return Release.of(RELEASED, tmp_path)


@pytest.fixture
def new(tmp_path):
    return Release(ROOT, tmp_path)


def agent(release, host):
    command = f"sh {release.home}/switch.sh {host}"
    return replace(release, host=host).serving("agent", "--store", host, "--on-switch", command)


def push(release, *options):
    said = release.run("push", "weights", "--name", "m", "--tag", "stable", "--json", *options)
    return next(one for one in map(json.loads, said.splitlines()) if one["event"] == "pushed")


def switches(release, host):
    return (release.home / f"{host}.out").read_text().splitlines()


def test_hosts_of_both_releases_run_each_version_of_unchanged_files(old, new):
    with new.cluster("data"):
        new.wait_for_version(NEWEST)
        with agent(old, "a"), agent(new, "b"):
            first = push(new, "--meta", "step=1", "--meta", f"note={NOTE}")
            assert first["signature"]
            assert first["publisher"]
            assert first["published_at"]
            new.run("place", TAGGED, "--at-once", 1)
            new.run("rollout", TAGGED, *WAIT)
            assert push(new, "--meta", "step=2", *WAIT)["sent"] == 0
            assert [push(new)["version"], push(old)["version"]] == [2, 2]
            assert switches(new, "a") == ["1||", "2||"]
            assert switches(new, "b") == [f"1|1|{NOTE}", "2|2|"]

            with pytest.raises(AssertionError, match="exit status 1"):
                push(new, "--meta", "step=broken", *WAIT)
            new.run("rollout", TAGGED, "--undo", *WAIT)
            assert switches(new, "b")[2:] == ["3|broken|", "2|2|"]
            assert switches(new, "a")[-1] == "2||"

            old.run("get", TAGGED, "-o", "copy", "--no-agent")
            listed = json.loads(new.run("ls", "m", "--versions", "--json"))
            assert [one["meta"]["step"] for one in listed] == ["1", "2", "broken"]
            row = new.run("ls", "m", "--versions").splitlines()[1]
            assert row.endswith(f"{first['publisher']}  note='{NOTE}' step=1")
        # The older agent has stored its record without the metadata that the signature covers.
        found = [json.loads(replace(new, host=host).python("-c", OFFLINE, host)) for host in "ab"]
        assert found == [["unchanged", 2, {}], ["unchanged", 2, {"step": "2"}]]


def test_older_trackers_refuse_metadata_until_they_are_upgraded(old, new):
    with old.cluster("data"):
        old.wait_for_version(META_SINCE - 1)
        with agent(new, "a"):
            with pytest.raises(AssertionError, match=r"Upgrade all trackers to release 0\.6\.0"):
                push(new, "--meta", "step=1")
            assert (push(new)["version"], push(new)["published_at"]) == (1, None)
    with new.cluster("data"):
        new.wait_for_version(NEWEST)
        with agent(new, "a"):
            assert push(new, "--meta", "step=1")["version"] == 2
        listed = json.loads(new.run("ls", "m", "--versions", "--json"))
        new.run("backup", "saved")
    assert [(bool(one["published_at"]), one["meta"]) for one in listed] == [
        (False, {}),
        (True, {"step": "1"}),
    ]
    new.run("restore", "saved", "--data-dir", "restored")
    with new.cluster("restored"):
        found = json.loads(new.run("ls", "m", "--versions", "--json"))
    for key in ("published_at", "publisher", "meta"):
        assert [one[key] for one in found] == [one[key] for one in listed]
