"""What shows only in a process of its own: exit status, last words, limits, a closed pipe."""

from __future__ import annotations

import resource
import subprocess
import sys
from pathlib import Path

import pytest

from tracker_raft.support.output.escape import has_hidden

DEFECT = """
import threading
from tracker_raft.support.output import printing as output
output.set_up()
print("\\udcff")
EVIL = "\\x1b[2J\\u202e"
def fail(): raise ValueError(EVIL)
thread = threading.Thread(target=fail)
thread.start()
thread.join()
raise RuntimeError(EVIL)
"""


def test_a_traceback_of_a_defect_is_escaped_too(tmp_path: Path) -> None:
    """Broken: the one text that nobody formats, Python's own, carries the bytes of others."""
    run = subprocess.run(
        [sys.executable, "-c", DEFECT], capture_output=True, stdin=subprocess.DEVNULL, timeout=60
    )
    said = run.stderr.decode()
    assert run.returncode == 1 and run.stdout == b"\\udcff\n"
    assert "Exception in thread" in said
    assert "ValueError: \\x1b[2J\\u202e" in said and "RuntimeError: \\x1b[2J\\u202e" in said
    assert not has_hidden(said.replace("\n", ""))


PRINTS_FOR_EVER = """
import click
from tracker_raft.cli.common import Guarded, emit_json
@click.group(cls=Guarded)
def main(): pass
@main.command()
def go():
    while True: emit_json({"n": 1})
main()
"""


def test_a_reader_that_leaves_is_no_news() -> None:
    """Broken: ``ls --json | head -1`` ends with a traceback on the terminal."""
    with subprocess.Popen(
        [sys.executable, "-c", PRINTS_FOR_EVER, "go"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as process:
        assert process.stdout is not None and process.stderr is not None
        assert process.stdout.readline() == b'{"n": 1}\n'
        process.stdout.close()
        assert process.stderr.read() == b""
        assert process.wait(60) == 1


LATE = """
import os, signal
from tracker_raft.support.system.stopping import stopped_by_signals
class Late:
    def __del__(self, kill=os.kill, me=os.getpid()):  # Python has given up its handlers by then
        kill(me, 2)
late = Late()
signal.signal(signal.SIGINT, signal.default_int_handler)
try:
    with stopped_by_signals():
        os.kill(os.getpid(), 2)
except KeyboardInterrupt:
    print("stopped")
"""


def test_a_second_press_at_the_very_end_changes_no_status() -> None:
    """Broken: a share that was stopped as it should be ends as if it had been killed."""
    done = subprocess.run([sys.executable, "-c", LATE], capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout) == (0, "stopped\n"), done.stderr


RAISED = """
import resource
from tracker_raft.support.system import descriptors
for hard in (600, 512, 100, 64):
    resource.setrlimit(resource.RLIMIT_NOFILE, (64, hard))
    found = descriptors.raise_limit(512)
    assert resource.getrlimit(resource.RLIMIT_NOFILE) == (found, hard)
    print(found)
"""


def test_the_soft_limit_is_raised_as_far_as_it_goes() -> None:
    """Broken: a tracker started from a shell serves a tenth of the clients that it could."""
    if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 600:
        pytest.skip("the hard limit of this machine is too low")
    run = subprocess.run([sys.executable, "-c", RAISED], capture_output=True, text=True, timeout=60)
    assert run.stdout.split() == ["512", "512", "100", "64"], run.stderr


def log(*lines: str) -> list[str]:
    return [f"INFO  jepsen.util - {line}" for line in lines]


GOOD_LOG = log("0\t:invoke\t:write\t1", "0\t:ok\t:write\t1", "1 :invoke :read nil", "1 :ok :read 1")


BAD_LOG = [*GOOD_LOG, *log("1\t:invoke\t:read\tnil", "1\t:ok\t:read\tnil")]


@pytest.fixture
def logs(tmp_path: Path) -> tuple[Path, Path]:
    good, bad = tmp_path / "good.log", tmp_path / "bad.log"
    good.write_text("\n".join(GOOD_LOG))
    bad.write_text("\n".join(BAD_LOG))
    return good, bad


def test_it_runs_as_a_module(logs: tuple[Path, Path]) -> None:
    """Broken: the command in the docs is not there."""
    ran = subprocess.run(
        [sys.executable, "-m", "tracker_raft.testing.linearizability", str(logs[1])],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert (ran.returncode, ran.stderr) == (1, "")
    assert "contradict each other" in ran.stdout


@pytest.mark.full
def test_python_runs_the_commands_of_the_chart():
    command = [sys.executable, "-m", "tracker_raft.admin.kubernetes", "--help"]
    assert "beside-server" in subprocess.check_output(command, text=True)
