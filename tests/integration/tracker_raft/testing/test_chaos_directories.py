"""Leftovers of killed test runs: ours are removed, and nothing else is."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import psutil
import pytest
from waiting import wait_until

from tracker_raft.cluster.state import ProcessMark
from tracker_raft.testing.directories import LOCK_NAME, PREFIX, RunDirectory, remove_leftovers


@pytest.fixture(autouse=True)
def _own_temporary_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


def test_only_what_nobody_uses_or_keeps_is_removed(tmp_path: Path) -> None:
    """Broken: a second test run removes the trackers of the first, or a directory of somebody."""
    used, kept, foreign, open_to_all = RunDirectory(), RunDirectory(), tmp_path / "x", None
    kept.keep()
    foreign.mkdir()
    (foreign / LOCK_NAME).touch()
    link = tmp_path / f"{PREFIX}link"
    link.symlink_to(foreign)
    open_to_all = tmp_path / f"{PREFIX}open"
    open_to_all.mkdir()
    open_to_all.chmod(0o777)
    (open_to_all / LOCK_NAME).touch()
    left = tmp_path / f"{PREFIX}left"
    left.mkdir(mode=0o700)
    (left / LOCK_NAME).touch()
    assert remove_leftovers() == [left]
    assert not left.exists()
    assert all(path.exists() for path in (used.path, kept.path, foreign, link, open_to_all))
    used.remove()
    assert not used.path.exists()


KILLED = """
import os, signal
from tracker_raft.testing import ChaosCluster
cluster = ChaosCluster.up(1)
cluster.pause("n1")
print(cluster.pid("n1"), flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""


def test_trackers_of_a_killed_run_are_ended(tmp_path: Path) -> None:
    """Broken: after Ctrl-\\ in a test run, processes and directories pile up."""
    killed = subprocess.run(
        [sys.executable, "-c", KILLED],
        env={**os.environ, "TMPDIR": str(tmp_path)},
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    node = ProcessMark.of(int(killed.stdout))
    (removed,) = remove_leftovers()
    assert not removed.exists()
    wait_until(lambda: node is None or node.process() is None, "the tracker is gone")

    def commands() -> list[str]:  # None for a zombie, which an earlier test may have left
        return [" ".join(one.info["cmdline"] or ()) for one in psutil.process_iter(["cmdline"])]

    wait_until(lambda: not any(str(removed) in one for one in commands()), "no process is left")
