"""examples/: the programs run as a user runs them, and their types hold."""

import re
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest
from fleet.agent_world import socket_directory

ROOT = Path(__file__).parents[2]
EXAMPLES = ROOT / "examples"


def run(*words, cwd):
    done = subprocess.run(
        [sys.executable, *map(str, words)], cwd=cwd, capture_output=True, text=True, timeout=280
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def packages():
    for name in ("torch", "safetensors", "fastapi"):
        if find_spec(name) is None:
            pytest.skip(f"{name} is missing; install the extra 'examples'")


@pytest.fixture
def short_directory():
    """A DataLoader hangs if the path of its workers' socket is too long."""
    with socket_directory() as directory:
        yield directory


@pytest.mark.extended
@pytest.mark.seconds(90)
@pytest.mark.parametrize("test", ["is_lost", "long_outage", "broken_checkpoint"])
def test_the_chaos_test_of_the_trainer_and_the_server_passes(
    packages, short_directory, own_machine, monkeypatch, test
):
    monkeypatch.setenv("TMPDIR", str(short_directory))
    monkeypatch.setenv("TORCHINDUCTOR_CACHE_DIR", str(own_machine / "torch"))
    copy = shutil.copytree(EXAMPLES, own_machine / "examples")
    assert "1 passed" in run("-m", "pytest", "-q", "-k", test, "-p", "no:cacheprovider", cwd=copy)


@pytest.mark.extended
@pytest.mark.seconds(60)
def test_the_examples_pass_strict_mypy(packages):
    assert "Success" in run("-m", "mypy", "--strict", *EXAMPLES.glob("*.py"), cwd=ROOT)


def test_the_guide_quotes_the_examples_as_they_are():
    guide = (ROOT / "docs/library.md").read_text(encoding="utf-8")
    quoted = re.findall(r"^```py\n(.*?)^```$", guide, re.MULTILINE | re.DOTALL)
    lines = {
        line.strip()
        for path in EXAMPLES.glob("*.py")
        for line in path.read_text(encoding="utf-8").splitlines()
    }
    assert len(quoted) == 3
    assert {line.strip() for block in quoted for line in block.splitlines()} - lines <= {"..."}
