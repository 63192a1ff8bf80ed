"""The rules for the number of connections to one peer, by their names, on a virtual clock."""

from collections.abc import Callable
from itertools import groupby

import pytest

from peer.limits import ManifestLimits, PeerLimits
from peer.transfer.swarm.parallel_connections import (
    RETRY_S,
    SETTLE_S,
    ParallelConnections,
    connections_max,
)

MB, PIECE, TICK_S = 1_000_000, 512 * 1024, 0.1


class Link:
    """``rate``: bytes per second by the number of connections."""

    def __init__(self, rate: Callable[[int], float]) -> None:
        self.rate, self.widening = rate, ParallelConnections(2, PIECE)
        self.now_s = self.received = 0.0

    def run(self, seconds: float, most: int = 16, left: int = 10**12, accepted: int = 99) -> list:
        """The numbers of connections, without repeats."""
        seen = [self.widening.wanted]
        for _ in range(round(seconds / TICK_S)):
            count = min(seen[-1], accepted)
            self.now_s += TICK_S
            self.received += self.rate(count) * TICK_S
            received = int(self.received) // PIECE * PIECE
            seen.append(
                self.widening.update(
                    self.now_s, received=received, delivering=count, left=left, most=most
                )
            )
        return [count for count, _ in groupby(seen)]


def test_grow_while_the_rate_grows() -> None:
    assert Link(lambda count: count * 6 * MB).run(2, most=12) == [2, 4, 8, 12]
    assert Link(lambda count: min(count, 8) * 6 * MB).run(4) == [2, 4, 8, 16, 8]


def test_a_step_must_pay() -> None:
    link = Link(lambda count: (100 + count) * MB)
    assert link.run(RETRY_S) == [2, 4, 2]
    assert link.run(2 * RETRY_S) == [2, 4, 2]
    link.rate = lambda count: count * 50 * MB
    assert link.run(RETRY_S) == [2, 4, 8, 16]


def test_new_connections_settle_first() -> None:
    link = Link(lambda count: count * 6 * MB)
    assert link.run(SETTLE_S, accepted=2) == [2, 4]
    assert link.run(1, accepted=2) == [4, 2]


def test_not_for_little() -> None:
    assert Link(lambda count: count * 50 * MB).run(10, left=100 * MB) == [2]
    assert Link(lambda count: count * 100_000).run(300) == [2]


def test_a_refusal_takes_a_step_back() -> None:
    link = Link(lambda count: count * 6 * MB)
    assert link.run(2, accepted=4) == [2, 4, 8]
    for _ in range(4):
        link.widening.step_back(link.now_s)
    assert link.run(RETRY_S - 1) == [4]


def test_the_limit_holds_at_once() -> None:
    link = Link(lambda count: count * 6 * MB)
    assert link.run(5)[-1] == 16
    assert link.run(TICK_S, most=5) == [16, 5]
    assert link.run(5, most=0) == [5, 2]


@pytest.mark.parametrize(
    ("cores", "peers", "most"), [(1, 1, 6), (2, 1, 12), (2, 3, 4), (96, 1, 16), (96, 3, 10)]
)
def test_the_limit_follows_the_cores(cores: int, peers: int, most: int) -> None:
    assert connections_max(cores, peers) == most < PeerLimits().upload_slots_max
    assert most * peers * ManifestLimits().piece_bytes_max <= 128 * 1024 * 1024
