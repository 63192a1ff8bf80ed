"""``agent --detach``, ``agent --stop`` and ``uninstall``, with real processes."""

from __future__ import annotations

import json
import os
import re
import signal

import pytest
from fleet.agent_world import socket_directory
from peer_limits import command
from waiting import wait_until

from tracker_raft.cluster.state import ProcessMark

pytestmark = pytest.mark.full


@pytest.fixture
def run(own_machine, monkeypatch):
    def finished(*arguments, status=0):
        with command(*arguments) as process:
            out, err = process.communicate(timeout=120)  # it hangs if the agent keeps a pipe
        assert process.returncode == status, (out, err)
        return out + err

    for name in ("HOME", "XDG_CACHE_HOME", "HF_HUB_CACHE", "ZDOTDIR", "P2P_HASH_CACHE"):
        monkeypatch.setenv(name, str(own_machine / "home"))
    with socket_directory() as directory:
        monkeypatch.setenv("P2P_AGENT", str(directory / "agent.sock"))
        monkeypatch.setenv("XDG_RUNTIME_DIR", str(directory))
        yield finished
        if (own_machine / "data" / "p2p-cluster").exists():  # the test has failed
            finished("uninstall", "--yes")


def started(said):
    return ProcessMark.of(int(re.search(r"^pid +(\d+)$", said, re.MULTILINE)[1]))


def test_an_agent_in_the_background_from_start_to_uninstall(run, tmp_path):
    (tmp_path / "weights").write_text("1")
    first, second = tmp_path / "first", tmp_path / "second"
    run("up", 1, "--detach")
    assert "cannot open the store" in run("agent", "--detach", "--store", __file__, status=1)
    assert "needs --hf" in run("agent", "--detach", "--hf-names", "a/", status=2)

    agent = started(run("agent", "--detach", "--store", first))
    assert os.getsid(agent.pid) == agent.pid
    refusal = run("agent", "--detach", "--store", f"{first}-other", status=1)
    assert f"already runs (pid {agent.pid}" in refusal
    assert refusal.strip().endswith(f"agent --stop --store {first}")
    agent.process().send_signal(signal.SIGSTOP)  # it cannot answer at its socket now
    assert f"stopped the agent (pid {agent.pid})" in run("agent", "--stop")
    assert agent.process() is None
    assert "no agent" in run("agent", "--stop")

    agent = started(run("agent", "--detach", "--store", second, "--paths", tmp_path / "paths"))
    wait_until(lambda: '"live"' in run("agents", "--json"), "the trackers know the agent")
    run("push", tmp_path / "weights", "--name", "a")
    run("path", "a")
    done = json.loads(run("uninstall", "--yes", "--json"))

    assert [one["kind"] for one in done["processes"]] == ["agent", "tracker"]
    assert any("only copy" in one and "drain" in one for one in done["warnings"])
    assert agent.process() is None
    assert [one.name for one in tmp_path.rglob("*") if not one.is_dir()] == ["weights"]
    assert not first.exists()
