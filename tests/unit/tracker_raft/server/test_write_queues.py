"""The leader's queues: writers go in the order of arrival, and none can block the others."""

from types import SimpleNamespace

import pytest

from tracker_raft.errors import Busy
from tracker_raft.protocol.write_queue import QueueWrite
from tracker_raft.server.write_queues import HOLD_S, WriteQueues
from tracker_raft.support.boundary import Boundary


class World:
    """Each writer has a connection of its own. This is also the event loop."""

    def __init__(self, places_max=100):
        self.now_s, self.timers, self.firsts, self.answers = 0.0, [], [], []
        self.queues = WriteQueues(self, places_max, Boundary())

    def time(self):
        return self.now_s

    def call_at(self, when, callback, *args):
        timer = (when, callback, args)
        self.timers.append(timer)
        return SimpleNamespace(cancel=lambda: timer in self.timers and self.timers.remove(timer))

    def advance(self, seconds):
        self.now_s += seconds
        for timer in [one for one in self.timers if one[0] <= self.now_s]:
            self.timers.remove(timer)
            timer[1](*timer[2])

    def wait(self, writer, name="a", seconds=60, owner=None):
        def answer(reply):
            self.answers.append(reply["ok"])
            if reply["ok"]["first"]:
                self.firsts.append(writer)

        until_s = self.now_s + seconds
        self.queues.wait(QueueWrite(name, writer), until_s, owner or writer, answer, "host")


def test_writers_of_one_name_go_in_the_order_of_arrival():
    world = World()
    for writer in (3, 1, 2):
        world.wait(writer)
    world.wait(9, name="b")
    assert world.firsts == [3, 9]
    for writer in (3, 1, 2):
        world.queues.leave("a", writer)
    assert world.firsts == [3, 9, 1, 2]
    assert [one["alone"] for one in world.answers] == [True, True, False, False]
    assert len(world.queues) == 1


def test_a_writer_that_asks_again_keeps_its_place():
    world = World()
    world.wait(1)
    world.wait(2, seconds=HOLD_S / 4)
    world.wait(3)
    world.advance(HOLD_S / 2)
    assert world.answers[-1] == {"first": False, "alone": False}
    world.wait(2)
    world.queues.leave("a", 1)
    assert world.firsts == [1, 2]


def test_a_stalled_or_disconnected_writer_loses_its_place():
    world = World()
    world.wait(1)
    world.advance(HOLD_S / 2)
    world.wait(2)
    world.wait(3)
    world.queues.forget(2)
    world.advance(HOLD_S / 2)
    assert world.firsts == [1, 3]


def test_places_are_limited():
    world = World(places_max=4)
    with pytest.raises(Busy):
        [world.wait(writer, name=f"n{writer}", owner="one") for writer in range(1, 6)]
    world.queues.close()
    assert len(world.queues) == 0
