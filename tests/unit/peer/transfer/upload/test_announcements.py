"""A listener hears of each piece once. Otherwise it bans the peer for announcing too many."""

from types import SimpleNamespace

import pytest

from peer.content.pieces import Run
from peer.content.ranges import Ranges
from peer.transfer.upload.announcements import Announcements

ID = bytes(32)
LISTENER = type("Listener", (), {"peer": "listener"})()


def partial_copy():
    manifest = SimpleNamespace(pieces=SimpleNamespace(count=8))
    return SimpleNamespace(id=ID, complete=False, manifest=manifest)


@pytest.fixture
def announcements():
    """Its listener has heard of the pieces 0 and 1."""
    made = Announcements({})
    made.add(partial_copy(), Ranges(), None)
    made.here(ID, LISTENER)
    made.gained(ID, 0, 2)
    assert made.unsent_runs(ID, LISTENER) == [Run(0, 2)]
    return made


def test_a_piece_that_arrives_twice_is_announced_once(announcements):
    announcements.gained(ID, 1, 2)
    assert announcements.unsent_runs(ID, LISTENER) == [Run(2, 1)]


def test_another_copy_announces_only_what_the_listener_has_not_heard_of(announcements):
    announcements.gained(ID, 2, 1)
    announcements.add(partial_copy(), Ranges((0, 4)), None)
    assert announcements.unsent_runs(ID, LISTENER) == [Run(2, 2)]
