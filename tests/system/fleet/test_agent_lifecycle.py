"""``agent --detach``, ``agent --stop`` and ``uninstall``, with real processes."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
from contextlib import ExitStack, closing

import pytest
from fleet.agent_world import socket_directory
from instances import Instances
from peer_limits import command, command_line
from waiting import wait_until

from tracker_raft import join, new_secret
from tracker_raft.cluster.state import ProcessMark
from tracker_raft.raft.reconfiguration import history_keeper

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


def test_an_agent_stays_with_its_founding_until_its_user_chooses_another(
    run, tmp_path, monkeypatch
):
    """Broken: it removes the paths and copies that an empty cluster does not know."""
    monkeypatch.setattr(history_keeper, "MEMBERS_WAIT_S", 0.0)
    (tmp_path / "weights").write_text("1")
    start = "agent", "--store", tmp_path / "store", "--paths", tmp_path / "paths"
    log = tmp_path / "agent.err"

    def has_refused():
        return "is of another founding" in log.read_text()

    with closing(Instances(tmp_path, secret=new_secret())) as service, ExitStack() as ends:

        def agent():
            with log.open("w") as file:
                process = subprocess.Popen(command_line(*start), stdout=file, stderr=file)
            ends.enter_context(process)
            ends.callback(process.kill)
            return process

        (first,) = service.found("a")
        own = join(first.invite("operator"))
        running = agent()
        wait_until(lambda: [*first.client.agents()], "the trackers know the agent")
        run("push", tmp_path / "weights", "--name", "a")
        run("place", "a")
        wait_until((tmp_path / "paths" / "a").exists, "the path is there")

        service.stop("a")
        (tmp_path / "a").rename(tmp_path / "volume")
        (empty,) = service.found("a")
        wait_until(has_refused, "the agent refuses the new cluster")
        running.terminate()
        running.wait()
        shutil.rmtree(own.directory)  # as in a container, which joins at each start
        join(empty.invite("operator"))
        agent()
        wait_until(has_refused, "the store knows the first founding")
        assert "join --replace" in log.read_text() and not [*empty.client.agents()]
        assert (tmp_path / "paths" / "a").read_text() == "1"

        run("join", "--replace", empty.invite("operator"))
        wait_until(lambda: [*empty.client.agents()], "the agent has gone over")

        service.lose_disk("a")
        (tmp_path / "volume").rename(tmp_path / "a")
        (first,) = service.found("a")
        assert "key stays" in run("join", "--replace", first.invite("operator"))
        (tmp_path / "weights").write_text("2")
        run("push", tmp_path / "weights", "--name", "a")
        path = tmp_path / "paths" / "a"
        wait_until(lambda: path.exists() and path.read_text() == "2", "the agent has come back")
