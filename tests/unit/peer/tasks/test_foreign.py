"""A caller's event, and a call that nothing wakes."""

import threading

import pytest
from waiting import LIMIT_S

from peer.tasks import Cancel, Scope
from peer.tasks.foreign import call_aside, cancelled_by
from peer.tasks.scope import Closing
from tracker_raft.errors import NotFound
from tracker_raft.support.system.cancel import interrupting


@pytest.mark.parametrize("kind", [threading.Event, Cancel])
def test_the_token_follows_the_event(kind):
    event = kind()
    with cancelled_by(event) as cancel:
        assert not cancel.is_set()
        event.set()
        assert cancel.wait(LIMIT_S)
    with cancelled_by(event) as cancel:
        assert cancel.is_set()


@pytest.mark.parametrize("kind", [threading.Event, Cancel])
def test_a_parent_sets_the_token_and_not_the_event(kind):
    event, parent = kind(), Cancel()
    with cancelled_by(event, parent) as cancel:
        parent.set()
        assert cancel.is_set() and not event.is_set()


def test_the_end_of_the_block_leaves_no_thread_and_cancels_nothing():
    before = set(threading.enumerate())
    with cancelled_by(threading.Event()) as cancel, cancelled_by(None) as never:
        pass
    assert set(threading.enumerate()) <= before
    assert not cancel.is_set() and not never.is_set()


def test_a_call_aside_returns_and_raises():
    def refuse():
        raise NotFound("no")

    with Scope() as scope:
        assert call_aside(scope, "ask", interrupting) is scope.cancel
        with pytest.raises(NotFound):
            call_aside(scope, "ask", refuse)


def test_a_call_that_nothing_wakes_is_abandoned():
    over = threading.Event()
    try:
        with Scope() as scope, pytest.raises(Closing):
            call_aside(scope, "ask", lambda: scope.cancel.set() or over.wait())
    finally:
        over.set()
