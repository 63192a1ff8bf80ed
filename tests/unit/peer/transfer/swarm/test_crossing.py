"""The rules of :mod:`peer.transfer.swarm.cross_zone`, by their names. Patience is one second."""

import random
from itertools import pairwise

import pytest

from peer.content.pieces import PieceMap
from peer.content.ranges import Ranges
from peer.transfer.swarm.cross_zone import FIRST_SENDERS, CrossZonePolicy, Mode, Situation
from peer.transfer.swarm.decisions import RequestRun
from peer.transfer.swarm.scheduler import PieceScheduler

MB, STEP_S = 10**6, 0.125


class Host:
    """A download of a large content, which asks far peers for as much as it may."""

    def __init__(self, rank=1, **options):
        self.crossing, self.rank = CrossZonePolicy(**options), rank
        self.now_s = self.near_bytes = self.far_bytes = 0
        self.changes = []

    def run(self, seconds, *, near=0, far=0, left=1000 * MB, offered=None, awaited=None):
        """Let the zone and far peers send at these rates. Returns the bytes that have crossed."""
        crossing, offered, before = (
            self.crossing,
            left if offered is None else offered,
            self.far_bytes,
        )
        for _ in range(round(seconds / STEP_S)):
            mode, self.near_bytes = crossing.mode, self.near_bytes + int(near * STEP_S)
            crossing.delivered(0, bool(near), self.now_s, is_far=False)
            seen = Situation(self.rank, 1.0, self.near_bytes, left, offered, awaited)
            crossing.update(seen, self.now_s)
            if crossing.mode is not mode:
                self.changes.append((self.now_s, crossing.mode))
            if size := int(far * STEP_S) * crossing.takes(offered, far_requests=0):
                crossing.asked(size, self.now_s)
                crossing.delivered(size, 1, self.now_s + STEP_S, is_far=True)
            self.now_s, self.far_bytes = self.now_s + STEP_S, self.far_bytes + size
        return self.far_bytes - before

    def times(self, mode):
        return [at_s for at_s, one in self.changes if one is mode]


def swarm_of(rank):
    swarm = PieceScheduler(random.Random(1))
    swarm.described(PieceMap([8 * 2**19], 2**19))
    swarm.connected("near", Ranges((0, 3)))
    swarm.connected("far", is_far=True)
    swarm.watch_zone(rank, 0, 1.0, 0.0)
    return swarm


def taken_from_far(swarm):
    taken = []
    while isinstance(decision := swarm.next("far", 0.0), RequestRun):
        run = decision.run
        swarm.arrived("far", run, run.first, run.count, 0.0)
        swarm.ended("far", run)
        taken += range(run.first, run.end)
    return sorted(taken)


def test_the_importer_brings_what_the_zone_lacks():
    swarm = swarm_of(0)
    swarm.ended("far", swarm.next("far", 0.0).run)  # it has looked at the zone before the news
    swarm.announced("near", 5, 1)
    assert taken_from_far(swarm) == [3, 4, 6, 7]
    swarm.lost("near")
    assert taken_from_far(swarm) == [0, 1, 2, 5]


def test_the_importer_begins_with_few_senders():
    swarm, peers = swarm_of(0), "abcd"
    for peer in peers:
        swarm.connected(peer, is_far=True)

    def asked(now_s):
        return sum(
            isinstance(swarm.next(peer, now_s), RequestRun) for peer in peers[swarm.asked_peers :]
        )

    assert (asked(0.0), asked(0.1), asked(1.0)) == (FIRST_SENDERS, 0, 1)


def test_the_others_stay_in_the_zone():
    swarm = swarm_of(1)
    assert taken_from_far(swarm) == [] and not swarm.crossing.wants_far


@pytest.mark.parametrize(("rank", "wait_s"), [(1, 1.0), (2, 2.0), (16, 5.0)])
def test_silence(rank, wait_s):
    host = Host(rank)
    host.run(wait_s + 3, far=MB)
    assert host.times(Mode.LOOKING)[0] == wait_s
    assert host.times(Mode.CROSSING)[0] == 1.5 * wait_s + STEP_S


def test_silence_at_the_source_is_no_reason_to_cross():
    host = Host()
    host.run(10, far=MB, offered=0)
    assert host.run(0.25, far=MB) + host.run(1, near=MB, far=MB) == 0
    assert not host.crossing.wants_far


def test_silence_ends_well_before_the_time_limit_of_the_download():
    host = Host(16, wait_max_s=0.5)
    assert host.run(1, far=MB) > 0


def test_time_without_a_need_is_no_silence():
    host = Host()
    host.run(10, left=0)
    host.run(0.75)
    assert host.changes == []


def test_pauses_are_learned():
    host = Host()
    for pause_s in 0.75, 1.25, 2.25:
        host.run(STEP_S, near=MB, left=1)
        host.run(pause_s, left=1)
    assert host.changes == []


@pytest.mark.parametrize("rank", [1, 2, 4])
def test_a_slow_zone(rank):
    host = Host(rank)
    host.run(2**rank + 2, near=MB, far=10 * MB)
    assert host.times(Mode.LOOKING) == [2**rank] and host.far_bytes > 10 * MB


def test_a_slow_zone_is_not_left_for_little():
    assert Host().run(20, near=MB, far=10 * MB, left=MB) == 0
    assert Host().run(20, near=MB, far=10 * MB, offered=MB) == 0


def test_crossing_must_pay():
    host = Host()
    assert host.run(100, near=4 * MB, far=8 * MB, left=400 * MB) <= 0.05 * 400 * MB
    tried = host.times(Mode.LOOKING)
    assert [round(b - a) for a, b in pairwise(tried[:4])] == [8, 32]


def test_trials_become_rare_unless_the_zone_becomes_much_slower():
    host = Host()
    host.run(70, near=40 * MB, far=40 * MB, left=4000 * MB)
    assert not host.crossing.imports
    host.run(5, near=MB, far=40 * MB, left=4000 * MB)
    assert host.crossing.imports


def test_a_request_that_the_far_peer_puts_off_does_not_use_up_the_trial():
    host = Host()
    host.run(2, left=MB)
    for _ in range(3):
        assert host.crossing.takes(MB, far_requests=0)
        host.crossing.asked(MB, host.now_s)


def test_a_reader_that_pauses_between_reads_leaves_a_slow_zone_too():
    host = Host()
    for _ in range(8):
        host.run(0.5, near=MB, far=10 * MB)
        host.run(0.25, left=0)
    assert host.crossing.imports


def test_crossing_ends_when_the_zone_delivers_again():
    host = Host()
    host.run(2, far=MB)
    assert host.crossing.imports
    host.run(1, near=10 * MB, far=MB)
    assert not host.crossing.wants_far


def test_crossing_has_a_term():
    host = Host()
    host.run(100, far=MB)
    terms = zip(host.times(Mode.CROSSING), host.times(Mode.HOME), strict=False)
    assert [ended_s - began_s for began_s, ended_s in terms] == [4, 16, 64]


def test_a_reader_comes_first():
    host = Host()
    for piece in range(8):
        host.run(0.5, near=MB, left=MB, awaited=piece)
    assert not host.crossing.serves_reader
    host.run(2.5, near=MB, left=MB, awaited=100)
    assert host.crossing.serves_reader and host.crossing.wants_far
    swarm = swarm_of(1)
    swarm.crossing.serves_reader = True
    swarm.prefer(2, 3)
    assert taken_from_far(swarm) == [3, 4]
