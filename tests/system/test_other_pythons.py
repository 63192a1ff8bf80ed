"""Other releases of Python than the one that runs the tests: install, demonstrate, use a client."""

from __future__ import annotations

import json
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.usefixtures("own_machine")

ROOT = Path(__file__).resolve().parents[2]
LIMIT_S = 240
TOOLS = ("pytest", "pytest-timeout", "pytest-xdist", "hypothesis")
CLIENT_TESTS = "tests/integration/tracker_raft/client/test_client.py"
"""Run where there is time: the demonstration needs most of the same."""


def interpreter(release: str) -> str | None:
    """A Python of this release: in PATH, or installed by pyenv and not selected."""
    installed = sorted((Path.home() / ".pyenv" / "versions").glob(f"{release}.*/bin/python"))
    for found in (shutil.which(f"python{release}"), *map(str, installed)):
        if found and subprocess.run([found, "-c", ""], capture_output=True).returncode == 0:
            return found
    return None


def run(*command: object) -> str:
    """What it printed; fails with all that it said unless its status is 0."""
    done = subprocess.run(
        [str(part) for part in command],
        cwd=ROOT,
        env={key: value for key, value in os.environ.items() if key != "PYTHONPATH"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=LIMIT_S,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize(
    ("release", "tests"),
    [
        pytest.param("3.12", CLIENT_TESTS, marks=pytest.mark.slow),
        pytest.param("3.13", CLIENT_TESTS, marks=pytest.mark.slow),
        pytest.param("3.13", None, marks=[pytest.mark.extended, pytest.mark.seconds(40)]),
    ],
)
def test_it_works_on_another_python(release: str, tests: str | None, tmp_path: Path) -> None:
    """Broken: the package does not install, start or connect on a Python that it claims."""
    if sys.version.startswith(f"{release}."):
        pytest.skip("all tests run on it")
    if (python := interpreter(release)) is None:
        pytest.skip(f"no Python {release} is installed")
    place = tmp_path / "venv"
    run(python, "-m", "venv", "--without-pip", place)  # our pip does it, which saves its set-up
    pip = (sys.executable, "-m", "pip", "--python", place / "bin/python")
    run(*pip, "install", "-q", ".", *(TOOLS if tests else ()))
    (tmp_path / "file").write_bytes(random.Random(1).randbytes(16 << 20))
    report = json.loads(
        run(place / "bin/p2p-cluster", "demo", "--json", "--file", tmp_path / "file")
    )
    assert report["ok"] is True
    if tests:
        own = ("-p", "no:cacheprovider", "--basetemp", tmp_path / "nested")
        assert " passed" in run(place / "bin/python", "-m", "pytest", "-q", *own, tests)
