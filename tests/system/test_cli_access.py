"""The commands ``invite``, ``join``, ``certs`` and ``revoke``, as an operator types them."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from contextlib import ExitStack
from copy import replace
from datetime import datetime
from pathlib import Path

import pytest
from advice import advised, follow, typed
from fleet.agent_world import socket_directory
from founded_cluster import Command
from founded_cluster import founded as founded
from joining_driver import Host, aged, free_addresses
from peer_limits import command
from waiting import wait_until

from tracker_raft import Busy, LimitReached, NotFound, P2PError, TrackerClient, Unavailable
from tracker_raft.admin.doctor.cluster import cluster_facts
from tracker_raft.admin.doctor.cluster_checks import AUTHORITY_LEFT_S
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.identity import authority, credentials
from tracker_raft.protocol.plain_words import reworded
from tracker_raft.settings import Settings, joined_identity

pytestmark = pytest.mark.full


ASK = ("tag", "models/a", "stable")
NOT_FOUND = "no file is named 'models/a'"
"""What the trackers answer to those whom they serve."""


def test_invite_join_list_and_revoke(
    founded: list[str], p2p: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: an operator cannot let somebody in, see who is in, or throw them out."""
    invited = p2p("invite", "--as", "publisher", "--for", "2h", *founded)
    line = invited.stdout
    assert line.startswith("p2p+join://127.0.0.1:") and line.count("\n") == 1
    assert "one machine can join as publisher within 2h, with 'p2p-cluster join" in invited.stderr
    secret = line.strip().rpartition("/")[2]
    assert secret not in invited.stderr

    monkeypatch.setenv("P2P_JOIN", line)
    joined = p2p("join", "--name", "ann")
    assert joined.returncode == 0, joined.stderr
    assert "joined as ann, to fetch and publish files" in joined.stdout
    assert NOT_FOUND in p2p(*ASK).stderr  # without any option

    again = p2p("join", line)
    assert (again.returncode, "already joined as ann" in again.stdout) == (0, True)
    used = p2p("join", line, "--name", "ann", "--replace")
    assert (used.returncode, "as often as it allows" in used.stderr) == (1, True)

    listed = p2p("certs", *founded).stdout.splitlines()
    assert listed[0].split() == ["name", "role", "ends", "in", "id", "state", "invited", "by"]
    assert any(row.split()[:3] == ["ann", "publisher", "6d"] for row in listed), listed
    found = json.loads(p2p("certs", "--json", *founded).stdout)
    (ann,) = (one for one in found["keys"] if one["name"] == "ann")

    refused = p2p("certs")
    assert refused.stderr.startswith("error: certs: needs role operator, and ann is publisher")
    assert "--data-dir DIR" in refused.stderr
    assert "leader: n1" in p2p("status", *founded).stdout
    assert "SIGTERM stops that tracker" in p2p("down", *founded).stderr
    revoked = p2p("revoke", "ann", *founded)
    assert revoked.stdout == f"revoked publisher ann ({ann['key'][:16]})\n"
    assert "revoked" in p2p(*ASK).stderr
    unused = p2p("invite", *founded).stdout
    wait_until(lambda: "that key was revoked" in p2p("join", unused).stdout, "join says so")
    assert p2p("join", unused).returncode == 0
    assert p2p("revoke", "ann", *founded).returncode == 2  # there is no valid one any more

    audited = p2p("audit", "--since", "1h", *founded).stdout
    assert "ann" in audited and "revoke" in audited and secret not in audited
    found = json.loads(p2p("audit", "--user", "ann", "--json", *founded).stdout)
    assert [one["action"] for one in found["changes"]] == ["use_token"]

    open_lines = json.loads(p2p("certs", "--json", *founded).stdout)["join_lines"]
    ended = p2p("revoke", open_lines[0]["id"][:8], *founded)
    assert ended.stdout == "the join token has ended\n"

    shared = p2p("invite", "--as", "reader", "--uses", "3", *founded).stdout
    assert p2p("join", shared, "--name", "bob", "--replace").returncode == 0
    said, about_line = p2p("revoke", "bob", *founded).stdout.splitlines()
    assert said.startswith("revoked reader bob")
    assert about_line == (
        "its join token has ended, with 2 of its uses left; 'p2p-cluster invite --as reader' makes "
        "another one"
    )


def test_a_user_is_revoked_with_all_machines_and_guests(
    founded: list[str], p2p: Command, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: somebody who left keeps a machine in the cluster, or friends."""
    boss = p2p("invite", "--as", "operator", "--name", "eve", "--uses", 2, *founded).stdout
    for place in ("laptop", "desk"):
        monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / place))
        assert "joined as eve" in p2p("join", boss).stdout
    guest = p2p("invite", "--name", "zoe").stdout
    p2p("invite", "--name", "later")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "guest"))
    assert "joined as zoe" in p2p("join", guest).stdout

    header, *rows = p2p("user", "list", *founded).stdout.splitlines()
    assert header.split() == ["user", "role", "machines", "renewed", "names", "bytes", "namespaces"]
    found = [row.split()[:3] for row in rows]
    assert found == [["eve", "operator", "2"], ["zoe", "reader", "1"]]
    users = json.loads(p2p("user", "list", "--json", *founded).stdout)["users"]
    assert users[1]["keys"][0]["inviter"] in [key["key"] for key in users[0]["keys"]]

    listed = p2p("user", "revoke", "eve", "--invited", *founded)
    assert (listed.returncode, "nothing was done; --force" in listed.stderr) == (1, True)
    assert [row.split()[0] for row in listed.stdout.splitlines()] == ["name", "eve", "eve", "zoe"]
    assert len(p2p("user", "list", *founded).stdout.splitlines()) == 3
    done = p2p("user", "revoke", "eve", "--invited", "--force", *founded).stdout.splitlines()
    assert [line.split()[:3] for line in done if line.startswith("revoked")] == [
        ["revoked", "operator", "eve"],
        ["revoked", "operator", "eve"],
        ["revoked", "reader", "zoe"],
    ]
    assert "its join token has ended, with 1 of its uses left" in done[-1]
    assert len(p2p("user", "list", *founded).stdout.splitlines()) == 1
    assert "later" not in p2p("user", "certs", *founded).stdout


def test_a_host_is_revoked_by_its_host_name(
    founded: list[str], p2p: Command, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: hosts that joined under one name can only be revoked together."""
    line = p2p("invite", "--name", "gpu", "--uses", 2).stdout  # it finds the tracker by itself
    for host in ("gpu1", "gpu2"):
        monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / host))
        assert "joined as gpu," in p2p("join", line).stdout
        with TrackerClient() as client:
            AgentClient(client).report_agent(
                f"{host}.{client.identity.principal.key[:16]}", host=host
            )
            assert {one.key for one in client.agents()} == {""}  # only operators see keys
    assert "the key of host gpu1" in p2p("revoke", "gpu1", *founded).stdout
    assert "already revoked" in p2p("revoke", "gpu1", *founded).stderr
    assert "would lock" in p2p("revoke", "n1", *founded).stderr
    with TrackerClient() as client:
        assert len([*client.agents()]) == 2  # the key of gpu2 still works


def test_a_tag_after_a_colon_gets_a_hint(founded: list[str], p2p: Command) -> None:
    for words in ("tag", "m:v3", "x"), ("rollout", "m:v3"), ("placements", "m:v3"):
        assert "m@v3" in p2p(*words, *founded).stderr
    settings = Settings(identity=f"{founded[1]}/identity")
    with TrackerClient(settings=settings) as client, pytest.raises(NotFound, match="as in m@x"):
        client.lookup("m:x")


def test_a_lost_machine_may_have_let_in_others(
    founded: list[str], p2p: Command, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: whoever has a lost laptop stays in the cluster, with a key made before the laptop was
    revoked."""
    line = p2p("invite", "--uses", 3, *founded).stdout
    for name in ("laptop", "hidden"):
        monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / name))
        assert f"joined as {name}" in p2p("join", line, "--name", name).stdout
    revoked = p2p("revoke", "laptop", *founded)
    assert "1 other joined with the same token, such as hidden" in revoked.stderr
    assert "revoked reader hidden" in p2p("revoke", "laptop", "--invited", *founded).stdout

    line = p2p("invite", "--uses", 2, *founded).stdout
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "third"))
    assert "joined as third" in p2p("join", line, "--name", "third").stdout
    keys = json.loads(p2p("certs", "--json", *founded).stdout)["keys"]
    (used,) = (one["line"] for one in keys if one["name"] == "third")
    ended = p2p("revoke", used[:8], "--invited", "--force", *founded).stdout
    assert "the join token has ended" in ended and "revoked reader third" in ended


def test_an_operator_limits_what_a_user_uses(founded: list[str], p2p: Command) -> None:
    """Broken: one user fills the cluster, and the operator cannot see or stop it."""
    line = p2p("invite", "--as", "publisher", *founded).stdout
    assert "joined as ann" in p2p("join", line, "--name", "ann").stdout
    header, _, common = p2p("user", "quota").stdout.splitlines()
    assert header.split() == ["id", "names", "bytes", "sessions", "requests/s"]
    assert common.split() == ["you", "may", "use", "1000000", "any", "any", "any"]
    limits = "--names", "none", "--bytes", "1.5k", "--sessions", "9", "--requests", "1"
    _, uses, may = p2p("user", "quota", "ann", *limits, *founded).stdout.splitlines()
    assert uses.split()[1:] == ["uses", "0", "0", "bytes", "0", "-"]
    assert may.split()[1:] == ["may", "use", "any", "1.5", "kB", "9", "1"]

    with TrackerClient() as ann, pytest.raises(LimitReached, match="exceed your quota of 1500"):
        ann.publish("a", content=bytes(32), size=1501, manifest_bytes=1, piece_bytes=1 << 16)
    with TrackerClient() as ann, pytest.raises(Busy, match="1 requests per second"):

        def ask() -> None:
            try:
                ann.list(deadline_s=0.5)  # shorter than the wait for the next request
            except Busy:
                raise
            except Unavailable:
                pass  # the tracker was slow

        wait_until(ask, "a request is refused")
    done = p2p("user", "quota", "--all", "--names", "7", "--json", *founded).stdout
    assert json.loads(done)["quotas"][0]["common"]["names"] == 7
    for wrong in (("--names", "7"), ("ann", "--all"), ("nobody",), ("ann", "--bytes", "0")):
        assert p2p("user", "quota", *wrong, *founded).returncode == 2


def test_a_team_gets_its_namespace(founded: list[str], p2p: Command, own_machine: Path) -> None:
    """Broken: the commands of the page for operators do not give a team its names."""
    assert p2p("join", p2p("invite", "--as", "publisher", *founded).stdout, "--name", "ann").stdout
    created = p2p("namespace", "create", "models")
    assert "can decide who writes names in 'models'" in created.stdout, created.stderr
    again = p2p("namespace", "create", "models")
    assert (again.returncode, "exists already" in again.stderr) == (1, True)
    last = p2p("namespace", "revoke", "models", "ann")
    assert (last.returncode, "would have no owner" in last.stderr) == (1, True)

    (owner,) = json.loads(p2p("namespace", "show", "models", "--json").stdout)["members"]
    assert (owner["name"], owner["role"]) == ("ann", "owner")
    granted = p2p("namespace", "grant", "models", "n1").stdout
    assert granted.startswith("n1 (") and "is publisher of" in granted
    assert p2p("namespace", "grant", "models", granted[4:12]).stdout == granted
    assert "has no role in 'models'" in p2p("namespace", "revoke", "models", "n1").stdout
    assert p2p("namespace", "close", "models").returncode == 0
    assert p2p("namespace", "list").stdout.splitlines()[1].split() == ["models", "owner", "closed"]
    assert p2p("namespace", "open", "models").returncode == 0
    assert p2p("namespace", "dissolve", "models").returncode == 0
    assert json.loads(p2p("namespace", "list", "--json").stdout) == {"namespaces": []}


def test_who_needs_a_role_asks_for_it(
    founded: list[str], p2p: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: somebody without a role has to find out whom to ask, or never learns the answer."""
    assert "can decide" in p2p("namespace", "create", "models", *founded).stdout
    assert p2p("join", p2p("invite", "--as", "publisher", *founded).stdout, "--name", "ann").stdout
    asked = p2p("namespace", "request", "models", "--as", "owner", "--message", "\u200bplease")
    assert "you ask to be owner of 'models'" in asked.stdout, asked.stderr
    assert "can accept within 6d" in asked.stdout or "can accept within 7d" in asked.stdout
    header, row = p2p("namespace", "requests", *founded).stdout.splitlines()
    assert header.split()[:4] == ["namespace", "role", "user", "id"]
    assert row.split()[:3] == ["models", "owner", "ann"] and row.endswith("\\u200bplease")

    cautious = p2p("namespace", "accept", "models", "ann", *founded)
    assert (cautious.returncode, "asks to be owner" in cautious.stderr) == (1, True)
    accepted = p2p("namespace", "accept", "models", "ann", "--as", "owner", *founded)
    assert "is owner of 'models'" in accepted.stdout
    (request,) = json.loads(p2p("namespace", "requests", "--json").stdout)["requests"]
    assert (request["state"], request["role"]) == ("accepted", "owner")

    assert "is owner of 'models'" in p2p("namespace", "give", "models", "n1").stdout
    assert "no role in 'models' any more" in p2p("namespace", "leave", "models").stdout
    assert p2p("namespace", "request", "models").returncode == 0
    refused = p2p("namespace", "refuse", "models", "ann", *founded)
    assert "does not become publisher of 'models'" in refused.stdout
    assert "refused this request" in p2p("namespace", "request", "models").stderr


def test_the_cures_for_a_refused_user_work(founded: list[str], tmp_path: Path) -> None:
    """Broken: a user and an operator follow the advice, and the user is still refused."""

    def line_for(text: str) -> str:
        """The operator selects the cluster, because the advice was printed for somebody else."""
        return typed(*advised(text, "invite"), *founded).splitlines()[0]

    def refusal(*words: str) -> str:
        return typed(*words, status=None)

    line = line_for(refusal("join"))
    follow(refusal("get", "models/a"), "join", TOKEN=line)
    assert NOT_FOUND in refusal("get", "models/a")

    assert "--as operator" not in refusal("doctor")

    (tmp_path / "file").write_text("file")
    as_reader = refusal("push", str(tmp_path / "file"))
    follow(as_reader, "join", TOKEN=line_for(as_reader))
    assert NOT_FOUND in refusal(*ASK)

    unknown = f"{line.rpartition('/')[0]}/{'A' * 27}"
    for wrong in line, unknown, typed("invite", "--as", "tracker", *founded).splitlines()[0]:
        refused = typed("join", wrong, "--replace", status=1)
        typed("join", line_for(refused), "--replace", "--name", "ann")

    own = credentials.Credentials(joined_identity())
    typed("revoke", own.principal.key, *founded)
    follow(refusal("get", "models/a"), "join", TOKEN=line_for(refused))
    typed("ls")

    credentials.write(own.directory / credentials.KEY, authority.new_key())
    line = line_for(refused)
    follow(typed("join", line, status=1), "join", TOKEN=line)
    typed("ls")

    own = credentials.Credentials(own.directory)
    credentials.write(own.directory / credentials.KEY, authority.new_key())  # as if it had lapsed
    aged(Host(Path(founded[1]), None), own, 100)
    follow(refusal("get", "models/a"), "join", TOKEN=line_for(refused))
    typed("ls")


def test_the_cures_for_a_missing_role_and_a_reached_quota_work(founded: list[str]) -> None:
    def publish(name: str) -> None:
        with TrackerClient() as ann:
            ann.publish(name, content=bytes(32), size=900, manifest_bytes=1, piece_bytes=1 << 16)

    def refusal(name: str) -> str:
        with pytest.raises(P2PError) as caught:
            publish(name)
        return reworded(str(caught.value))

    typed("namespace", "create", "models", *founded)
    typed("join", typed("invite", "--as", "publisher", *founded).splitlines()[0], "--name", "ann")
    asked = follow(refusal("models/a"), "request")
    typed(*advised(asked, "accept"), *founded)
    publish("models/a")

    typed("user", "quota", "ann", "--names", "1", "--bytes", "1k", *founded)
    assert "and 1 more would" in refusal("models/b")
    for option in "--names", "--bytes":
        typed(*advised(refusal("models/b"), option, USER="ann"), *founded)
    publish("models/b")


def test_doctor_names_the_hosts_that_cannot_keep_a_copy(
    founded: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def doctor() -> str:
        return typed("doctor", *founded, status=None)

    (tmp_path / "file").write_text("file")
    typed("join", typed("invite", "--as", "reader", *founded).splitlines()[0], "--name", "gpu")
    typed("namespace", "create", "team", *founded)
    with socket_directory() as sockets, ExitStack() as ends:
        monkeypatch.setenv("P2P_AGENT", str(sockets / "s"))
        ends.callback(typed, "agent", "--stop", status=None)
        subprocess.run([sys.executable, "-m", "peer", "agent", "--detach"], check=True)
        typed("agents", "--wait", "1")
        typed("push", tmp_path / "file", "--name", "team/x", "--copies", "1", *founded)
        assert "needs a role" in typed("namespace", "close", "team", *founded)
        wait_until(lambda: "no role in the closed" in doctor(), "doctor names the cause")
        typed(*advised(doctor(), "grant", USER="gpu"), *founded)
        wait_until(lambda: "no copy is missing" in doctor(), "the copy counts again")
    wait_until(lambda: "Start the agent on" in doctor(), "doctor names the host")


def test_the_cures_for_an_old_authority_and_too_few_trackers_work(
    founded: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: an operator does what ``doctor`` and ``invite`` say, and the warning stays."""
    founded_s, ends_s = time.time(), []

    def doctor() -> str:
        return typed("doctor", *founded, status=None)

    def when_the_first_authority_is_old(*given, **named):
        facts = cluster_facts(*given, **named)
        ends_s.append(
            datetime.fromisoformat(facts.reports[0].get("authorities")["ends"]).timestamp()
        )
        return replace(facts, now_s=ends_s[0] - AUTHORITY_LEFT_S + 0.5)

    def start(node: str, text: str, invited: str) -> None:
        listen, raft = free_addresses()
        blanks = {"TOKEN": invited.split()[0], "DIR": tmp_path / node, "HOST:PORT": listen}
        words = advised(text, "node", ID=node, **blanks)
        running.enter_context(command(*words, P2P_NODE_RAFT_LISTEN=raft, P2P_NODE_HTTP="off"))
        wait_until(lambda: f"{node} are running" in doctor(), f"{node} is a member")

    with monkeypatch.context() as patch:
        patch.setattr("tracker_raft.cli.doctor.cluster_facts", when_the_first_authority_is_old)
        wait_until(lambda: time.time() > founded_s + 1, "a new authority would end later")
        follow(doctor(), "rotate-ca")
        assert "the authority expires" not in doctor()

    with ExitStack() as running:
        invited = typed("invite", "--as", "tracker", *founded)
        start("n2", typed("join", invited.split()[0], status=1), invited)
        invited = follow(doctor(), "invite")
        start("n3", invited, invited)
        assert "there are 2 trackers" not in doctor()


def test_another_cluster_is_joined_only_when_told(
    founded: list[str], p2p: Command, own_machine: Path
) -> None:
    """Broken: a wrong line makes somebody lose the access to their cluster."""
    line = p2p("invite", "--uses", 2, *founded).stdout.strip()
    assert p2p("join", line).returncode == 0
    places, authority, secret = line.rsplit("/", 2)
    other = "/".join((places, "A" * len(authority), secret))
    refused = p2p("join", other)
    assert (refused.returncode, "add --replace" in refused.stderr) == (2, True)
    assert "the secret was not sent" in p2p("join", other, "--replace").stderr
    assert NOT_FOUND in p2p(*ASK).stderr


@pytest.mark.parametrize(
    ("words", "text"),
    [
        (("join",), "as 'p2p-cluster invite' prints it"),
        (("join", "p2p+join://h:1/x"), "no join token"),
        (("status",), "join one with 'p2p-cluster join TOKEN'"),
        (("invite",), "name its directory with --data-dir"),
        (("join", "10.0.0.1:7000"), "no join token"),
        (("invite", "--for", "0m"), "at least 1s"),
        (("invite", "--for", "15M"), "minutes or months"),
        (("invite", "--as", "root"), "'root' is not one of"),
        (("node", "--data-dir", "n", "--join", "p2p+join://h:1/x/y"), "incomplete or mistyped"),
    ],
)
def test_mistakes_are_explained(
    own_machine: Path, p2p: Command, words: tuple[str, ...], text: str
) -> None:
    """Broken: somebody mistypes, and reads a traceback, or starts an open cluster."""
    done = p2p(*words)
    assert (done.returncode, text in done.stderr) == (2, True), done.stderr
