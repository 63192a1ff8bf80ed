"""Runs the command line on loopback as several hosts, each with its own home and key."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

COMMAND: Final = str(Path(sys.executable).with_name("p2p-cluster"))
PATIENCE_S: Final = 300.0


class Stopped(Exception):
    """The run cannot go on."""


class Homes:
    """The homes in ``top``. All hosts get the variables ``shared``."""

    def __init__(self, top: Path, shared: Mapping[str, str]) -> None:
        self._top, self._shared = top, shared

    def environment(self, host: str) -> dict[str, str]:
        (run := self._top / host / "run").mkdir(0o700, parents=True, exist_ok=True)
        own = {"HOME": str(run.parent), "XDG_RUNTIME_DIR": str(run), "P2P_HOST_NAME": host}
        own |= {key: os.environ[key] for key in ("PATH", "P2P_PORTS") if key in os.environ}
        return {**own, "P2P_AGENT": str(run / "agent.sock"), **self._shared}

    def attempt(self, host: str, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [COMMAND, *words],
            env=self.environment(host),
            cwd=self._top,
            capture_output=True,
            text=True,
            timeout=PATIENCE_S,
            check=False,
        )

    def run(self, host: str, *words: str) -> str:
        """Return the output of a command. Raises :class:`Stopped` if it fails."""
        done = self.attempt(host, *words)
        if done.returncode:
            raise Stopped(f"{words[0]} failed: {done.stderr}")
        return done.stdout.strip()

    def join(self, host: str, role: str) -> None:
        self.run(host, "join", "--name", host, self.run("operator", "invite", "--as", role))
