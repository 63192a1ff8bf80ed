"""Signals that stop a command: the first, a second one, and who will not wait."""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Iterator

import pytest

from tracker_raft.support.system.stopping import DOUBLE_S, Stopper, stopped_by_signals


@pytest.fixture(autouse=True)
def _handlers_come_back() -> Iterator[None]:
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    before = {number: signal.getsignal(number) for number in numbers}
    yield
    for number, handler in before.items():
        signal.signal(number, handler)


def test_a_key_pressed_twice_is_one_wish() -> None:
    """Broken: a peer stays in its swarms for a minute, for the second press cut its leaving off."""
    now_s = [100.0]
    ended: list[int] = []
    stop = Stopper(lambda: now_s[0], ended.append)
    with pytest.raises(KeyboardInterrupt):
        stop(2, None)
    now_s[0] += DOUBLE_S / 2
    stop(2, None)
    now_s[0] += DOUBLE_S
    with pytest.raises(KeyboardInterrupt):
        stop(15, None)
    assert ended == []
    with pytest.raises(KeyboardInterrupt):
        stop(2, None)
    assert ended == [130]


def test_a_second_signal_ends_a_step_that_the_first_one_waits_for() -> None:
    """A move on a volume that hangs must not make a command unstoppable."""
    now_s, steps = [100.0], []
    stop = Stopper(lambda: now_s[0])
    with pytest.raises(KeyboardInterrupt), stop.deferring():
        stop(15, None)
        steps.append("after the first")
        now_s[0] += 2 * DOUBLE_S
        stop(15, None)
        steps.append("after the second")
    assert steps == ["after the first"]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_each_signal_ends_what_is_inside(number: signal.Signals) -> None:
    """Broken: a share whose terminal was closed stays in the swarm, and fetches wait for it."""
    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    with pytest.raises(KeyboardInterrupt), stopped_by_signals():
        os.kill(os.getpid(), number)
    os.kill(os.getpid(), signal.SIGTERM)  # it is on its way out: no other end, and no error


def test_what_is_ignored_stays_so_and_all_comes_back() -> None:
    """Broken: nohup does not hold, or a program that calls this has our handlers afterwards."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    before = signal.getsignal(signal.SIGTERM)
    with stopped_by_signals():
        os.kill(os.getpid(), signal.SIGHUP)
        assert signal.getsignal(signal.SIGTERM) is not before
    assert signal.getsignal(signal.SIGTERM) is before


def test_a_signal_that_meets_a_finalizer_still_stops_the_command(monkeypatch):
    class Garbage:
        def __del__(self):
            handlers[signal.SIGTERM](signal.SIGTERM, None)

    handlers, later_calls = {}, []
    monkeypatch.setattr(signal, "signal", handlers.__setitem__)
    monkeypatch.setattr("atexit.register", lambda *_: None)
    with pytest.raises(KeyboardInterrupt), stopped_by_signals():
        Garbage()
        later_calls.append("one")
    assert not later_calls and sys.getprofile() is None
    with pytest.raises(KeyboardInterrupt), stopped_by_signals():
        with (lock := threading.Lock()):
            Garbage()
        later_calls.append("two")
    assert not later_calls and not lock.locked()
