"""The state of cluster version 9, and what followers and agents of 0.8.0 recorded, open whole.

The release itself writes the data. All are real processes.
"""

import json
from copy import replace

import pytest
from releases import RELEASES, ROOT, Release
from text_files import texts_in, write
from waiting import bytes_at, succeeding, wait_until

from tracker_raft.versions import NEWEST

pytestmark = [pytest.mark.full, pytest.mark.seconds(30)]

RELEASED = "03a595ab"
RELEASED_VERSION = RELEASES[RELEASED].cluster_version
AGENT = "agent", "--store", "store"
WAIT = "--wait", "--timeout", "60s"
COMMAND = 'if grep -Rq broken "$P2P_SWITCH_PATH"; then echo "cannot load this"; exit 1; fi'
SERVICE = """
import json, os, sys, peer

def load(fetched):
    global model
    model = (fetched.path / "weights").read_text()

with peer.follow(sys.argv[1], load=load) as versions:
    next(versions)
    for line in sys.stdin:
        print(json.dumps(model), flush=True)
        if json.loads(line) == ["die"]:
            os._exit(0)
"""


@pytest.fixture
def old(tmp_path):
    return replace(Release.of(RELEASED, tmp_path), host="a")


@pytest.fixture
def new(tmp_path):
    return Release(ROOT, tmp_path, host="a")


def push(release, name, path, text, *options):
    """Push a directory with one file, and return the content id of the version."""
    write(release.home / text, {path: text})
    output = release.run("push", text, "--name", name, "--json", *options)
    return json.loads(output.splitlines()[-1])["content"]


def loaded(release, program, name):
    """The model with which ``program`` begins."""
    with release.answering(release.home / program, name) as ask:
        return ask()


@pytest.mark.seconds(45)
def test_parents_jobs_overdue_versions_and_the_needs_of_a_backup_open_whole(old, new, tmp_path):
    agent = *AGENT, "--on-switch", COMMAND
    on_stable = "--base", "set@stable", "--tag", "stable"

    def versions(release, name):
        listed = json.loads(release.run("ls", name, "--versions", "--json"))
        keys = "version", "content", "tags", "published_at", "publisher"
        return [{key: one[key] for key in keys} for one in listed]

    def numbers(release, name):
        return sorted(one["version"] for one in versions(release, name))

    def assert_stays(content, *reasons):
        listed = json.loads(new.run("store", "ls", "--store", "store", "--json"))["contents"]
        assert {one["content"]: {*one["reasons"]} for one in listed}[content] >= {*reasons}

    def trackers(release):
        return succeeding(lambda: json.loads(release.run("status", "--json"))["nodes"])

    def assert_equal_replicas():
        nodes = trackers(new)
        assert len({(one["applied"], one["state_hash"]) for one in nodes}) == 1
        assert {bool(one["snapshot"]) for one in nodes} == {True, False}

    def assert_the_job_is_remembered():
        assert versions(new, "set") == written
        # Only the record of the unfinished job shows that this is a retry.
        with pytest.raises(AssertionError, match="since a try of this push was published"):
            push(new, "set", "tue", "broken", *on_stable)

    with old.cluster("data"):
        old.wait_for_version(RELEASED_VERSION)
        with old.serving(*agent):
            old.run("place", "set@stable")
            push(old, "set", "mon", "first", "--tag", "stable", "--tag", "behind", *WAIT)
            with pytest.raises(AssertionError, match="cannot load this"):
                push(old, "set", "tue", "broken", *on_stable, *WAIT)
            push(old, "set", "tue", "corrected", *on_stable, *WAIT)

            old.run("place", "m@stable")
            overdue = push(old, "m", "weights", "overdue", "--tag", "stable", "--keep", 1, *WAIT)
            push(old, "m", "weights", "running", "--tag", "stable", "--keep", 1, *WAIT)

            needed = push(old, "b", "weights", "needed", "--keep", 1)
            old.run("backup", "saved")
            push(old, "b", "weights", "later")
            assert numbers(old, "b") == [2]
        written = versions(old, "set")
        old.run("save-authorities", "authorities")
        # The backup has left a snapshot on one tracker. The others have only their logs.
        old.run("snapshot", next(one["id"] for one in trackers(old) if one["snapshot"]))

    with new.cluster("data"), new.serving(*agent):
        new.wait_for_version(NEWEST)
        succeeding(assert_equal_replicas)
        succeeding(lambda: assert_stays(needed, "backup"))
        succeeding(lambda: assert_stays(overdue, "undo", "surplus"))  # otherwise it is "kept"
        assert_the_job_is_remembered()
        # Only the parents show that the tag "behind" has no work of its own.
        push(new, "set", "wed", "third", "--base", "set@stable", "--tag", "behind")
        new.run("get", "set@behind", "-o", "copy")
        assert texts_in(tmp_path / "copy") == {"mon": "first", "tue": "corrected", "wed": "third"}

    restore = "--restore", "saved", "--authorities", "authorities"
    with new.cluster("restored", *restore), new.serving(*agent):
        new.wait_for_version(NEWEST)
        assert numbers(new, "m") == [1, 2]
        new.run("get", "b@v1", "-o", "from-the-backup")
        assert texts_in(tmp_path / "from-the-backup") == {"weights": "needed"}
        assert_the_job_is_remembered()


def test_each_program_begins_with_the_version_that_it_kept(old, new, tmp_path):
    """The ``load`` functions have one name, so only the recorded files tell the programs apart."""
    models = {"chat.py": "one", "search.py": "two"}
    write(tmp_path, dict.fromkeys(models, SERVICE))
    with old.cluster("data", trackers=1):
        old.wait_for_version(RELEASED_VERSION)
        for program, text in models.items():
            write(tmp_path / text, {"weights": text})
            with old.serving("share", text, "--name", "m", "--replace"):
                assert loaded(old, program, "m") == text

    write(tmp_path, {"deployed-again/chat.py": SERVICE})
    assert loaded(new, "deployed-again/chat.py", "m") == "one"  # without trackers
    assert loaded(new, "search.py", "m") == "two"


def test_an_agent_remembers_a_retired_server_and_a_missing_program(old, new, tmp_path):
    write(tmp_path, {"chat.py": SERVICE, "search.py": SERVICE})

    def is_recorded(program):
        marks = (tmp_path / "store").glob("switch-locks/*")
        return any(program in (bytes_at(one) or b"") for one in marks)

    with old.cluster("data", trackers=1):
        old.wait_for_version(RELEASED_VERSION)
        with old.serving(*AGENT):
            for name in ("retired", "served"):
                old.run("place", name)
                push(old, name, "weights", "one", *WAIT)
            assert loaded(old, "chat.py", "retired") == "one"
            succeeding(lambda: old.run("agent", "--retire", "retired"))
            with old.answering(tmp_path / "chat.py", "served") as chat:
                assert chat() == "one"
                with old.answering(tmp_path / "search.py", "served") as search:
                    assert search("die") == "one"
                wait_until(lambda: is_recorded(b"search.py"), "the agent misses the program")

    with new.cluster("data", trackers=1), new.serving(*AGENT):
        new.wait_for_version(NEWEST)
        push(new, "retired", "weights", "two", *WAIT)  # a server that is away would fail this
        new.run("agent", "--retire", "retired")  # and one that is forgotten would fail this
        with new.answering(tmp_path / "chat.py", "served") as chat:
            assert chat() == "one"
            new.run("agent", "--retire", "served")  # only the missing program
            with pytest.raises(AssertionError, match="still follows served"):
                new.run("agent", "--retire", "served")
            push(new, "served", "weights", "two", *WAIT)
            assert chat() == "two"
