"""Rollouts survive the upgrade from 0.4.0. All are real processes."""

import json
from contextlib import ExitStack, contextmanager
from copy import replace
from pathlib import Path

import pytest
from releases import ROOT, Release
from waiting import succeeding

from tracker_raft.versions import NEWEST

pytestmark = [pytest.mark.full, pytest.mark.seconds(20)]

RELEASED, RELEASED_VERSION = "00919029", 5
SCRIPT = Path(__file__).parents[1] / "registry_script.py"
HOSTS, TAGGED = ("a", "b"), "m@stable"
WAIT = ("--wait", "--timeout", "60s")
COMMAND = """
echo "$1 $P2P_SWITCH_NAME $P2P_SWITCH_VERSION" >>"$HOME/commands"
while [ -e "$HOME/gate" ]; do sleep 0.05; done
if grep -q broken "$P2P_SWITCH_PATH"; then echo "cannot load these weights"; exit 1; fi
"""


@pytest.fixture
def old(tmp_path):
    (tmp_path / "switch.sh").write_text(COMMAND)
    return Release.of(RELEASED, tmp_path)


@pytest.fixture
def new(tmp_path):
    return Release(ROOT, tmp_path)


@contextmanager
def agents(release):
    with ExitStack() as running:
        for host in HOSTS:
            command = f"sh {release.home}/switch.sh {host}"
            agent = replace(release, host=host).serving(
                "agent", "--store", host, "--on-switch", command
            )
            running.enter_context(agent)
        yield


def commands(release, reference=TAGGED):
    """The host and the version of each command that has begun, in order."""
    rows = map(str.split, (release.home / "commands").read_text().splitlines())
    return [(host, int(version)) for host, name, version in rows if name == reference]


def push(release, text, *options, name="m"):
    (release.home / "weights").write_text(text)
    release.run("push", "weights", "--name", name, "--tag", "stable", "--copies", 2, *options)


def rollout(release):
    return json.loads(release.run("rollout", TAGGED, "--json"))


def halt(release, version):
    """Wait until the rollout of this version has halted, and its host has returned."""

    def failure():
        found = rollout(release)
        assert found["file"]["version"] == version and found["halted"]
        assert [one["switch"] for one in found["hosts"]].count("failed") == 1
        return found["halted"]

    halted = succeeding(failure)
    assert "cannot load these weights" in halted["message"]
    return halted


def run_another_name(release):
    """Once both hosts run it, their agents have acted on all earlier assignments."""
    release.run("place", "later@stable")
    push(release, "later", *WAIT, name="later")


def test_a_staged_push_a_halt_and_the_switch_journals_open_whole(old, new):
    with old.cluster("data", trackers=1), agents(old):
        old.wait_for_version(RELEASED_VERSION)
        old.run("place", TAGGED, "--at-once", 1)
        push(old, "good", *WAIT)
        push(old, "broken")
        halted = halt(old, 2)
        old.run("snapshot")  # the staged push is in the log alone
        lease = old.python(SCRIPT, "data", "stage", "staged", "m@v1").strip()
    before = commands(old)
    assert before[2:] == [(halted["host"], 2), (halted["host"], 1)]
    assert all(any((old.home / host / "switches").iterdir()) for host in HOSTS)

    with new.cluster("data", trackers=1):
        new.wait_for_version(NEWEST)
        assert "staged" not in new.run("ls")
        with agents(new):
            run_another_name(new)
            now = halt(new, 2)
            assert {key: now[key] for key in halted} == halted
            assert commands(new) == before

            succeeding(lambda: new.python(SCRIPT, "data", "commit", "staged@v1", lease))
            new.run("get", "staged@stable", "-o", "copy")
            assert (new.home / "copy").read_text() == "good"

            new.run("tag", "m@v1", "stable")
            new.run("rollout", TAGGED, *WAIT)
    assert commands(new) == before
    for host in HOSTS:
        assert (new.home / host / "paths" / TAGGED).read_text() == "good"
