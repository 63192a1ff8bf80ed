"""How a follower's process tells a crash from an end on purpose, and when a server forks."""

import subprocess
import sys

import pytest
from waiting import LIMIT_S

from peer.fleet.following.family import Family


def output_of(code):
    words = [sys.executable, "-c", f"from peer.fleet.following import family, fork_hooks\n{code}"]
    return subprocess.run(words, capture_output=True, text=True, timeout=LIMIT_S).stdout.strip()


@pytest.mark.parametrize(
    ("status", "is_crash"), [(0, False), (143, False), (1, True), ("no", True)]
)
def test_an_exit_with_a_failure_is_a_crash(status, is_crash):
    (family := Family()).left_block((SystemExit, SystemExit(status), None))
    assert family.has_crashed == is_crash


@pytest.mark.full
@pytest.mark.parametrize(("end", "said"), [("1 / 0", "True"), ("pass", "False")])
def test_an_error_that_ends_the_program_is_a_crash_without_a_with_block(end, said):
    code = f"import atexit; atexit.register(lambda: print(family.Family().has_crashed)); {end}"
    assert output_of(code) == said


@pytest.mark.full
def test_a_server_whose_last_worker_ends_forks_although_a_load_still_runs():
    code = """
import contextvars, subprocess
family.FORK_S, own = 1e9, family.Family("the old version")
contextvars.copy_context().run((load := own.loading("a new one")).__enter__)
worker = subprocess.Popen(["sleep", "0.3"])
fork_hooks._await_loads([own], True)
print(worker.poll(), own.holds_up_fork())
"""
    assert output_of(code) == "0 False"
