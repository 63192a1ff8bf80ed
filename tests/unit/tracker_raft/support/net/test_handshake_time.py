"""Handshakes that go on at the same moment share many turns of the event loop."""

from collections import namedtuple

import pytest
from manual_loop import Loop

from tracker_raft.support.net.admission import ConnectionSlot
from tracker_raft.support.net.handshake_time import HandshakeTime
from tracker_raft.support.net.handshakes import CROWD, HandshakeQueue

Newcomer = namedtuple("Newcomer", "place")


def test_a_burst_of_handshakes_is_spread_over_turns_in_its_order():
    loop, done = Loop(), []
    time = HandshakeTime(loop)

    def step(number):
        loop.now_s += 0.0015
        done.append(number)

    assert [time.run(lambda n=n: step(n)) for n in range(8)] == [True] * 3 + [False] * 5
    assert time.is_behind
    counts = []
    while loop.iterate():
        counts.append(len(done))
    assert (counts, done) == ([6, 8, 8], [*range(8)])
    assert time.run(lambda: step(8))


@pytest.mark.parametrize(("sources", "first"), [(CROWD, 0), (CROWD + 1, CROWD)])
def test_the_newest_of_a_crowd_is_served_before_it_gives_up(sources, first):
    queue = HandshakeQueue()
    for number in range(sources):
        queue.add(Newcomer(ConnectionSlot(str(number), 0.0, None, kept=False)))
    assert queue.pop().place.source == str(first)
