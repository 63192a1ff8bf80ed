"""Released versions, taken from the git history, as programs that a test can run."""

from __future__ import annotations

import io
import json
import os
import subprocess
import sys
import tarfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from further_cases import extended
from waiting import succeeding, wait_until

from tracker_raft.cluster.ports import LOOPBACK
from tracker_raft.errors import LocalError
from tracker_raft.support.system import port_range

ROOT = Path(__file__).resolve().parents[2]
LIMIT_S = 120
INHERITED = "P2P_NODE_ELECTION_TIMEOUT", "P2P_PORTS"


class Released(NamedTuple):
    number: str
    cluster_version: int


RELEASES = {
    "bdaa75d2": Released("0.1.0", 1),
    "b588d32f": Released("0.2.0", 2),
    "4a7ea541": Released("0.2.0", 3),
    "4ce05f42": Released("0.3.0", 4),
    "00919029": Released("0.4.0", 5),
    "0d155c02": Released("0.5.0", 6),
    "8542967a": Released("0.6.0", 7),
    "81779abf": Released("0.7.0", 8),
    "03a595ab": Released("0.8.0", 9),
    "58b704a6": Released("0.9.0", 10),
    "38bdd5b1": Released("0.10.0", 11),
}
"""Every release before the checkout, by its commit, the oldest first."""
DATA_OF = tuple(RELEASES)
"""What these commits stored opens whole."""
PROGRAMS_OF = DATA_OF[1:]
"""Programs that were written against these commits keep working."""
FIRST = DATA_OF[0]
"""Release 0.1.0, the last one without a cluster version."""
PREVIOUS = DATA_OF[-1]
NOT_IN_ALL_BUILDS = {"RWF_NOWAIT": "0", "copy_file_range": "(lambda *_: 0)"}
"""What old releases use of ``os`` and portable builds of Python lack, and what stands in for it."""


def newest_in_each_run(commits):
    """For ``pytest.mark.parametrize``: older releases are ``extended`` tests."""
    return [*extended(*commits[:-1]), commits[-1]]


def unpacked(commit: str, place: Path) -> Path:
    """The packages of ``commit`` below ``place``. Tests share them and their bytecode."""
    if place.name.startswith("popen-gw"):  # a worker of pytest-xdist: share with the others
        place = place.parent
    source = place / f"release-{commit}"
    if not source.exists():
        archive = subprocess.run(
            ["git", "archive", commit, "tracker_raft", "peer"], cwd=ROOT, capture_output=True
        )
        if archive.returncode != 0:
            problem = f"commit {commit} is not in this checkout: {archive.stderr.decode()}"
            (pytest.fail if os.environ.get("CI") else pytest.skip)(problem)
        partial = source.with_suffix(f".{os.getpid()}")
        with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as files:
            files.extractall(partial, filter="data")
        for module in partial.rglob("*.py"):
            text = module.read_text("utf-8")
            for name, stand_in in NOT_IN_ALL_BUILDS.items():
                if f"os.{name}" in text and not hasattr(os, name):
                    module.write_text(text := text.replace(f"os.{name}", stand_in), "utf-8")
        with suppress(OSError):  # another worker was first
            partial.rename(source)
    return source


def own_base_port(trackers: int) -> int:
    """A ``--base-port`` within ``P2P_PORTS``, which releases before 0.4.0 do not read.

    Without it they choose among the ports of other workers. One of the two clusters then loses a
    port while its trackers are stopped.
    """
    for port in port_range.chosen()[: -2 * trackers]:
        with suppress(LocalError):
            LOOPBACK.places(trackers, port)
            return port
    raise AssertionError(f"no {2 * trackers} free ports in a row in {port_range.chosen()}")


@dataclass(frozen=True)
class Release:
    """The packages in ``source``, run in ``home`` by a user who has nothing else."""

    source: Path
    home: Path
    interpreter: Path = Path(sys.executable)
    host: str = ""
    """Another host than this machine, with an agent of its own."""

    @classmethod
    def of(cls, commit: str, home: Path) -> Release:
        """``home`` is the test's ``tmp_path``."""
        return cls(unpacked(commit, home.parent), home)

    def _start(self, arguments, stdin=subprocess.DEVNULL, **streams) -> subprocess.Popen:
        own = {key: value for key, value in os.environ.items() if not key.startswith("P2P_")}
        own |= {key: os.environ[key] for key in INHERITED if key in os.environ}
        if self.host:
            own["P2P_HOST_NAME"] = self.host
            own["P2P_AGENT"] = str(self.home / "run" / f"{self.host}.sock")
        for kind in ("DATA_HOME", "CONFIG_HOME", "CACHE_HOME", "STATE_HOME", "RUNTIME_DIR"):
            place = self.home / kind.lower()[:3]  # short: the path of a socket is limited
            place.mkdir(mode=0o700, exist_ok=True)
            own[f"XDG_{kind}"] = str(place)
        return subprocess.Popen(
            [self.interpreter, "-P", *map(str, arguments)],
            cwd=self.home,
            env={**own, "HOME": str(self.home), "PYTHONPATH": str(self.source)},
            stdin=stdin,
            text=True,
            **streams,
        )

    def python(self, *arguments) -> str:
        """The standard output; fails unless the status is 0."""
        with self._start(arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            try:
                output, errors = process.communicate(timeout=LIMIT_S)
            finally:
                process.kill()
        assert process.returncode == 0, f"{arguments}:\n{output}{errors}"
        return output

    def run(self, *arguments) -> str:
        """``p2p-cluster ARGUMENTS``."""
        return self.python("-m", "peer", *arguments)

    @contextmanager
    def serving(self, *arguments, says="serving") -> Iterator[Path]:
        """A command that stays, from the moment it serves. Gives the file with its output."""
        earlier = len([*self.home.glob(f"{arguments[0]}-*.log")])
        log = self.home / f"{arguments[0]}-{earlier + 1}.log"
        with (
            log.open("w") as output,
            self._start(("-m", "peer", *arguments), stdout=output, stderr=output) as process,
        ):
            try:
                wait_until(
                    lambda: says in log.read_text() or process.poll() is not None, "it serves"
                )
                assert process.poll() is None, log.read_text()
                if arguments[0] == "agent":
                    wait_until(lambda: self._is_registered(log), "the trackers know the agent")
                yield log
            finally:
                process.terminate()

    @contextmanager
    def answering(self, script: Path, *arguments) -> Iterator[Callable[..., Any]]:
        """A program that answers each line of JSON with another. Gives a function that asks it."""
        log, pipe = self.home / f"{script.stem}.log", subprocess.PIPE
        with (
            log.open("a") as errors,
            self._start((script, *arguments), pipe, stdout=pipe, stderr=errors) as process,
        ):

            def ask(*request):
                print(json.dumps(request), file=process.stdin, flush=True)
                reply = process.stdout.readline()
                assert reply, f"{request}:\n{log.read_text()}"
                return json.loads(reply)

            try:
                yield ask
                process.communicate(timeout=LIMIT_S)
                assert process.returncode == 0, log.read_text()
            finally:
                process.kill()

    def _is_registered(self, log: Path) -> bool:
        """An agent serves before that, and ``rollout --wait`` gives up without an agent."""
        peer = next(line for line in log.read_text().splitlines() if line.startswith("agent "))
        agents = json.loads(self.run("agents", "--json"))["agents"]
        return any((one["peer"], one["state"]) == (peer.split()[1], "live") for one in agents)

    def wait_for_version(self, version: int) -> None:
        """Until the cluster has this cluster version."""

        def reached():
            assert json.loads(self.run("status", "--json")).get("cluster_version", 1) == version

        succeeding(reached)

    @contextmanager
    def cluster(self, directory: str, *options, trackers: int = 3) -> Iterator[None]:
        if self.source != ROOT and not (self.home / directory).exists():
            options += ("--base-port", own_base_port(trackers))
        self.run("up", trackers, "--detach", "--data-dir", directory, *options)
        try:
            yield
        finally:
            self.run("down", "--data-dir", directory)
