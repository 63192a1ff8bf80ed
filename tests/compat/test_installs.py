"""The package as users install it, outside the checkout: up, agent, push, get and backup."""

import os
import random
import re
import shlex
import shutil
import subprocess
import sys

import pytest
from releases import ROOT, Release

pytestmark = [pytest.mark.extended, pytest.mark.seconds(40)]

WITHOUT_LINUX_CALLS = (ROOT / "tests/drivers/like_macos.py").read_text() + "del os.preadv"


def run(*command):
    environment = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
    done = subprocess.run(
        [*map(str, command)], cwd=ROOT, env=environment, capture_output=True, text=True, timeout=240
    )
    assert done.returncode == 0, done.stdout + done.stderr


def wheel(directory):
    run(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", directory)
    return next(directory.glob("*.whl"))


def installed(requirement, directory):
    """The Python of a new environment that has only ``requirement``."""
    run(sys.executable, "-m", "venv", "--without-pip", directory)
    python = directory / "bin" / "python"
    run(sys.executable, "-m", "pip", "--python", python, "install", "-q", requirement)
    return python


def try_everyday_commands(python, home, sitecustomize=""):
    (home / "site").mkdir()
    (home / "site" / "sitecustomize.py").write_text(sitecustomize)
    user = Release(home / "site", home, python)
    assert user.python("-c", "import peer; print(peer.__file__)").startswith(str(python.parents[1]))
    assert "push" in user.python(python.with_name("p2p-cluster"), "--help")

    model = random.Random(1).randbytes(3_000_000)
    (home / "model.bin").write_bytes(model)
    with user.cluster("data"), user.serving("agent"):
        user.run("push", "model.bin", "--name", "models/a", "--tag", "stable")
        user.run("get", "models/a@stable", "-o", "from-the-store")
        user.run("get", "models/a@stable", "-o", "from-a-peer", "--no-agent")
        user.run("backup", "saved")
    user.run("verify", "saved")
    assert (home / "from-the-store").read_bytes() == (home / "from-a-peer").read_bytes() == model


def test_the_wheel_works_without_the_calls_that_only_linux_has(tmp_path):
    python = installed(wheel(tmp_path), tmp_path / "venv")
    try_everyday_commands(python, tmp_path, WITHOUT_LINUX_CALLS)


@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="this is no git checkout")
def test_a_git_url_works(tmp_path):
    try_everyday_commands(installed(f"git+{ROOT.as_uri()}", tmp_path / "venv"), tmp_path)


@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="this is no git checkout")
def test_the_command_of_the_upgrade_guide_goes_back_to_an_earlier_release(tmp_path):
    guide = (ROOT / "docs/upgrading.md").read_text(encoding="utf-8")
    ((number, command),) = re.findall(r"This installs (\S+) .+\s+pip (install .+)", guide)
    arguments = shlex.split(command.replace("file:///PATH_OF_THE_CLONE", ROOT.as_uri()))
    python = installed(wheel(tmp_path), tmp_path / "venv")
    run(sys.executable, "-m", "pip", "--python", python, *arguments)
    assert Release(tmp_path, tmp_path, python).run("--version").split()[-1] == number


@pytest.mark.skipif(shutil.which("micromamba") is None, reason="micromamba is not installed")
def test_the_wheel_works_on_the_newest_python_of_conda_forge(tmp_path):
    place = tmp_path / "conda"
    run("micromamba", "create", "-qy", "-p", place, "-c", "conda-forge", "python", "pip")
    run(place / "bin" / "python", "-m", "pip", "install", "-q", wheel(tmp_path))
    try_everyday_commands(place / "bin" / "python", tmp_path)


@pytest.mark.parametrize("old", [("pytest==7.4.4", "pluggy==1.0"), ("pytest==8.0.2",)])
def test_the_plugin_works_under_an_old_pytest(tmp_path, old):
    python = installed(wheel(tmp_path), tmp_path / "venv")
    run(sys.executable, "-m", "pip", "--python", python, "install", "-q", *old)
    (tmp_path / "pytest.ini").touch()
    (tests := tmp_path / "test_two.py").write_text(
        "def test_unrelated(): pass\n"
        "def test_ours(tracker_cluster): assert tracker_cluster.leader()"
    )
    run(python, "-P", "-m", "pytest", tests)
