"""Programs work while gevent, freezegun or time-machine has patched the standard library."""

import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = Path(__file__).parents[1] / "drivers" / "patched_program.py"
STEPS = ["watch", "transfer", "deadline"]


def run(*words, cwd):
    command = [sys.executable, *words]
    return subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=200)


@pytest.mark.full
@pytest.mark.parametrize(
    "case", ["gevent before secure", "gevent after secure", "frozen before secure"]
)
def test_a_patched_program_watches_transfers_and_keeps_its_deadlines(case, tmp_path):
    ended = run(PROGRAM, *case.split(), *STEPS, cwd=tmp_path)
    assert (ended.returncode, ended.stdout.split()) == (0, STEPS), ended.stderr
    assert "Traceback" not in ended.stderr


@pytest.mark.full
def test_a_partial_gevent_patch_fails_with_the_cure(tmp_path):
    code = (
        "from gevent import monkey; monkey.patch_all(thread=False)\n"
        "import tracker_raft; tracker_raft.TrackerClient(['127.0.0.1:1'])"
    )
    last = run("-c", code, cwd=tmp_path).stderr.splitlines()[-1]
    assert "LocalError" in last
    assert "not threading; call gevent.monkey.patch_all()" in last


FORKING = """
from gevent import monkey; monkey.patch_all()
import gevent, os, socket, sys
from tracker_raft.support.system import forks
inherited = forks.new_socket(socket.AF_INET)
gevent.sleep(0.001)
if child := os.fork():
    sys.exit(os.waitpid(child, 0)[1] != 0)
gevent.sleep(0.001)
own = [socket.socket() for _ in range(20)]
inherited.close()
gevent.sleep(0.001)
for one in own:
    one.getsockname()
"""


def test_an_inherited_socket_closes_no_socket_of_a_forked_gevent_worker(tmp_path):
    ended = run("-c", FORKING, cwd=tmp_path)
    assert ended.returncode == 0, ended.stderr


@pytest.mark.parametrize("fake", ["freezegun.freeze_time('2001-01-15')", "time_machine.travel(1)"])
def test_the_real_clocks_ignore_a_faked_time(fake, tmp_path):
    code = (
        f"import time, {fake.partition('.')[0]}\n"
        "from tracker_raft.support.system import real_time as real\n"
        "def read(clocks): return clocks.monotonic(), clocks.time(), clocks.time_ns()\n"
        "first = read(time)\n"
        f"with {fake}: during = read(real)\n"
        "assert all(a <= b <= c for a, b, c in zip(first, during, read(time)))"
    )
    ended = run("-c", code, cwd=tmp_path)
    assert ended.returncode == 0, ended.stderr
