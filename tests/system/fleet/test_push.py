"""``push`` with real agents, and how missing copies are shown."""

from __future__ import annotations

import json
import random
import re
import subprocess
import sys
import threading

import pytest
from advice import advised, advised_option, follow, runbook, typed
from fleet.agent_world import pushing, socket_directory
from fleet.push_driver import run
from origins.origin_server import OriginServer
from peer_limits import be_patient
from peer_world import Gate
from waiting import LIMIT_S, wait_until

import peer
from peer.fleet.pushing import Push, PushRequest
from peer.fleet.pushing.decisions import is_held
from tracker_raft import BadRequest, Conflict, NotFound, TrackerClient
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.fleet.client.results import RolloutHost
from tracker_raft.fleet.client.staging_client import StagingClient
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.testing.agents import STORE_BYTES
from tracker_raft.testing import ChaosCluster, placeholder

pytestmark = pytest.mark.usefixtures("own_machine")
ONE_AGENT = pytest.mark.parametrize("cluster", [1], indirect=True, ids=["one agent"])


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    be_patient(monkeypatch.setattr)
    monkeypatch.setattr("peer.fleet.pushing.keeping.ASK_S", LIMIT_S)


@pytest.fixture
def cluster(own_machine, request):
    with ChaosCluster.up(1, agents=getattr(request, "param", 3), secure=False) as cluster:
        yield cluster


@pytest.fixture
def client(cluster):
    with TrackerClient(cluster.endpoints) as client:
        yield client


@pytest.fixture
def source(tmp_path):
    (tmp_path / "model.bin").write_bytes(random.Random(1).randbytes(600_000))
    return tmp_path / "model.bin"


@pytest.mark.full
def test_a_push_leaves_two_copies_on_other_hosts(cluster, source, tmp_path):
    local = cluster.agents.socket("a1")
    done = run(cluster, "push", source, "--name", "a", "--tag", "stable", "--json", agent=local)
    assert (done.exit_code, done.stderr) == (0, "")
    result = json.loads(done.stdout.splitlines()[-1])
    assert (result["version"], result["copies"], result["tag"]) == (1, 2, "stable")
    assert cluster.agents.holders(bytes.fromhex(result["content"])) == ("a2", "a3")
    peer.fetch("a@stable", tmp_path / "copy", trackers=cluster.endpoints, agent=False)
    assert (tmp_path / "copy").read_bytes() == source.read_bytes()

    everywhere = run(cluster, "push", source, "--name", "a", "--copies", "3", agent=local)
    assert everywhere.stdout.startswith("a@v1, 600.0 kB: 3 copies on ")


@pytest.mark.full
def test_the_agent_of_this_machine_is_enough_and_is_named(cluster, source):
    local = cluster.agents.socket("a1")
    done = run(cluster, "push", source, "--name", "b", "--on", "host=a1", agent=local)
    assert "1 copy with the agent of this machine, verified and synced" in done.stdout
    assert "warning: no other host can keep a copy" in done.stderr


@pytest.mark.full
def test_an_interrupted_push_moves_no_tag_and_is_repeated(cluster, client, source):
    own, cancel = {"trackers": cluster.endpoints, "agent": False}, threading.Event()
    peer.push(source, "c", tag="stable", **own)
    source.write_bytes(random.Random(2).randbytes(3_000_000))
    with pytest.MonkeyPatch.context() as patch, pytest.raises(peer.Cancelled):
        Gate().hold_all(patch)
        peer.push(source, "c", tag="stable", progress=lambda _: cancel.set(), cancel=cancel, **own)
    assert (client.lookup("c").version, client.lookup("c@stable").version) == (1, 1)
    assert not [*client.missing_copies("c")]

    pushed = peer.push(source, "c", tag="stable", **own)
    assert (pushed.record.version, pushed.before, len(pushed.holders)) == (2, 1, 2)
    assert "cop" not in run(cluster, "ls", "c").stdout


@pytest.mark.full
def test_hosts_without_room_are_named(cluster, client, source):
    source.write_bytes(random.Random(3).randbytes(STORE_BYTES + 1_000_000))
    failed = run(cluster, "push", source, "--name", "d", "--tag", "stable", "--timeout", "60s")
    assert failed.exit_code == 1
    assert len(re.findall(r"a\d: no room for 33.0 MB", failed.stderr)) >= 2, failed.stderr
    assert "--limit" in failed.stderr and "Repeat" not in failed.stderr
    with pytest.raises(NotFound):
        client.lookup("d")


@pytest.mark.full
def test_missing_copies_are_shown_and_their_cures_work(cluster, client, source, monkeypatch):
    client.publish("c", **placeholder("lost"))
    client.keep("c@v1")
    assert "no copy, 0 of 2 copies" in run(cluster, "ls", "c").stdout
    wait_until(lambda: "lack" in client.stats()["verdict"]["text"], "the headline says so")
    assert "problem  copies: nobody has c@v1" in run(cluster, "doctor").stdout
    client.remove("c")

    def lose(name, *, is_kept=True):
        source.write_text(name)
        with peer.Peer(trackers=cluster.endpoints, agent=False) as gone:
            gone.share(source, name)
        if is_kept:
            client.keep(f"{name}@v1")
        wait_until(lambda: f"nobody has {name}@v1" in doctor(), "it is lost")
        return doctor()

    def doctor():
        return run(cluster, "doctor").stdout

    def cure(text, part, **blanks):
        follow(text, part, PATH=source, **blanks)
        wait_until(lambda: "no copy is missing" in doctor(), f"{part} has cured it")

    monkeypatch.setenv("P2P_AGENT", "none")
    cure(lose("pushed"), "push")
    cure(lose("shared", is_kept=False), "push")
    cure(lose("unwanted", is_kept=False), "rm")
    monkeypatch.setenv("P2P_TRACKERS", ",".join(cluster.endpoints))
    for command in "push", "rm":
        lose(command)
        cure(runbook("P2PCopiesMissing"), command, NAME=command, vN="v1")
    assert [one.versioned for one in client.files()] == ["push@v1", "pushed@v1", "shared@v1"]


@pytest.mark.full
@ONE_AGENT
def test_the_cures_for_a_full_store_make_room(cluster, source):
    def push(version, *more, fits=True):
        source.write_bytes(random.Random(version).randbytes(STORE_BYTES * 2 // 5))
        done = run(cluster, "push", source, "--name", "m", *more)
        assert (done.exit_code == 0, "no room" not in done.stderr) == (fits, fits), done.stderr
        return done.stderr

    warned = push(1)
    push(2, "--tag", "old")
    failed = push(3, fits=False)
    follow(failed, "rm", NAME="m", vN="v1")
    push(3)

    keep = advised_option(warned, "--keep")
    failed = push(4, *keep, fits=False)  # it applies only once the push has had room
    follow(failed, "untag", NAME="m", TAG="old")
    follow(push(4, *keep, fits=False), "rm")
    assert "room" not in push(4, *keep)
    assert "room" not in push(5, *keep)


@pytest.mark.full
@ONE_AGENT
def test_the_cures_for_a_store_that_other_names_fill_make_room(cluster, source, monkeypatch):
    def push(name, status=0):
        source.write_bytes(data.randbytes(STORE_BYTES * 2 // 5))
        return typed("push", source, "--name", name, status=status)

    monkeypatch.setenv("P2P_AGENT", "none")
    monkeypatch.setenv("P2P_TRACKERS", ",".join(cluster.endpoints))
    data = random.Random(1)
    (shared := source.with_name("shared")).write_bytes(data.randbytes(STORE_BYTES * 2 // 5))
    with peer.share(shared, "placed"):
        typed("place", "placed")
        typed("rollout", "placed", "--wait")
        push("m")
        follow(push("m", status=1), "unplace", NAME="placed")
        push("m")
    follow(push("other", status=1), "retention", N=1)
    push("other")


@pytest.mark.full
@ONE_AGENT
def test_the_cures_for_a_wrong_base_or_expectation_work(cluster, client, tmp_path):
    def folder(text):
        (tmp_path / text).mkdir(exist_ok=True)
        (tmp_path / text / "x").write_text(text)
        return tmp_path / text

    def push(text, *more):
        return run(cluster, "push", folder(text), "--name", "d", "--tag", "t", *more)

    assert "a new name begins without --base" in push("1", "--base", "d@t").stderr
    assert push("1").exit_code == 0
    refused = push("22", "--expect", "0")
    assert push("22", *advised_option(refused.stderr, "--expect")).exit_code == 0

    own = {"trackers": cluster.endpoints, "agent": False, "tag": "t", "base": "d@t"}
    overtake = once(lambda: peer.push(folder("333"), "d", **own))
    with pytest.raises(Conflict) as caught:
        peer.push(folder("4444"), "d", progress=overtake, **own)
    assert "push with --anew" in str(caught.value)
    assert push("4444", "--base", "d@t").exit_code == 1
    assert push("4444", "--base", "d@t", "--anew").exit_code == 0
    assert client.lookup("d@t").size == 4


def once(action):
    """A callback that runs ``action`` the first time."""
    left = [action]
    return lambda *_: left and left.pop()()


@pytest.mark.full
@pytest.mark.parametrize("phase", ["on_hashed", "on_copies"])
def test_an_overtaken_push_takes_nothing_also_as_a_retry(cluster, client, source, phase):
    own, fix = {"trackers": cluster.endpoints, "agent": False}, source.with_name("fix")
    fix.write_text("fix")
    overtake = once(lambda: peer.push(fix, "e", tag="stable", **own))
    with peer.Peer(**own) as slow, pytest.raises(Conflict, match="--anew"):
        Push(pushing(slow), PushRequest(source, "e", "stable"), "none").run(**{phase: overtake})
    with pytest.raises(Conflict, match="--anew"):
        peer.push(source, "e", tag="stable", **own)
    assert (client.lookup("e").size, client.lookup("e@stable").size) == (3, 3)

    assert run(cluster, "push", source, "--name", "e", "--tag", "stable", "--anew").exit_code == 0
    assert (client.lookup("e").size, client.lookup("e@stable").size) == (600_000, 600_000)


@pytest.mark.full
@pytest.mark.parametrize(
    "change",
    [
        lambda top: (top / "c").write_text("c"),
        lambda top: (top / "b").unlink(),
        lambda top: (top / "b").write_text("longer"),
    ],
    ids=["gains", "loses", "changes"],
)
def test_a_directory_that_changes_is_not_published(cluster, client, tmp_path, change):
    (top := tmp_path / "top").mkdir()
    (top / "a").write_text("a")
    (top / "b").write_text("b")
    changed = once(lambda: change(top))
    with pytest.raises(peer.NotPushed, match="when no program writes to the files"):
        peer.push(top, tag="stable", progress=changed, trackers=cluster.endpoints, agent=False)
    assert not client.list("top").files


@pytest.mark.full
def test_an_empty_directory_replaces_no_placed_files(cluster, client, tmp_path, caplog):
    own = {"trackers": cluster.endpoints, "agent": False}
    (top := tmp_path / "m").mkdir()
    (top / "a").write_text("a")
    peer.push(top, tag="stable", **own)
    client.place("m@stable")
    (top / "a").unlink()
    with pytest.raises(peer.NotPushed, match="--allow-empty"):
        peer.push(top, tag=["other", "stable"], **own)
    assert client.lookup("m").version == 1

    assert peer.push(top, tag="other", allow_empty=True, **own).record.size == 0
    assert "has no files" in caplog.text
    with pytest.raises(peer.NotPushed, match="To empty m@stable on purpose"):
        peer.push(top, tag="stable", **own)
    assert run(cluster, "push", top, "--tag", "stable", "--allow-empty").exit_code == 0
    assert client.lookup("m@stable").size == 0


@pytest.mark.full
def test_selected_files_get_several_tags(cluster, client, tmp_path):
    (top := tmp_path / "m").mkdir()
    for name, text in (("a", "a"), ("b.log", "b"), ("c.tmp", "c"), (".p2pignore", "*.tmp")):
        (top / name).write_text(text)
    words = "push", top, "--exclude", "*.log", "--tag", "latest", "--tag", "1.0.3"
    assert "2 files, 6 bytes" in run(cluster, *words, "--dry-run").stdout
    assert not client.list("m").files
    assert run(cluster, *words).stdout.splitlines()[-2:] == ["m@latest is v1", "m@1.0.3 is v1"]
    assert client.lookup("m@1.0.3").size == 6


@pytest.mark.full
def test_a_push_whose_lease_has_ended_stages_again(cluster, client, source, monkeypatch):
    stage, staged = StagingClient.stage, []

    def recorded(*arguments, **options):
        staged.append(stage(*arguments, **options))
        return staged[-1]

    monkeypatch.setattr(StagingClient, "stage", recorded)
    ended = once(lambda: StagingClient(client).abort_stage(staged[0]))
    pushed = peer.push(source, "l", progress=ended, trackers=cluster.endpoints, agent=False)
    assert (pushed.record.version, len(staged), client.lookup("l").version) == (1, 2, 1)


@pytest.mark.full
@pytest.mark.parametrize(
    ("words", "why"),
    [
        (["--copies", "4"], "4 copies are wanted, and 3 agents run"),
        (["--on", "gpu=none"], "no agent has the labels gpu=none"),
    ],
)
def test_too_few_agents_publish_nothing(cluster, client, source, words, why, monkeypatch):
    monkeypatch.setattr("peer.fleet.pushing.run.STARTING_S", 0)
    failed = run(cluster, "push", source, "--name", "f", *words)
    assert (failed.exit_code, why in failed.stderr) == (1, True), failed.stderr
    assert not client.list("f").files
    if "--on" in words:
        assert "zone=a1" in follow(failed.stderr, "agents")
        on_a1 = "push", source, "--on", "zone=a1"
        assert run(cluster, "drain", "a1").exit_code == 0
        follow(run(cluster, *on_a1).stderr, "drain", HOST="a1")
        assert run(cluster, *on_a1).exit_code == 0


@pytest.mark.full
def test_without_an_agent_it_says_what_to_start(source, tmp_path, monkeypatch):
    monkeypatch.setattr("peer.fleet.pushing.run.STARTING_S", 0)
    with (
        ChaosCluster.up(1) as bare,
        TrackerClient(bare.endpoints) as client,
        socket_directory() as sockets,
    ):
        with pytest.raises(peer.NotPushed, match="Start 'p2p-cluster agent --detach'"):
            peer.push(source, trackers=bare.endpoints)
        assert not client.list().files

        monkeypatch.setenv("P2P_AGENT", str(sockets / "s"))
        where = "--trackers", ",".join(bare.endpoints)
        push, get = ("push", source, *where), ("get", source.name, "--link", *where)
        monkeypatch.chdir(tmp_path / "data")
        with peer.Peer(trackers=bare.endpoints, agent=False) as sharing:
            sharing.share(source)
            start = advised(typed(*push, status=1), "agent")
            assert advised(typed(*get, status=None), "agent") == start
        try:
            subprocess.run([sys.executable, "-m", "peer", *start], check=True)
            wait_until(lambda: [*client.agents()], "the agent has registered")
            typed(*push)
            typed(*get)
        finally:
            typed("agent", "--stop", status=None)


@pytest.mark.full
@ONE_AGENT
def test_a_url_and_a_path_each_lead_to_their_command(cluster, source, tmp_path, monkeypatch):
    monkeypatch.setenv("P2P_AGENT", "none")
    monkeypatch.setenv("P2P_TRACKERS", ",".join(cluster.endpoints))
    monkeypatch.chdir(tmp_path)
    with OriginServer(b"weights") as origin:
        monkeypatch.setenv("P2P_ORIGINS", origin.url)
        for command, status in ("push", 1), ("get", 2):
            refused = typed(command, origin.url, status=status)
            follow(follow(refused, "publish", NAME=command, URL=origin.url), "get")
            assert (tmp_path / command).read_bytes() == b"weights"
    refused = typed("publish", "local", "--origin", source, status=2)
    follow(refused, "push", PATH=source, NAME="local")
    assert "local" in follow(typed("get", "0123456789abcdef", status=1), "ls")


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        ({"name": "a@stable"}, "with the tag 'stable'"),
        ({"tag": "v3"}, "tag"),
        ({"copies": 0}, "copies"),
        ({"on": ""}, "on is empty"),
        ({"on": "gpu"}, "KEY=VALUE"),
    ],
)
def test_wrong_arguments_are_refused_before_anything_is_asked(source, arguments, why):
    with pytest.raises(BadRequest, match=why):
        peer.push(source, **arguments)


@pytest.mark.full
def test_rm_warns_of_tags_and_placements(cluster, client):
    for text in ("one", "two"):
        client.publish("g", replace=True, **placeholder(text))
    client.tag("g", "stable", 1)
    client.place("g@stable", "agent=none")
    assert run(cluster, "rm", "g@v2").stderr == ""
    warned = run(cluster, "rm", "g@v1").stderr.splitlines()
    assert "the tag g@stable is gone" in warned[0]
    assert "g@stable is placed on agent=none" in warned[1] and "unplace g@stable" in warned[1]
    client.unplace("g@stable")


PATIENT_AT_THE_END = """
import peer.__main__, peer.cli.served
peer.cli.served.LEAVING_S = 60
peer.__main__.main()
"""


@pytest.mark.full
def test_share_warns_only_when_it_leaves_with_the_only_copy(cluster, source):
    def share_and_stop():
        words = "share", source, "--name", "h", "--trackers", ",".join(cluster.endpoints)
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        with subprocess.Popen([sys.executable, "-c", PATIENT_AT_THE_END, *words], **pipes) as share:
            try:
                assert any("serving" in line for line in share.stdout)
            finally:
                share.terminate()
            return share.communicate()[1]

    assert "this was the only copy of h@v1" in share_and_stop()
    peer.push(source, "h", trackers=cluster.endpoints)
    assert share_and_stop() == ""


def test_the_local_copy_does_not_end_a_push_to_another_host():
    def copies(other):
        hosts = RolloutHost("here", "a", RolloutState.HAS), RolloutHost("there", "b", other)
        return VersionCopies(None, 1, 1, hosts, (), apart="here")

    states = RolloutState.FETCHING, RolloutState.HAS, RolloutState.FAILED
    assert [is_held(copies(state)) for state in states] == [False, True, True]
