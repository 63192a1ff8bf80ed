"""tests/drivers/leftovers.py: a leak fails the test that has it, and no other."""

import subprocess
import sys
from pathlib import Path

import pytest

TESTS = Path(__file__).parent.parent
SUITE = """
import socket, threading
from concurrent.futures import ThreadPoolExecutor

import leftovers, pytest

leftovers.LIMIT_S = 0.0
go, done = threading.Event(), threading.Event()


@pytest.fixture(scope="module")
def pool():
    with ThreadPoolExecutor(1) as made:
        made.submit(int).result()
        yield made


def dial():
    go.wait()
    try:
        socket.socket()
    except AssertionError:
        done.set()


def test_leaves_a_thread(tmp_path):
    (tmp_path / "evidence").touch()
    threading.Thread(target=dial, name="dialler", daemon=True).start()


def test_leaves_a_file():
    cycle = [open(__file__)]
    cycle.append(cycle)


def test_is_innocent(pool, tmp_path):
    (tmp_path / "store").mkdir()
    (tmp_path / "store/data").touch()
    (tmp_path / "store").chmod(0o500)
    (tmp_path / "link").symlink_to(tmp_path.parent)
    go.set()
    done.wait()
"""


@pytest.mark.full
def test_a_leak_is_charged_to_its_test(tmp_path):
    (tmp_path / "test_it.py").write_text(SUITE)
    (tmp_path / "conftest.py").write_text((TESTS / "unit/conftest.py").read_text())
    (tmp_path / "pytest.ini").write_text(f'[pytest]\npythonpath = "{TESTS / "drivers"}"\n')
    with (tmp_path / "conftest.py").open("a") as conftest:
        conftest.write('pytest_plugins = "leftovers"\n')
    options = "-Werror", "-Wignore::pytest.PytestAssertRewriteWarning", "-rE", "--basetemp=kept"
    command = [sys.executable, "-m", "pytest", *options]
    said = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=240).stdout
    errors = [line.split()[1] for line in said.splitlines() if line.startswith("ERROR ")]
    assert errors == ["test_it.py::test_leaves_a_thread", "test_it.py::test_leaves_a_file"], said
    assert "3 passed" in said and "left threads running: dialler" in said and "in dial\n" in said
    assert (tmp_path / "kept/test_leaves_a_thread0/evidence").exists()
    assert list((tmp_path / "kept/test_is_innocent0").iterdir()) == []
