"""A crowd trades a large content in blocks, unless single pieces serve it better."""

import random

import pytest

from peer.content.pieces import PieceMap, Run
from peer.content.ranges import Ranges
from peer.transfer.swarm.availability import Availability
from peer.transfer.swarm.held import PASS_S, HeldPieces
from peer.transfer.swarm.picker import PickerPeer, block_pieces, pick
from peer.transfer.swarm.scheduler import LAG_S, PieceScheduler

MIB = 1024 * 1024
PIECE = MIB // 2
FAST, SLOW, CRAWLING = 100 * MIB, 2 * MIB, MIB // 10


def usual_run(bytes_s, *, mib=1024, longest=16 * MIB, lag_s=0.0, reader_waits=False, **how):
    """Fetch from one peer of four. Return the most bytes of a request, once the rate is known."""
    swarm = PieceScheduler(random.Random(1), **how)
    swarm.described(PieceMap([mib * MIB], PIECE))
    for peer in "abcd":
        swarm.connected(peer, start_at=0)
    if reader_waits:
        swarm.prefer(0, 1)
    now_s, counts = 0.0, []
    while not swarm.done and len(counts) < 60:
        swarm.lagged(lag_s)
        run = swarm.next("a", now_s, long_bytes_max=longest).run
        counts.append(run.count)
        now_s += run.count * PIECE / bytes_s
        swarm.arrived("a", run, run.first, run.count, now_s)
        swarm.ended("a", run)
    return max(counts[4:]) * PIECE


def test_blocks_in_a_crowd():
    assert usual_run(FAST) == 4 * MIB
    assert usual_run(FAST, mib=16 * 1024) == 16 * MIB


def test_slow_links_get_blocks_only_while_the_host_is_short_of_cpu_time():
    assert usual_run(SLOW) == PIECE
    assert usual_run(SLOW, lag_s=4 * LAG_S) == 4 * MIB
    assert usual_run(SLOW // 4, lag_s=4 * LAG_S) == 4 * MIB
    assert usual_run(CRAWLING, lag_s=4 * LAG_S) == PIECE


@pytest.mark.parametrize(
    "given", [{"mib": 40}, {"longest": 0}, {"reader_waits": True}, {"sequential": True}]
)
def test_small_contents_older_peers_and_readers_keep_short_runs(given):
    assert usual_run(FAST, **given) <= 2 * MIB


def test_no_block_exceeds_what_its_connection_can_request():
    assert usual_run(FAST, mib=16 * 1024, longest=4 * MIB) == 4 * MIB


def crowd(sizes):
    swarm = PieceScheduler(random.Random(1))
    swarm.described(PieceMap(sizes, PIECE))
    for peer in "abcd":
        swarm.connected(peer, start_at=0)
    return swarm


def test_one_late_timer_is_no_shortage_of_cpu_time():
    swarm = crowd([1024 * MIB])
    swarm.lagged(5.0)
    assert not swarm.trades_blocks


def test_a_peer_of_unknown_rate_gets_no_huge_block():
    swarm = crowd([16 * 1024 * MIB])
    for _ in range(9):
        swarm.lagged(1.0)
    assert swarm.next("a", 0.0, long_bytes_max=16 * MIB).run.count * PIECE == 4 * MIB


def test_small_files_travel_many_at_a_time():
    swarm, requests = crowd([4096] * 2000), 0
    while not swarm.done:
        swarm.lagged(1.0)
        run = swarm.next("a", requests / 1000, long_bytes_max=16 * MIB).run
        requests += 1
        swarm.arrived("a", run, run.first, run.count, requests / 1000)
        swarm.ended("a", run)
    assert requests <= 2000 // 64 + 3


def test_held_pieces_are_passed_on_once_although_their_sender_freezes():
    held = HeldPieces()
    held.hold(Run(0, 3), 10.0)
    held.hold(Run(8, 2), 11.0)
    assert held.take(11.0) == []
    assert held.take(11.0, ended=Run(8, 8)) == [Run(8, 2)]
    assert held.take(10.0 + PASS_S) == [Run(0, 3)]
    assert held.take(99.0, ended=Run(0, 8)) == []


def test_a_block_at_once():
    pieces = PieceMap([1024 * MIB], PIECE)
    counts = Availability(pieces.count)
    counts.gained(Ranges((0, 20), (21, pieces.count)))
    peer = PickerPeer(bytes_max=4 * MIB, in_crowd=True, takes_block=True)
    for free, run in (
        (Ranges((0, pieces.count)), Run(16, 8)),
        (Ranges((18, 22), (23, 99)), Run(18, 4)),
    ):
        assert pick(free, peer, counts, pieces, random.Random(1)) == run


@pytest.mark.parametrize("seed", range(20))
def test_blocks_cover_exactly_the_free_pieces_that_the_peer_has(seed):
    dice = random.Random(seed)
    pieces = PieceMap([dice.randrange(200 * MIB, 600 * MIB) for _ in range(3)], PIECE)

    def some():
        edges = sorted(dice.sample(range(pieces.count + 1), 80))
        return Ranges(*zip(edges[::2], edges[1::2], strict=True))

    free, has, counts, block = some(), some(), Availability(pieces.count), block_pieces(pieces)
    counts.gained(some())
    expected, asked = [n for n in range(pieces.count) if n in free and n in has], []
    peer = PickerPeer(has, bytes_max=4 * MIB, in_crowd=True, takes_block=True)
    while run := pick(free, peer, counts, pieces, dice):
        assert run.first // block == (run.end - 1) // block
        free.remove(run.first, run.end)
        asked += range(run.first, run.end)
    assert sorted(asked) == expected
