"""A fast peer gets long runs and large batches, but only where nobody needs short ones."""

import random

import pytest

from peer.content.pieces import PieceMap
from peer.transfer.swarm.scheduler import PieceScheduler

MIB = 1024 * 1024
FAST, SLOW = 1000 * MIB, 20 * MIB


def download(bytes_s, *, peers="a", longest=16 * MIB, reader_waits=False, sequential=False):
    """Fetch 1 GiB from peer a. Return the MiB of each run, and the bytes of the largest batch."""
    swarm = PieceScheduler(random.Random(1), sequential=sequential)
    swarm.described(PieceMap([1024 * MIB], MIB))
    for peer in peers:
        swarm.connected(peer, start_at=0)
    if reader_waits:
        swarm.prefer(0, 1)
    now_s, runs, batches = 0.0, [], []
    while not swarm.done:
        run = swarm.next("a", now_s, long_bytes_max=longest).run
        runs.append(run.count)
        batches.append(swarm.batch_bytes("a", now_s))
        now_s += run.count * MIB / bytes_s
        swarm.arrived("a", run, run.first, run.count, now_s)
        swarm.ended("a", run)
    return runs, max(batches)


def test_long_runs_from_a_fast_peer():
    runs, batch = download(FAST)
    assert (sum(runs), max(runs), batch) == (1024, 16, 4 * MIB)
    assert len(runs) < 120


def test_no_run_exceeds_what_its_connection_can_request():
    assert max(download(FAST, longest=4 * MIB)[0]) == 4


def test_runs_are_short_during_the_first_burst_and_near_the_end():
    runs, _ = download(FAST)
    assert max(runs[:8] + runs[-8:]) == 2


def test_runs_are_one_block_in_a_crowd_and_short_with_an_older_peer():
    assert max(download(FAST, peers="abcd")[0]) == 4
    assert max(download(FAST, longest=0)[0]) == 2


@pytest.mark.parametrize(
    ("bytes_s", "given"), [(SLOW, {}), (FAST, {"reader_waits": True}), (FAST, {"sequential": True})]
)
def test_pieces_come_one_by_one_from_a_slow_peer_and_for_a_reader(bytes_s, given):
    runs, batch = download(bytes_s, **given)
    assert max(runs) == 2
    assert batch < MIB
