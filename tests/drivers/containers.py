"""Runs what compose files and Kubernetes manifests say, without Docker or Kubernetes.

Each container is a machine with its own files, host name and address (:mod:`machines`). Its program
runs as the user of the image, with the variables and volumes of the file.
"""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from machines import PATH, ROOT, Machine
from systemctl import PATIENT
from waiting import succeeding

IMAGE = (ROOT / "deploy" / "container" / "Containerfile").read_text(encoding="utf-8")
USER = 10001
LIMIT_S = 90.0


def image_environment() -> dict[str, str]:
    (line,) = re.findall(r"^ENV (.+)$", IMAGE, re.MULTILINE)
    return dict(word.split("=", 1) for word in line.split())


def install_scripts(machine: Machine) -> None:
    """Give a machine the scripts that the image has in /usr/local/bin."""
    (patterns,) = re.findall(r"^COPY (.+) /scripts/$", IMAGE, re.MULTILINE)
    machine.run(f"cd {ROOT} && install -m 755 {patterns} /usr/local/bin")


class Container:
    """One container. ``command``: with its arguments. ``capabilities``: the only ones that it may
    have; None: no limit."""

    def __init__(
        self,
        machine: Machine,
        command: Sequence[str],
        environment: Mapping[str, str],
        log: Path,
        *,
        user: int = USER,
        capabilities: Sequence[str] | None = None,
    ) -> None:
        self._user = user
        self._capabilities = capabilities
        self.machine = machine
        self._log = log
        self._environment = {"PATH": PATH, **PATIENT, **image_environment(), **environment}
        with log.open("ab") as out:
            self.process = subprocess.Popen(
                [*machine.enter, *self._as_user(), *command],
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
            )

    def _as_user(self) -> list[str]:
        words = ["setpriv", f"--reuid={self._user}", f"--regid={self._user}", "--clear-groups"]
        if self._capabilities is not None:
            kept = "".join(f",+{one.lower()}" for one in self._capabilities)
            words.append(f"--bounding-set=-all{kept}")
        return [*words, "--"]

    def execute(self, *command: str) -> str:
        """``docker exec`` and ``kubectl exec``, repeated until it works."""

        def run() -> str:
            done = subprocess.run(
                [*self.machine.enter, *self._as_user(), *command],
                env=self._environment,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=LIMIT_S,
            )
            assert done.returncode == 0, f"{command}: {done.stderr}{self.said()}"
            return done.stdout

        return succeeding(run, LIMIT_S)

    def said(self) -> str:
        return self._log.read_text(encoding="utf-8")

    def stop(self) -> int:
        """Send SIGTERM, and return the exit status."""
        self.process.terminate()
        return self.process.wait(LIMIT_S)


def status_of(container: Container) -> dict[str, Any]:
    said = container.execute("p2p-cluster", "status", "--json", "--data-dir", "/data/node")
    found: dict[str, Any] = json.loads(said)
    return found


def voters(status: dict[str, Any]) -> int:
    return sum(row["role"] in ("leader", "follower") for row in status["nodes"])


def volume(place: Path, mode: int = 0o700, user: int = USER) -> Path:
    """A new volume, which belongs to the user of the image, or to its group."""
    place.mkdir(parents=True, exist_ok=True)
    subprocess.run(["chown", f"{user}:{USER}", place], check=True)
    place.chmod(mode)
    return place


def substituted(value: Any, known: Mapping[str, str]) -> str:
    """Replace ``$(NAME)``, as Kubernetes does."""
    return re.sub(r"\$\((\w+)\)", lambda match: known[match[1]], str(value))
