"""deploy/container: the image is complete, and the commands of the compose file join up."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path
from typing import Any

import psutil
import pytest
import yaml
from containers import IMAGE, ROOT, Container, install_scripts, status_of, volume, voters
from machines import Machine, network, why_no_machines
from waiting import wait_until

from tracker_raft.cli.common import EXIT_REMOVED

DEPLOY = ROOT / "deploy"
needs_machines = pytest.mark.skipif(why_no_machines() is not None, reason=str(why_no_machines()))


@pytest.mark.extended
def test_the_image_gets_all_that_the_program_needs(tmp_path: Path) -> None:
    """Broken: the image cannot be built, or its program lacks a module or a file."""
    for names, target in re.findall(r"^COPY (.+) /src/(\w*)$", IMAGE, re.MULTILINE):
        for name in names.split():
            source = ROOT / name
            if source.is_dir():
                caches = shutil.ignore_patterns("__pycache__")  # other tests write there meanwhile
                shutil.copytree(source, tmp_path / target, ignore=caches)
            else:
                shutil.copy(source, tmp_path / target)
    for name, place in (("parts", tmp_path), ("all", ROOT)):
        build = "pip", "wheel", "--quiet", "--no-deps", "--no-build-isolation", "--wheel-dir"
        subprocess.run([sys.executable, "-m", *build, tmp_path / name, place], check=True)
    parts, whole = (
        set(zipfile.ZipFile(*(tmp_path / name).iterdir()).namelist()) for name in ("parts", "all")
    )
    assert parts == whole


def test_the_build_context_has_all_that_the_image_copies() -> None:
    """Broken: .dockerignore hides a file from the build."""
    lines = (ROOT / ".dockerignore").read_text(encoding="utf-8").splitlines()
    admitted = [line.removeprefix("!") for line in lines if line.startswith("!")]
    copied = " ".join(re.findall(r"^COPY (.+) \S+$", IMAGE, re.MULTILINE)).split()
    assert copied
    for name in copied:
        assert any(Path(name).is_relative_to(one) for one in admitted), name


@pytest.mark.extended
@needs_machines
def test_the_switch_commands_run_from_the_path_of_the_image(tmp_path: Path) -> None:
    """Broken: the image lacks a switch command, or the module that they share."""
    with network({"agent": "10.0.0.1"}, tmp_path / "machines") as machines:
        install_scripts(machines["agent"])
        for script in ("reload_vllm.py", "reload_sglang.py"):
            assert "--url" in machines["agent"].run(f"cd / && {script} --help")


def run_tracker(place: Path, tracker: str) -> subprocess.Popen[str]:
    """Start run-tracker with the shell commands ``tracker`` in place of the program."""
    program = place / "p2p-cluster"
    program.write_text(f"#!/bin/sh\n{tracker}\n")
    program.chmod(0o755)
    return subprocess.Popen(
        [DEPLOY / "container" / "run-tracker", "--id", "n 2"],
        env={"PATH": f"{place}:{os.defpath}"},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


@pytest.mark.parametrize("status", [0, 1, 2])
def test_the_container_ends_with_a_tracker_that_may_restart(tmp_path: Path, status: int) -> None:
    with run_tracker(tmp_path, f"printf '%s,' \"$@\"; exit {status}") as container:
        assert container.stdout.read() == "node,--id,n 2,"
    assert container.returncode == status


def test_the_container_of_a_removed_tracker_idles_until_it_is_stopped(tmp_path: Path) -> None:
    """Broken: the restart policy starts a removed tracker again and again."""
    with run_tracker(tmp_path, f"exit {EXIT_REMOVED}") as container:
        assert "was removed" in container.stdout.readline()
        wait_until(lambda: is_idle(container.pid), "the script waits for its sleep", 60)
        container.terminate()
        assert container.stdout.read() == ""
    assert container.returncode == EXIT_REMOVED


def is_idle(pid: int) -> bool:
    return [child.name() for child in psutil.Process(pid).children()] == ["sleep"]


class Compose:
    """The containers of the compose file."""

    def __init__(self, machines: dict[str, Machine], place: Path) -> None:
        self._machines = machines
        self._place = place
        self._services = services()
        self.running: dict[str, Container] = {}

    def start(self, name: str) -> Container:
        service = self._services[name]
        install_scripts(self._machines[name])
        for mounted in service["volumes"]:
            source, _, target = mounted.partition(":")
            self._machines[name].mount(volume(self._place / source), target)
        command = [word.replace("$$", "$") for word in service["entrypoint"]]
        environment = service.get("environment", {})
        log = self._place / f"{name}.log"
        self.running[name] = Container(self._machines[name], command, environment, log)
        return self.running[name]


def services() -> dict[str, Any]:
    text = (DEPLOY / "container" / "compose.yaml").read_text(encoding="utf-8")
    found: dict[str, Any] = yaml.safe_load(text)["services"]
    return found


@pytest.mark.extended
@needs_machines
def test_the_release_of_the_readme_works_in_compose(installed: Path, tmp_path: Path) -> None:
    """Broken: ``docker compose up`` starts three clusters of one tracker, or no agent that could
    keep a push, or it logs an error although all is well."""
    addresses = {name: f"10.0.0.{at}" for at, name in enumerate(services(), 1)}
    with network(addresses, tmp_path / "machines", installed) as machines:
        compose = Compose(machines, tmp_path / "volumes")
        try:
            first = compose.start("tracker-1")
            assert compose.start("invite").process.wait(60) == 0, compose.running["invite"].said()
            assert "Error" not in compose.running["invite"].said()
            for name in ("tracker-2", "tracker-3", "agent-1", "agent-2", "peer"):
                compose.start(name)
            wait_until(lambda: voters(status_of(first)) == 3, "all have joined", 60)
            peer, model = compose.running["peer"], ROOT / "LICENSE"
            peer.execute("p2p-cluster", "place", "demo@stable")
            push = "p2p-cluster", "push", str(model), "--name", "demo", "--tag", "stable"
            peer.execute(*push, "--wait")
            peer.execute("p2p-cluster", "get", "demo@stable", "-o", "/data/copy")
            text = model.read_text(encoding="utf-8")
            assert peer.execute("cat", "/data/copy") == text
            assert peer.execute("cat", "/data/demo") == text
            for name in ("agent-1", "agent-2"):
                assert compose.running[name].execute("cat", "/data/paths/demo@stable") == text
        finally:
            ended = {name: one.stop() for name, one in compose.running.items()}
    assert ended == dict.fromkeys(ended, 0)
