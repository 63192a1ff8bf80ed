"""A release as one command: ``push --wait`` with a real agent and its switch command."""

from __future__ import annotations

import json
import pickle
import re
import shlex
import subprocess
import sys
import threading
from functools import partial
from pathlib import Path

import pytest
from advice import advised, follow
from click.testing import CliRunner
from peer_limits import be_patient
from waiting import LIMIT_S

import peer
from peer.cli.group import main
from peer.fleet.pushing import Push, PushRequest
from peer.fleet.pushing.rollouts import moved
from tracker_raft import BadRequest, FileRecord, OutcomeUnknown, RolloutFailed, TrackerClient
from tracker_raft.fleet.client.staging_client import StagingClient
from tracker_raft.fleet.protocol.staging import CommitStage
from tracker_raft.testing import ChaosCluster

pytestmark = pytest.mark.usefixtures("own_machine")
RELOAD = """
if grep -rq broken "$P2P_SWITCH_PATH" && ! test -e {repaired}; then
    printf 'shape \\033[2Jmismatch\\n' >&2; exit 1
fi
"""


@pytest.fixture
def cluster(own_machine, tmp_path, monkeypatch):
    be_patient(monkeypatch.setattr)
    (tmp_path / "reload").write_text(RELOAD.format(repaired=tmp_path / "repaired"))
    with ChaosCluster.up(1, agents=1, secure=False) as cluster:
        cluster.agents.kill("a1")
        options = "--on-switch", f"sh {tmp_path / 'reload'}", "--paths", str(tmp_path / "paths")
        cluster.agents.options["a1"] = options
        cluster.agents.start("a1")
        yield cluster


def run(cluster, *words):
    words = [*map(str, words), "--trackers", ",".join(cluster.endpoints)]
    return CliRunner().invoke(main, words, env={"P2P_AGENT": "none"})


def weights(tmp_path, text):
    (tmp_path / text).mkdir()
    (tmp_path / text / "weights").write_text(text)
    return tmp_path / text


@pytest.mark.full
def test_a_release_is_one_command_and_its_advice_works(cluster, tmp_path):
    push = "push", "--name", "m", "--tag", "stable", "--wait", "--timeout", "5m"
    good, broken = weights(tmp_path, "good"), weights(tmp_path, "broken")
    early = run(cluster, *push, good)
    assert early.exit_code == 1
    place = f"p2p-cluster place m@stable --trackers {cluster.endpoints[0]}"
    assert f"nothing was published. Run '{place}'" in early.stderr
    follow(early.stderr, "place")
    assert run(cluster, *push, good).exit_code == 0
    assert run(cluster, "place", "m@stable", "--at-once", "25 %").exit_code == 0
    assert run(cluster, "placements").stdout.split()[-1] == "25%"

    first = run(cluster, *push, good)
    assert first.exit_code == 0, first.stderr
    assert first.stdout.endswith("m@stable v1, 4 bytes: 1 of 1 hosts have it; 1 at a time\n")
    again = json.loads(run(cluster, *push, good, "--json").stdout.splitlines()[-1])
    assert again["version"] == 1
    assert [(one["name"], one["complete"]) for one in again["rollouts"]] == [("m@stable", True)]

    failed = run(cluster, *push, broken)
    assert failed.exit_code == 1
    assert "m@v2 is pushed and stays published" in failed.stderr
    assert "mismatch" in failed.stderr and "\x1b" not in failed.stdout + failed.stderr
    assert "halted: m@stable" in run(cluster, "placements").stderr
    assert "--undo" in failed.stderr and "--skip" not in failed.stderr
    ways = run(cluster, "rollout", "m@stable").stderr
    back, retry, skip = map(shlex.split, re.findall(r"'p2p-cluster (.*?)'", ways))
    assert "--undo" in back and "--skip" in skip
    as_typed = partial(CliRunner().invoke, main, env={"P2P_AGENT": "none"})
    assert as_typed(retry).exit_code == 1
    (tmp_path / "repaired").touch()
    assert as_typed(retry).exit_code == 0
    assert as_typed(back).exit_code == 0
    assert run(cluster, "rollout", "m@stable", "--wait").exit_code == 0
    assert (tmp_path / "paths/m@stable/weights").read_text() == "good"
    assert "again with --at-once 25%" in run(cluster, "place", "m@stable").stderr


@pytest.mark.full
def test_a_job_brings_back_all_that_an_interrupted_job_has_removed(cluster, tmp_path, monkeypatch):
    (old := tmp_path / "first/old").mkdir(parents=True)
    (old / "empty").mkdir()
    (old / "run[1]").write_text("a script")
    (old / "run[1]").chmod(0o755)
    (old / "link").symlink_to("run[1]")
    push = "push", "--name", "d", "--tag", "latest", "--wait", "--undo-on-failure"
    assert run(cluster, "place", "d@latest", "--at-once", "1").exit_code == 0
    assert run(cluster, *push, old.parent).exit_code == 0
    job = *push, "--base", "d@latest"
    with monkeypatch.context() as killed:
        killed.setattr(Push, "wait", lambda _, pushed, *__: pushed)
        run(cluster, *job, weights(tmp_path, "broken"), "--remove", "old")
    assert run(cluster, "rollout", "d@latest", "--wait").exit_code == 1

    (today := old.parent / "today").write_text("good")
    repaired = run(cluster, *job, today)
    assert repaired.exit_code == 0, repaired.stderr
    assert "d@latest is v4 (was v2)" in repaired.stdout
    assert "d@v4" in run(cluster, *push, old.parent).stdout  # the same files make no version


@pytest.mark.full
@pytest.mark.parametrize("form", [[], ["--json"]], ids=["text", "json"])
def test_a_job_reports_the_later_version_that_has_rolled_out(cluster, tmp_path, monkeypatch, form):
    assert run(cluster, "place", "d@latest", "--at-once", "1").exit_code == 0
    push, wait = ("push", "--name", "d", "--tag", "latest", "--wait"), Push.wait
    assert run(cluster, *push, weights(tmp_path, "good")).exit_code == 0

    def after_another_job(*arguments):
        with TrackerClient(cluster.endpoints) as client, pytest.raises(RolloutFailed):
            client.wait_for_rollout("d@latest")
        (repaired := tmp_path / "repaired").touch()
        peer.push(repaired, base="d@latest", tag="latest", trackers=cluster.endpoints, agent=False)
        return wait(*arguments)

    monkeypatch.setattr(Push, "wait", after_another_job)
    ended = run(cluster, *push, weights(tmp_path, "broken"), "--base", "d@latest", *form)
    assert ended.exit_code == 0, ended.stderr
    if form:
        said = json.loads(ended.stdout.splitlines()[-1])
        rollouts = [(o["file"]["version"], o["complete"], o["obstacle"]) for o in said["rollouts"]]
        assert (said["version"], rollouts) == (2, [(3, True, "")])
    else:
        assert ended.stdout.endswith("v3 of d@latest has the changes of this push\n")


@pytest.mark.full
def test_python_gets_the_rollouts_or_an_error_with_the_push(cluster, tmp_path, monkeypatch):
    own = {"trackers": cluster.endpoints, "agent": False, "wait": True, "deadline_s": 300}
    with TrackerClient(cluster.endpoints) as client:
        for name in "m", "m@rc", "m@other":
            client.place(name, ahead=True)
    pushed = peer.push(weights(tmp_path, "good"), "m", tag="rc", **own)
    assert [(one.name, one.is_complete) for one in pushed.rollouts] == [("m@rc", True), ("m", True)]

    with pytest.raises(peer.NotRolledOut, match="mismatch") as caught:
        peer.push(weights(tmp_path, "broken"), "m", **own)
    error = pickle.loads(pickle.dumps(caught.value))  # noqa: S301  # our own
    assert (error.pushed.record.version, error.pushed.rollouts) == (2, (error.rollout,))

    def interrupt(*_):
        raise KeyboardInterrupt

    cancel, wait = threading.Event(), Push.wait
    monkeypatch.setattr(Push, "wait", lambda *given: (cancel.set(), wait(*given)))
    with pytest.raises(peer.Cancelled, match="m@v3 is pushed"):
        peer.push(weights(tmp_path, "third"), "m", cancel=cancel, **own)
    monkeypatch.setattr(Push, "wait", interrupt)
    stopped = run(cluster, "push", tmp_path / "third", "--name", "m", "--wait")
    assert stopped.exit_code == 130
    again = f"p2p-cluster rollout m --wait --trackers {cluster.endpoints[0]}"
    assert f"the rollout goes on. To wait again, run '{again}'" in stopped.stderr
    follow(stopped.stderr, "--wait")  # or its command outlives the test


UNDOING = "push", "--name", "m", "--tag", "stable", "--wait", "--undo-on-failure", "--timeout", "5m"


@pytest.mark.full
@pytest.mark.parametrize("limit", [("--at-once", "1"), ()], ids=["in turns", "no limit"])
def test_a_failed_release_is_undone_and_the_push_still_fails(cluster, tmp_path, limit):
    good, broken = weights(tmp_path, "good"), weights(tmp_path, "broken")
    assert run(cluster, "place", "m@stable", *limit).exit_code == 0
    first = run(cluster, *UNDOING, broken)
    assert first.exit_code == 1 and "no earlier good version to go back to" in first.stderr
    assert run(cluster, *UNDOING, good).exit_code == 0

    failed = run(cluster, *UNDOING, broken, "--tag", "latest")
    assert failed.exit_code == 1
    for said in "mismatch", "last good version, v2", "moved back: m@latest", "m@stable run v2":
        assert said in failed.stderr
    assert (tmp_path / "paths/m@stable/weights").read_text() == "good"

    repeated = run(cluster, *UNDOING, broken, "--json")
    *_, undone, pushed = (
        one for one in map(json.loads, repeated.stdout.splitlines()) if one["event"] != "rollout"
    )
    assert (repeated.exit_code, undone["event"], undone["before"]) == (1, "undone", 3)
    assert (pushed["restored"], [one["restored"] for one in pushed["undone"]]) == (True, [2])


@pytest.mark.full
def test_a_push_that_changes_nothing_undoes_nothing(cluster, tmp_path):
    own = {"trackers": cluster.endpoints, "agent": False, "wait": True, "deadline_s": 300}
    broken = weights(tmp_path, "broken")
    assert run(cluster, "place", "m@stable", "--at-once", "1").exit_code == 0
    peer.push(weights(tmp_path, "good"), "m", tag="stable", **own)
    with pytest.raises(peer.NotRolledOut):
        peer.push(broken, "m", tag="stable", **own)
    with pytest.raises(peer.NotRolledOut, match=r"not its own.*--undo --version 2") as caught:
        peer.push(broken, "m", tag="stable", undo_on_failure=True, **own)
    assert (caught.value.undone, caught.value.is_restored) == ((), False)
    assert run(cluster, *advised(str(caught.value), "--undo")).exit_code == 0
    assert (tmp_path / "paths/m@stable/weights").read_text() == "good"


@pytest.mark.full
@pytest.mark.parametrize("name", ["m@stable", "m"])
def test_lost_replies_leave_one_release_and_one_undo(cluster, tmp_path, monkeypatch, caplog, name):
    def lose_first_reply(method):
        real = getattr(TrackerClient, method)

        def lossy(*given, **named):
            monkeypatch.setattr(TrackerClient, method, real)
            real(*given, **named)
            raise OutcomeUnknown("the reply was lost")

        monkeypatch.setattr(TrackerClient, method, lossy)

    own = {"trackers": cluster.endpoints, "agent": False, "deadline_s": 300}
    push = partial(peer.push, name="m", tag="stable", wait=True, undo_on_failure=True, **own)
    assert run(cluster, "place", name, "--at-once", "1").exit_code == 0
    push(weights(tmp_path, "good"))
    lose_first_reply("undo_rollout")
    monkeypatch.setattr(StagingClient, "commit_stage", commit_losing_its_first_reply())
    with pytest.raises(peer.NotRolledOut) as caught:
        push(weights(tmp_path, "broken"))
    error = pickle.loads(pickle.dumps(caught.value))  # noqa: S301  # our own
    assert [(one.before, one.restored) for one in error.undone] == [(2, 1)] and error.is_restored
    with TrackerClient(cluster.endpoints) as client:
        states = [one.state for one in client.releases(name)[name]]
    assert states == ["complete", "undone", "complete"]

    monkeypatch.setattr("peer.fleet.fetching.bad_releases.ASK_S", 300)
    peer.fetch("m@v2", tmp_path / "copy", **own)
    assert f"this is m@v2, whose release as {name} was undone" in caplog.text


@pytest.mark.full
def test_open_warns_of_an_undone_version_but_not_for_each_file(
    cluster, tmp_path, monkeypatch, caplog
):
    own = {"trackers": cluster.endpoints, "agent": False, "deadline_s": 300}
    push = partial(peer.push, name="m", tag="stable", wait=True, undo_on_failure=True, **own)
    assert run(cluster, "place", "m@stable", "--at-once", "1").exit_code == 0
    push(weights(tmp_path, "good"))
    with pytest.raises(peer.NotRolledOut):
        push(weights(tmp_path, "broken"))
    monkeypatch.setattr("peer.fleet.fetching.bad_releases.ASK_S", 300)
    warning = "this is m@v2, whose release as m@stable was undone"
    with peer.Peer(cluster.endpoints, agent=False) as reader:

        def read(reference):
            with reader.open(reference, "weights") as file:
                return file.read()

        assert read("m@stable") == b"good" and "whose release" not in caplog.text
        assert read("m") == read("m") == b"broken"
        assert caplog.text.count(warning) == 1
        monkeypatch.setattr("peer.reading.opening.RELEASE_CHECK_S", 0)
        assert read("m") == b"broken" and caplog.text.count(warning) == 2


def commit_losing_its_first_reply():
    """The lease stays open, because a client that has lost the reply does not end it."""
    real, lost = StagingClient.commit_stage, []

    def commit(client, staged, **named):
        if lost:
            return real(client, staged, **named)
        operation = CommitStage("m", bytes(staged.file.content), staged.push, staged.tags)
        if not client._client.call(operation).body["committed"]:
            return None
        lost.append(staged)
        raise OutcomeUnknown("the reply was lost")

    return commit


def test_an_undo_on_failure_needs_the_wait(tmp_path):
    refused = CliRunner().invoke(main, ["push", str(tmp_path), "--undo-on-failure"])
    assert refused.exit_code == 2 and "needs --wait" in refused.stderr
    with pytest.raises(BadRequest, match="wait=True"):
        peer.push(tmp_path, "m", undo_on_failure=True)


@pytest.mark.parametrize("value", ["0", "-1", "150%", "1.5", "0%", "", "many"])
def test_a_wrong_limit_is_refused_with_what_is_allowed(value):
    refused = CliRunner().invoke(main, ["place", "m", "--at-once", value])
    assert refused.exit_code == 2
    assert "--at-once" in refused.stderr and "expected a number of hosts" in refused.stderr


@pytest.mark.parametrize(
    ("name", "is_newest", "expected"),
    [
        ("m", True, ["m@a", "m", "m@v7"]),
        ("m", False, ["m@a", "m@v7"]),
        ("m@v7", False, ["m@a", "m@v7"]),
    ],
    ids=["new", "overtaken", "restored"],
)
def test_a_push_waits_only_for_what_it_has_moved(name, is_newest, expected):
    record = FileRecord("m", 7, bytes(32), 10, 100, 1 << 20)
    placed = {"m", "m@a", "m@other", "m@v6", "m@v7", "m2"}
    assert moved(placed, PushRequest("x", name, ["a", "b"]), record, is_newest) == expected


@pytest.mark.full
@pytest.mark.skipif(not Path("/dev/full").exists(), reason="only Linux has a full device")
@pytest.mark.parametrize("form", [[], ["--json"]], ids=["text", "json"])
def test_a_push_with_a_full_log_still_waits_and_undoes(cluster, tmp_path, form):
    def push(text):
        words = "push", weights(tmp_path, text), "--name", "m", "--tag", "stable", *form
        words += "--wait", "--undo-on-failure", "--trackers", cluster.endpoints[0]
        with Path("/dev/full").open("wb") as full:
            streams = {"stdout": full, "stderr": subprocess.PIPE, "text": True}
            done = subprocess.run(
                [sys.executable, "-m", "peer", *words], timeout=LIMIT_S, **streams
            )
        assert done.returncode == 1
        assert (tmp_path / "paths/m@stable/weights").read_text() == "good"
        return done.stderr

    assert run(cluster, "place", "m@stable").exit_code == 0
    assert "standard output: No space left on device; the command went on" in push("good")
    assert "mismatch" in push("broken")
    with TrackerClient(cluster.endpoints) as client:
        assert client.lookup("m@stable").version == 1
