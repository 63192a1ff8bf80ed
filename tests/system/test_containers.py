"""deploy/container: the image is complete, and the commands of the compose file join up."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path
from typing import Any

import pytest
import yaml
from containers import IMAGE, ROOT, Container, status_of, volume, voters
from machines import Machine, network, why_no_machines
from waiting import wait_until

DEPLOY = ROOT / "deploy"
needs_machines = pytest.mark.skipif(why_no_machines() is not None, reason=str(why_no_machines()))


@pytest.mark.full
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


class Compose:
    """The containers of the compose file."""

    def __init__(self, machines: dict[str, Machine], place: Path) -> None:
        self._machines = machines
        self._place = place
        self._services = services()
        self.running: dict[str, Container] = {}

    def start(self, name: str) -> Container:
        service = self._services[name]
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


@pytest.mark.full
@needs_machines
def test_the_compose_file_makes_a_cluster_with_a_peer(installed: Path, tmp_path: Path) -> None:
    """Broken: ``docker compose up`` starts three clusters of one tracker, or a peer that is in
    none."""
    addresses = {name: f"10.0.0.{at}" for at, name in enumerate(services(), 1)}
    with network(addresses, tmp_path / "machines", installed) as machines:
        compose = Compose(machines, tmp_path / "volumes")
        try:
            first = compose.start("tracker-1")
            assert compose.start("invite").process.wait(60) == 0, compose.running["invite"].said()
            for name in ("tracker-2", "tracker-3", "peer"):
                compose.start(name)
            wait_until(lambda: voters(status_of(first)) == 3, "all have joined", 60)
            share = "p2p-cluster", "share", str(ROOT / "README.md"), "--name", "demo"
            compose.running["peer"].execute(*share, "--copies", "1")
            fetched = compose.running["peer"].execute("cat", "/data/demo")
            assert fetched == (ROOT / "README.md").read_text(encoding="utf-8")
        finally:
            ended = {name: one.stop() for name, one in compose.running.items()}
    assert ended == dict.fromkeys(ended, 0)
