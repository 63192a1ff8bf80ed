"""A fleet of 0.5.0 keeps its halted rollout, its host that is down and its pushed bases.

The release itself writes the data. All are real processes.
"""

import json
import random
from contextlib import ExitStack, contextmanager
from copy import replace

import pytest
from releases import ROOT, Release
from waiting import succeeding

from tracker_raft.versions import NEWEST

pytestmark = [pytest.mark.full, pytest.mark.seconds(40)]

RELEASED, RELEASED_VERSION = "0d155c02", 6
SERVERS, TRAINER, TAGGED = ("a", "b"), "trainer", "m@stable"
CHECKPOINTS, CHECKPOINT_BYTES = ("before", "after"), 2_000_000
WAIT = ("--wait", "--timeout", "60s")
# A server that has seen the broken weights cannot return: only the repaired ones bring it back.
COMMAND = """
[ "$P2P_SWITCH_NAME" = m@stable ] || exit 0
echo "$1 $P2P_SWITCH_VERSION" >>"$HOME/commands"
if grep -q broken "$P2P_SWITCH_PATH"; then touch "$HOME/$1.crashed"; fi
if grep -q repaired "$P2P_SWITCH_PATH"; then rm -f "$HOME/$1.crashed"; fi
if [ -e "$HOME/$1.crashed" ]; then echo "the server has crashed"; exit 1; fi
"""


@contextmanager
def agents(release):
    with ExitStack() as running:
        for host in (*SERVERS, TRAINER):
            serves = "--label", "role=serve", "--on-switch", f"sh {release.home}/switch.sh {host}"
            options = serves if host in SERVERS else ()
            agent = replace(release, host=host).serving("agent", "--store", host, *options)
            running.enter_context(agent)
        yield


def push(release, name, data, *options):
    """The trainer overwrites its one file, so only its agent's store can have a base."""
    (release.home / "weights").write_bytes(data)
    words = "--name", name, "--tag", "stable", "--on", "role=serve", "--json", *options
    said = replace(release, host=TRAINER).run("push", "weights", *words)
    return json.loads(said.splitlines()[-1])


def checkpoint(name, step):
    """A step changes a byte in each KiB, so only a delta against the step before is small."""
    data = bytearray(random.Random(name).randbytes(CHECKPOINT_BYTES))
    data[::1024] = bytes([step]) * len(data[::1024])
    return data


def bases(release):
    listed = json.loads(release.run("store", "ls", "--store", TRAINER, "--json"))["contents"]
    return {one["content"] for one in listed if one["base"]}


def commands(release):
    """The host and the version of each command that has begun, in order."""
    rows = map(str.split, (release.home / "commands").read_text().splitlines())
    return [(host, int(version)) for host, version in rows]


def halted_rollout(release):
    """What must last of the rollout, at a moment when no host repeats its command."""
    found = json.loads(release.run("rollout", TAGGED, "--json"))
    hosts = {one["host"]: (one["switch"], one["runs"], one["down"]) for one in found["hosts"]}
    assert sorted(hosts.values()) == [("failed", 1, True), ("queued", 1, False)]
    halt = {key: found["halted"][key] for key in ("host", "previous", "message")}
    return found["file"]["version"], found["last_good"], halt, hosts


def test_a_halt_a_host_that_is_down_and_pushed_bases_open_whole(tmp_path):
    old, new = Release.of(RELEASED, tmp_path), Release(ROOT, tmp_path)
    (tmp_path / "switch.sh").write_text(COMMAND)

    def assert_whole(name):
        # Once both servers run another name, their agents have acted on all earlier assignments.
        new.run("place", f"{name}@stable", "--on", "role=serve")
        pushed = push(new, name, checkpoint(name, 2), *WAIT)
        assert 0 < pushed["sent"] < CHECKPOINT_BYTES / 10
        for host in SERVERS:
            paths = tmp_path / host / "paths"
            assert (paths / f"{name}@stable").read_bytes() == checkpoint(name, 2)
            assert (paths / TAGGED).read_text() == "good"
        assert succeeding(lambda: halted_rollout(new)) == halted
        assert {*commands(new)[len(begun) :]} <= {(down, 1)}  # it may try its return again

    with old.cluster("data"):
        old.wait_for_version(RELEASED_VERSION)
        with agents(old):
            old.run("place", TAGGED, "--on", "role=serve", "--at-once", 1)
            push(old, "m", b"good", *WAIT)
            pushed = {push(old, name, checkpoint(name, 1))["content"] for name in CHECKPOINTS}
            push(old, "m", b"broken")
            halted = succeeding(lambda: halted_rollout(old))
        old.run("snapshot", "n1")  # the others read the halt from their logs
        begun, down = commands(old), halted[2]["host"]
        assert halted[:2] == (2, 1) and begun[2:4] == [(down, 2), (down, 1)]
        assert pushed <= bases(old) == bases(new)

    with new.cluster("data"), agents(new):
        assert_whole("before")
        new.wait_for_version(NEWEST)
        assert_whole("after")
        push(new, "m", b"repaired", *WAIT)
    (other,) = {*SERVERS} - {down}
    assert [host for host, version in commands(new) if version == 3] == [down, other]
