"""The Python examples of docs/operations.md, and all examples of docs/ci.md."""

import os
import re
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from ports import free_pair
from processes import python
from waiting import LIMIT_S, wait_until

import tracker_raft
from peer import Peer
from tracker_raft import Cluster, Removed, TrackerClient, TrackerNode
from tracker_raft.client.trust.joining import join_cluster
from tracker_raft.identity.join_line import JoinLine

DOCS = Path(__file__).parents[2] / "docs"


def examples(page):
    text = (DOCS / page).read_text(encoding="utf-8")
    return re.findall(r"^```python\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)


def shell_lines(page, heading):
    text = (DOCS / page).read_text(encoding="utf-8")
    section = text.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return "\n".join(re.findall(r"^    (\S.*)$", section.partition("```")[0], re.MULTILINE))


def test_the_calls_in_the_text_exist():
    text = (DOCS / "operations.md").read_text(encoding="utf-8")
    calls = set(re.findall(r"`client\.(\w+)\(", text))
    assert len(calls) > 5, "the search misses calls"
    assert calls - {*dir(TrackerClient)} == set()


def close(node):
    with suppress(Removed):
        node.close()


@pytest.mark.full
def test_an_operator_runs_the_examples_in_order(own_machine, monkeypatch):
    """Broken: a call fails, or does not do what the command beside it does."""
    monkeypatch.chdir(own_machine)
    secret, ports = tracker_raft.new_secret(), {f"n{one}": free_pair() for one in range(1, 6)}
    with ExitStack() as ends:
        nodes = {}
        for name, port in ports.items():
            members = {one: f"127.0.0.1:{ports[one] + 1}" for one in {"n1", "n2", "n3", name}}
            settings = {"listen": f"127.0.0.1:{port}", "members": members, "secret": secret}
            nodes[name] = TrackerNode(name, data_dir=name, http="off", **settings).start()
            ends.callback(close, nodes[name])
            if name == "n3":
                nodes[name].wait_ready(LIMIT_S)
        client = nodes["n3"].client
        tracker_raft.join(client.join_line("operator"), name="ops")
        for user in ("ann", "bob", "eve", "zoe"):
            join_cluster(JoinLine.parse(client.join_line("publisher")), own_machine / user, user)
        keys = {key.name: key.key for key in client.certificates()}
        before = client.authorities()

        program = "\n".join(
            [f"KEY = {keys['bob']!r}", *examples("operations.md"), "client.close()"]
        )
        program = re.sub(
            r"10\.0\.0\.(\d):7000", lambda at: nodes[f"n{at[1]}"].endpoints[0], program
        )
        said = python("-W", "error", "-c", program, cwd=own_machine, limit_s=170)

        assert "['n3', 'n4', 'n5']" in said.splitlines()
        assert keys["eve"] in {key.key for key in client.certificates() if key.revoked}
        roles = {one.name: one.role for one in client.namespace_members("models")}
        assert roles == {"ops": "owner", "bob": "publisher", "zoe": "reader"}
        assert client.unlisted_keys("models") == {}
        ann, bob = (client.quota(keys[one]).quota for one in ("ann", "bob"))
        assert (ann.names, ann.size, bob.size) == (10_000, 0, 2 * 10**12)
        assert client.authorities() != before
        python("-m", "peer", "verify", "trackers.backup", cwd=own_machine)


@pytest.mark.full
def test_machines_that_are_thrown_away_publish_with_one_key(own_machine):
    """Broken: the secret does not unpack, or a run ends before another peer has its files."""

    def on_a_new_machine(script, build, **variables):
        home = own_machine / build
        (home / "dist").mkdir(parents=True)
        (home / "dist/app").write_text(build)
        path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
        own = {one: str(home) for one in os.environ if one.startswith(("XDG_", "P2P_STATE"))}
        environment = os.environ | own | variables | {"PATH": path, "TMPDIR": str(home)}
        return subprocess.Popen(["sh", "-ec", script], cwd=home, env=environment)

    with Cluster.up(1, data_dir=own_machine / "trackers") as cluster, Peer(cluster) as keeper:
        token = keeper.client.join_line("publisher")
        once = shell_lines("ci.md", "Make the identity, once")
        assert on_a_new_machine(once, "once", TOKEN=token).wait(LIMIT_S) == 0
        secret = (own_machine / "once/secret.txt").read_text()
        unpack = shell_lines("ci.md", "Use it in each run")
        (program,) = examples("ci.md")
        ways = shell_lines("ci.md", "Publish before the machine goes away"), 'python -c "$PROGRAM"'
        for version, way in enumerate(ways, 1):
            build = f"build{version}"
            run = on_a_new_machine(f"{unpack}\n{way}", build, CI_IDENTITY=secret, PROGRAM=program)
            wait_until(
                lambda version=version: any(
                    one.version == version for one in keeper.client.files()
                ),
                "the version is published",
            )
            assert run.poll() is None
            with keeper.fetch("builds/app", own_machine / f"kept{version}", seed=True) as kept:
                assert run.wait(LIMIT_S) == 0
                assert (kept.path / "app").read_text() == build
