"""What people try on a laptop works on an imitation of macOS, and Windows is refused clearly."""

import json
import os
import shutil
import subprocess
import sys

import pytest
from releases import ROOT

pytestmark = [pytest.mark.full, pytest.mark.cold]

CHAOS_TEST = """
import pathlib, peer, pytest
from tracker_raft.testing import Chaos

def test_fetches(tracker_cluster, tmp_path):
    pytest.raises(OSError, pathlib.Path("/proc/self/stat").read_text)
    (tmp_path / "model").write_bytes(data := bytes(range(251)) * 9999)
    with peer.share(tmp_path / "model", "m"):
        with Chaos(tracker_cluster, seed=1, nemeses=["kill-leader"]) as chaos:
            for number in chaos.until(faults=1):
                assert peer.fetch("m", tmp_path / str(number)).path.read_bytes() == data
"""
WINDOWS = """
import os, sys, pytest, click, random, threading, logging, tempfile
sys.modules.update(dict.fromkeys(["fcntl", "grp", "pwd", "resource", "termios"]))
del os.fork, os.register_at_fork, os.geteuid, os.O_CLOEXEC, os.O_NOFOLLOW, os.pread, os.pwrite
sys.platform = "win32"
"""
"""Takes away what Python has only on Unix, after the imports that would choose by the platform."""


@pytest.fixture
def on_a_mac(tmp_path, own_machine):
    """Runs Python there, with a temporary directory that is too long for a socket."""
    (long := tmp_path / ("long" * 25)).mkdir()
    shutil.copy(ROOT / "tests/drivers/like_macos.py", long / "sitecustomize.py")
    environment = os.environ | {"PYTHONPATH": str(long), "TMPDIR": str(long)}
    environment["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"  # other plugins take this for Linux

    def run(*words):
        how = {"cwd": tmp_path, "env": environment, "capture_output": True, "text": True}
        done = subprocess.run([sys.executable, "-m", *words], timeout=500, **how)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return run


@pytest.mark.seconds(15)
def test_a_chaos_test_kills_a_leader_on_a_mac(on_a_mac, tmp_path):
    (tmp_path / "test_app.py").write_text(CHAOS_TEST)
    assert "1 passed" in on_a_mac("pytest", "-p", "tracker_raft.testing.plugin", "test_app.py")


@pytest.mark.seconds(15)
def test_the_demo_runs_on_a_mac(on_a_mac, tmp_path):
    (tmp_path / "model").write_bytes(bytes(range(251)) * 30_000)
    assert json.loads(on_a_mac("peer", "demo", "--file", "model", "--json"))["leader_killed"]


@pytest.mark.seconds(10)
def test_three_trackers_start_and_stop_on_a_mac(on_a_mac):
    on_a_mac("peer", "up", "3", "--detach")
    try:
        assert "killed" in on_a_mac("peer", "kill", "leader")
        on_a_mac("peer", "ls")
    finally:
        assert "stopped" in on_a_mac("peer", "down")


@pytest.mark.parametrize("use", ["from peer import fetch", "import p2p_cluster as p; p.main()"])
def test_windows_is_sent_to_wsl(use):
    done = subprocess.run([sys.executable, "-c", WINDOWS + use], capture_output=True, text=True)
    assert done.returncode == 1 and done.stderr.endswith("WSL 2\n")


def test_the_plugin_breaks_no_run_of_pytest_on_windows():
    use = "import tracker_raft.testing.plugin"
    done = subprocess.run([sys.executable, "-c", WINDOWS + use], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
