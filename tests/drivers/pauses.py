"""A pytest plugin for ``--pauses``: it freezes the process of the tests, or one that a test has
started, as a busy machine would. A test that fails by it depends on the machine's speed."""

import os
import random
import select
import subprocess
import sys
from contextlib import suppress

import psutil
import pytest

PAUSE_S = 0.5
BETWEEN_S = (0.05, 1.5)


@pytest.fixture(scope="session", autouse=True)
def _paused_now_and_then():
    command = [sys.executable, __file__, str(os.getpid())]
    with subprocess.Popen(command, stdin=subprocess.PIPE):  # it ends when its input does
        yield


def has_ended(within_s):
    return bool(select.select([sys.stdin], [], [], within_s)[0])


def pause_children_of(tests):
    while not has_ended(random.uniform(*BETWEEN_S)):
        with suppress(psutil.Error):
            others = [one for one in tests.children(recursive=True) if one.pid != os.getpid()]
            chosen = random.choice([tests, *others])
            if chosen.status() != psutil.STATUS_STOPPED:  # a test may have paused it
                chosen.suspend()
                try:
                    has_ended(PAUSE_S)
                finally:
                    chosen.resume()


if __name__ == "__main__":
    pause_children_of(psutil.Process(int(sys.argv[1])))
