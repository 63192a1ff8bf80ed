"""Processes in a test: running one, who runs, and waiting until something is so."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import psutil


def processes_naming(text: object) -> list[psutil.Process]:
    """Processes, this one excepted, with ``text`` in their command line; zombies have none."""
    found = []
    for process in psutil.process_iter():
        try:
            if process.pid != os.getpid() and str(text) in " ".join(process.cmdline()):
                found.append(process)
        except psutil.NoSuchProcess, psutil.AccessDenied:
            continue
    return found


def python(*arguments: str, cwd: Path, limit_s: float = 120) -> str:
    """What a program said on stdout; fails with all that it said unless its status is 0."""
    run = subprocess.run(
        [sys.executable, *arguments],
        cwd=cwd,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=limit_s,
    )
    assert run.returncode == 0, run.stdout + run.stderr
    return run.stdout


def run_pytest(*arguments: str, cwd: Path) -> str:
    """As :func:`python`, for tests from the docs. A warning fails them, as it does in CI."""
    options = "-W", "error", "-p", "tracker_raft.testing.plugin", f"--basetemp={cwd / 'inner'}"
    return python("-m", "pytest", *options, *arguments, cwd=cwd, limit_s=280)
