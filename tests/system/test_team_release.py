"""Ann owns a namespace, Bob joins the team, and the agent of a third user is never touched."""

from __future__ import annotations

import json
import subprocess
from contextlib import ExitStack, contextmanager

import pytest
from fleet.agent_world import socket_directory
from founded_cluster import founded  # noqa: F401
from peer_limits import command_line
from waiting import wait_until

STABLE = "models/a@stable"


@contextmanager
def running(log, *words):
    with log.open("w") as out:
        command = command_line(*words)
        with subprocess.Popen(command, stdout=out, stderr=out) as process:
            try:
                wait_until(lambda: "serving" in log.read_text(), f"{words[0]} serves")
                yield
            finally:
                process.terminate()
                process.wait(60)


@pytest.mark.full
def test_a_running_agent_follows_the_list(founded, p2p, own_machine, monkeypatch):  # noqa: F811
    def become(user):
        for name in ("XDG_CONFIG_HOME", "XDG_CACHE_HOME", "P2P_STATE_DIR"):
            monkeypatch.setenv(name, str(own_machine / user / name))

    def run(user, *words):
        become(user)
        done = p2p(*words)
        assert done.returncode == 0, done.stderr
        return done

    def release(user):
        become(user)
        path = own_machine / f"by-{user}"
        path.write_bytes(user.encode())
        share = "share", path, "--name", "models/a", "--replace"
        stack.enter_context(running(own_machine / f"{user}.log", *share))
        return run(user, "tag", "models/a", "stable").stderr

    for user, role in (("ann", "publisher"), ("bob", "publisher"), ("host", "reader")):
        run(user, "join", p2p("invite", "--as", role, *founded).stdout, "--name", user)
    log, bob = own_machine / "agent.log", run("bob", "namespace", "key").stdout.strip()
    with ExitStack() as stack:
        become("host")
        monkeypatch.setenv("P2P_AGENT", str(stack.enter_context(socket_directory()) / "agent.sock"))
        stack.enter_context(running(log, "agent"))
        monkeypatch.setenv("P2P_AGENT", "none")
        run("ann", "namespace", "create", "models")
        assert release("ann") == ""
        run("ann", "place", STABLE)
        wait_until(lambda: "here after" in log.read_text(), "the agent has Ann's version")

        by_name = run("ann", "namespace", "grant", "models", "bob")
        assert "signed the list" not in by_name.stdout and "namespace key" in by_name.stderr
        assert f"namespace grant models {bob}" in release("bob")
        wait_until(
            lambda: "cannot be fetched" in log.read_text(), "the agent refuses Bob's version"
        )

        assert f"{bob} (publisher)" in run("ann", "namespace", "grant", "models", bob).stdout
        wait_until(lambda: log.read_text().count("here after") == 2, "the agent has it")
        assert run("bob", "tag", "models/a@v1", "stable").stderr == ""

        assert (
            "will refuse key" in run("ann", "namespace", "revoke", "models", "bob", "--void").stderr
        )
        wait_until(lambda: "was removed" in log.read_text(), "the agent refuses Bob's tag")
    listed = json.loads(run("ann", "namespace", "show", "models", "--json").stdout)["listed"]
    assert sorted(listed.values()) == ["owner", "void"]


@pytest.mark.full
def test_a_first_list_locks_nobody_out(founded, p2p):  # noqa: F811
    first, second = "1" * 64, "2" * 64
    p2p("join", p2p("invite", "--as", "publisher", *founded).stdout, "--name", "ann")
    p2p("namespace", "create", "models")
    assert "until an owner runs" in p2p("namespace", "grant", "models", first, *founded).stderr
    assert f"leave others out: {first[:16]}" in p2p("namespace", "grant", "models", second).stderr
    assert "signed list" not in p2p("namespace", "show", "models").stdout
    signed = p2p("namespace", "sign", "models", first[:16], second[:16])
    assert (signed.stdout.count("(publisher)"), signed.stderr) == (2, "")
    assert "nothing was done" in p2p("namespace", "give", "models", "ann").stderr
    assert f"{first[:16]} (owner)" in p2p("namespace", "give", "models", first).stdout
    assert "machines accept your key until" in p2p("namespace", "leave", "models").stderr
