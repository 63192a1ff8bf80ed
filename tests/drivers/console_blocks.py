"""The ``console`` blocks of a page, typed as a reader types them."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from fleet.agent_world import socket_directory
from waiting import LIMIT_S, wait_until

VARYING = (
    r"(?<= )/\S+|^/\S+",  # paths
    r"\b\d{3,}\b(?! %)|(?<=pid )\d+|(?<=er )\d+$",  # ports and process ids
    r"\b(n\d|leader|follower)\b",  # who was elected
    r"(?<=^agent )\S+|^\S+(?= has )",  # the host's name
    r"(?<=^reserve ).*",  # the size of the disk
    r"(?<=MB in ).+?(?=, from)",  # a duration and a rate
)


def comparable(lines: list[str]) -> set[str]:
    """These lines of output, without what differs from run to run."""
    return {re.sub("|".join(VARYING), "*", " ".join(line.split())) for line in lines}


def steps(page: str) -> list[tuple[str, list[str]]]:
    """Each command in the ``console`` blocks of this text, with the output that is shown."""
    blocks = re.findall(r"^```console\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    typed = re.split(r"^\$ ", "".join(blocks), flags=re.MULTILINE)[1:]
    return [(line, shown) for line, *shown in map(str.splitlines, typed)]


@dataclass
class Console:
    directory: Path
    environment: dict[str, str]
    jobs: list[subprocess.Popen[bytes]] = field(default_factory=list)
    """The commands that ended in ``&``."""

    def type(self, line: str, shown: list[str]) -> None:
        """Fail unless the command succeeds, warns of nothing, and prints each shown line."""
        if line.endswith("&"):
            printed = self._start(line.removesuffix("&"), shown[-1])
        else:
            done = self.run(line)
            printed = done.stdout + done.stderr
            assert done.returncode == 0, f"{line}: {printed}"
        assert not re.search(r"^(warning|note):", printed, re.MULTILINE), f"{line}: {printed}"
        assert comparable(shown) <= comparable(printed.splitlines()), f"{line}: {printed}"

    def run(self, line: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            shlex.split(line),
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=LIMIT_S,
        )

    def _start(self, line: str, last_shown: str) -> str:
        log = self.directory / f"job{len(self.jobs)}.log"
        with log.open("wb") as out:
            job = subprocess.Popen(
                shlex.split(line), cwd=self.directory, env=self.environment, stdout=out, stderr=out
            )
        self.jobs.append(job)
        wait_until(lambda: last_shown in log.read_text() or job.poll() is not None, last_shown)
        return log.read_text()


@contextmanager
def console(own_machine: Path) -> Iterator[Console]:
    """A terminal in the fixture ``own_machine``. Its jobs, agent and trackers end with it."""
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    with socket_directory() as sockets:
        agent = str(sockets / "agent.sock")
        terminal = Console(own_machine, {**os.environ, "PATH": path, "P2P_AGENT": agent})
        try:
            yield terminal
        finally:
            for job in terminal.jobs:
                job.kill()
                job.wait()
            terminal.run("p2p-cluster agent --stop")
            terminal.run("p2p-cluster down")
