"""The state of cluster version 10, and what the other programs of 0.9.0 recorded, open whole.

The release itself writes the data. All are real processes.
"""

import json
import shutil
from contextlib import contextmanager
from copy import replace
from random import Random

import msgpack
import pytest
from odd_volumes import mounted
from origins.origin_server import OriginServer
from releases import RELEASES, ROOT, Release
from text_files import texts_in, write
from waiting import bytes_at, succeeding, wait_until

from tracker_raft.versions import NEWEST

pytestmark = [pytest.mark.full, pytest.mark.seconds(20)]

RELEASED = "58b704a6"
RELEASED_VERSION = RELEASES[RELEASED].cluster_version
AGENT = "agent", "--store", "store"
WAIT = "--wait", "--timeout", "60s"
JOB = "--base", "set@stable", "--tag", "stable", "--undo-on-failure", *WAIT
COMMAND = 'if grep -Rq broken "$P2P_SWITCH_PATH"; then echo "cannot load this"; exit 1; fi'
NEW_TABLES = "dropped_names", "jobs", "listings", "retreats", "soaks"
DIES_BEFORE_ITS_UNDO = """
import os, runpy
from tracker_raft.protocol.jobs import Withdraw

Withdraw.__post_init__ = lambda self: os._exit(0)
runpy.run_module("peer", run_name="__main__")
"""
LINEAGES = """
import json
from tracker_raft import TrackerClient
try:
    from tracker_raft.fleet.protocol.jobs import ReadLineage
except ImportError:  # the release that writes the data
    from tracker_raft.protocol.commands import ReadLineage

with TrackerClient() as client:
    print(json.dumps({one: client.call(ReadLineage(one, 2)).body for one in ("set", "undone")}))
"""
FORGET_LISTING = """
from tracker_raft import TrackerClient
from tracker_raft.origins.protocol.operations import KeepListing

with TrackerClient() as client:
    client.call(KeepListing("mirrored"))
"""
SERVICE = """
import json, os, sys, peer

def load(fetched):
    global model
    model = (fetched.path / "weights").read_text()
    if model == "deadly":
        os._exit(0)

with peer.follow(*sys.argv[1:], load=load) as versions:
    next(versions)
    for line in sys.stdin:
        print(json.dumps(model), flush=True)
"""
FETCH = "import sys, peer; print(peer.fetch('large', sys.argv[1]).bytes_resumed)"
DIES_BEFORE_ITS_RENAME = f"""
import os
from peer.files.partial import Partial

Partial.publish = lambda self: os._exit(0)
{FETCH}
"""


@pytest.fixture
def old(tmp_path):
    return replace(Release.of(RELEASED, tmp_path), host="a")


@pytest.fixture
def new(tmp_path):
    return Release(ROOT, tmp_path, host="a")


def push(release, name, path, text, *options):
    """Push a directory with one file."""
    write(release.home / text, {path: text})
    release.run("push", text, "--name", name, *options)


def rollout(release, reference):
    return json.loads(release.run("rollout", reference, "--json"))


@pytest.mark.seconds(45)
def test_histories_retreats_soaks_and_listings_open_whole(old, new, tmp_path):
    agent = *AGENT, "--on-switch", COMMAND

    def trackers(release):
        return succeeding(lambda: json.loads(release.run("status", "--json"))["nodes"])

    def assert_equal_replicas():
        nodes = trackers(new)
        assert len({(one["applied"], one["state_hash"]) for one in nodes}) == 1
        assert {bool(one["snapshot"]) for one in nodes} == {True, False}

    def assert_the_same_answers():
        with_lines = {name: one | {"line": [1, 2]} for name, one in lineages.items()}
        assert json.loads(new.python("-c", LINEAGES)) == with_lines
        assert rollout(new, "set@stable")["soak_s"] == 0.1

    def bytes_to_publish(release):
        before = origin.sent
        release.run("publish", "mirrored", "--origin", origin.url, "--tag", "stable")
        return origin.sent - before

    with OriginServer(b"weights" * 100) as origin:
        write(tmp_path / "con", {"p2p-cluster/p2p.toml": f'origins = ["{origin.url}"]\n'})
        with old.cluster("data"):
            old.wait_for_version(RELEASED_VERSION)
            with old.serving(*agent):
                old.run("place", "set@stable", "--soak", "0.1s")
                push(old, "set", "mon", "first", "--tag", "stable", *WAIT)
                write(tmp_path / "broken", {"tue": "broken"})
                old.python("-c", DIES_BEFORE_ITS_UNDO, "push", "broken", *JOB)

                old.run("place", "undone@stable")
                push(old, "undone", "mon", "first", "--tag", "stable", *WAIT)
                with pytest.raises(AssertionError, match="cannot load this"):
                    old.run("push", "broken", "--base", "undone@stable", *JOB[2:])

                push(old, "m", "weights", "dropped", "--keep", 1)
                for text in ("good", "regretted"):
                    push(old, "m", "weights", text, "--tag", "stable", "--keep", 2)
                old.run("tag", "m@v2", "stable")  # it also signs a retreat of the bare name

                assert bytes_to_publish(old)
                origin.version = lambda: {"ETag": '"uploaded again"'}
                assert bytes_to_publish(old)  # only its listing shows that v1 has these bytes

                lineages = json.loads(old.python("-c", LINEAGES))
                assert lineages["set"]["provisional"] == [["set@stable", 2, 1]]
                assert lineages["undone"]["withdrawn"] == [[2, 1]]
                # The backup leaves a snapshot on one tracker. The others have only their logs.
                old.run("backup", "saved")
            old.run("save-authorities", "authorities")
        (snapshot,) = (one.read_bytes() for one in (tmp_path / "data").rglob("snapshot"))
        assert [one for one in NEW_TABLES if msgpack.packb(one) not in snapshot] == []

        with new.cluster("data"), new.serving(*agent):
            new.wait_for_version(NEWEST)
            succeeding(assert_equal_replicas)
            assert_the_same_answers()
            assert [one["code"] for one in rollout(new, "set@stable")["hosts"]] == ["switch_failed"]
            push(new, "set", "wed", "third", *JOB)  # it takes the change of the dead job out
            new.run("get", "set@stable", "-o", "copy")
            assert texts_in(tmp_path / "copy") == {"mon": "first", "wed": "third"}

            (own,) = (tmp_path / "sta").rglob("pushed")
            shutil.move(own, tmp_path / "aside")
            assert bytes_to_publish(new) == 0  # by the listing of the trackers
            new.python("-c", FORGET_LISTING)
            shutil.copytree(tmp_path / "aside", own, dirs_exist_ok=True)
            assert bytes_to_publish(new) == 0  # by the listing of this machine

    with new.cluster("restored", "--restore", "saved", "--authorities", "authorities", trackers=1):
        new.wait_for_version(NEWEST)
        assert_the_same_answers()


def test_an_agent_remembers_absent_lost_and_shell_servers(old, new, tmp_path):
    write(tmp_path, {"chat.py": SERVICE})
    agent = *AGENT, "--on-switch", '[ "$P2P_SWITCH_NAME" = shell ] || exit 119'

    def marks():
        return {bytes_at(one) for one in (tmp_path / "store").glob("switch-locks/*")}

    @contextmanager
    def proving(name):
        """A server that has finished a turn, so that it does not leave in the middle of one."""
        with old.answering(tmp_path / "chat.py", name) as chat:
            assert chat() == "one"
            push(old, name, "weights", "two", *WAIT)
            yield

    def assert_servers(release):
        hosts = {name: rollout(release, name)["hosts"] for name in ("absent", "lost")}
        shown = {name: [(o["presence"], o["down"]) for o in one] for name, one in hosts.items()}
        assert shown == {"absent": [("absent", False)], "lost": [("absent", True)]}

    with old.cluster("data", trackers=1):
        old.wait_for_version(RELEASED_VERSION)
        with old.serving(*agent):
            for name in ("absent", "lost", "shell"):
                old.run("place", name)
                push(old, name, "weights", "one", *WAIT)
            with proving("absent"), proving("lost"), pytest.raises(AssertionError, match="died in"):
                push(old, "lost", "weights", "deadly", *WAIT)
            wait_until(lambda: marks() >= {b"absent", b"lost", b"hook", b"served"}, "it has marks")
            succeeding(lambda: assert_servers(old))

    with new.cluster("data", trackers=1):
        new.wait_for_version(NEWEST)
        assert [one["presence"] for one in rollout(new, "absent")["hosts"]] == ["absent"]
        for name in ("absent", "lost"):  # the trackers forget the host, so its agent must tell
            new.run("unplace", name)
            new.run("place", name, "--at-once", 1)  # only a limit makes the trackers ask
        with new.serving(*agent):
            succeeding(lambda: assert_servers(new))
            new.run("agent", "--retire", "shell")  # a server that is forgotten would fail this


def test_a_partial_and_a_loaded_version_of_a_network_volume_are_found(old, new, tmp_path):
    """Other users could change such a volume, so the user's state has the key and the version."""
    data = Random(0).randbytes(100_000)
    (tmp_path / "large").write_bytes(data)
    write(tmp_path, {"chat.py": SERVICE, "one/weights": "one"})

    def loaded(release):
        with release.answering(tmp_path / "chat.py", "m", volume / "model") as ask:
            return ask()

    with mounted("squashed", tmp_path) as volume:
        with old.cluster("data", trackers=1):
            with old.serving("share", "one", "--name", "m"):
                assert loaded(old) == "one"
            with old.serving("share", "large", "--name", "large"):
                assert old.python("-c", DIES_BEFORE_ITS_RENAME, volume / "large") == ""
        with new.cluster("data", trackers=1), new.serving("share", "large", "--name", "large"):
            assert int(new.python("-c", FETCH, volume / "large")) == len(data)
        assert (volume / "large").read_bytes() == data
        shutil.rmtree(volume / "model")
        assert loaded(new) == "one"  # without trackers
        assert sorted(one.name for one in volume.iterdir()) == ["large", "model"]
