"""A pytest plugin for ``--jitter``: it makes rare orders of events common. Some threads of each
test dawdle where they meet others, and a wait returns in the first moment that its condition holds.
A test that fails by it assumes an order that nothing enforces."""

import os
import random
import socket
import threading
from functools import wraps
from time import sleep  # a test may replace `time.sleep`

import pytest
import waiting

SLOW_THREADS = 0.4
SLOW_CALLS = 0.3
DELAYS_S = (0.001, 0.005, 0.02, 0.08)
THREAD_DELAY_MAX_S = 1.5
"""In one test. It stays below the time-out of elections."""

MEETING_POINTS = {
    threading.Event: ("set", "wait"),
    threading.Thread: ("start", "join"),
    threading.Condition: ("__enter__", "__exit__"),
    socket.socket: ("accept", "connect", "send", "sendall", "recv", "recv_into", "close"),
    os: ("replace", "rename", "fsync"),
}

chance = random.Random()
left_s = {}
"""For each thread of this test, how long it may still dawdle."""


def dawdle():
    if threading.active_count() == 1:
        return
    thread = threading.get_ident()
    if thread not in left_s:
        left_s[thread] = THREAD_DELAY_MAX_S if chance.random() < SLOW_THREADS else 0.0
    if left_s.get(thread, 0.0) > 0 and chance.random() < SLOW_CALLS:
        delay_s = chance.choice(DELAYS_S)
        left_s[thread] = left_s.get(thread, 0.0) - delay_s
        sleep(delay_s)


def dawdling(call):
    @wraps(call)
    def slowly(*arguments, **options):
        dawdle()
        result = call(*arguments, **options)
        dawdle()
        return result

    return slowly


@pytest.fixture(scope="session", autouse=True)
def _threads_dawdle():
    with pytest.MonkeyPatch.context() as patch:
        for owner, names in MEETING_POINTS.items():
            for name in names:
                patch.setattr(owner, name, dawdling(getattr(owner, name)))
        yield


@pytest.fixture(autouse=True)
def _other_threads_dawdle_in_each_test(monkeypatch):
    left_s.clear()
    monkeypatch.setattr(waiting, "POLL_S", chance.choice((0.0002, 0.0002, 0.1)))
