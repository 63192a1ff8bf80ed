"""A loop that is told of few events at a time hears of all of them."""

from __future__ import annotations

import selectors
import socket
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tracker_raft.support.system import few_events
from tracker_raft.support.system.few_events import FewEvents

EVENTS_MAX = 16
READY = 2 * EVENTS_MAX + 10


@pytest.fixture
def crowd(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[socket.socket]]:
    """Sockets that can all be read."""
    monkeypatch.setattr(few_events, "EVENTS_MAX", EVENTS_MAX)
    with ExitStack() as stack:
        found = []
        for _ in range(READY):
            one, other = socket.socketpair()
            stack.enter_context(one)
            stack.enter_context(other).send(b"a")
            found.append(one)
        yield found


def test_a_crowd_is_reported_in_parts_and_in_order(crowd: list[socket.socket]) -> None:
    """Broken: thousands of connections that close together keep a tracker from its heartbeats; or
    one that is always ready keeps the others from being heard."""
    with FewEvents() as selector:
        for one in crowd:
            selector.register(one, selectors.EVENT_READ)
        for _ in range(3):
            parts = [[key.fileobj for key, _ in selector.select(0)] for _ in range(3)]
            assert [len(part) for part in parts] == [EVENTS_MAX, EVENTS_MAX, 10]
            assert {one for part in parts for one in part} == {*crowd}
        for one in crowd:
            one.recv(1)
        assert selector.select(0) == []


def test_what_was_closed_or_changed_meanwhile_is_not_reported(crowd: list[socket.socket]) -> None:
    """Broken: a new connection gets the event of a closed one that had its descriptor."""
    with FewEvents() as selector:
        for one in crowd:
            selector.register(one, selectors.EVENT_READ, "old")
        heard = [key.fileobj for key, _ in selector.select(0)]
        closed, changed, *_ = (one for one in crowd if one not in heard)
        selector.unregister(closed)
        selector.modify(changed, selectors.EVENT_READ, "new")
        later = [key for _ in range(2) for key, _ in selector.select(0)]
        assert len(heard) + len(later) == READY - 2
        assert {key.data for key in later} == {"old"}
        new = {key.fileobj for _ in range(3) for key, _ in selector.select(0) if key.data == "new"}
        assert new == {changed}


def test_a_chore_runs_once_in_its_period_and_shortens_no_wait(monkeypatch) -> None:
    """Broken: an idle tracker wakes for the chore, or a busy one does it in every turn."""
    waits, done = [], []
    monkeypatch.setattr(selectors.DefaultSelector, "select", lambda _, s: waits.append(s) or [])
    with FewEvents() as selector:
        selector.call_while_awake(1, lambda: done.append(few_events.quick_monotonic()))
        for now_s in (10, 10.5, 11, 20, 20.5):
            monkeypatch.setattr(few_events, "quick_monotonic", lambda now_s=now_s: now_s)
            selector.select(60)
    assert (done, waits) == ([10, 11, 20], [60] * 5)
