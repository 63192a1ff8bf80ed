"""The rules of known peers, of peer selection, slots and rate limits, by their names.

If a test here fails, a dead peer is hammered, a slow one keeps its place, or a limit is none.
"""

from __future__ import annotations

import random
from collections import Counter
from types import SimpleNamespace

import pytest
from fake_client import FakeClient
from tuning import tune

from peer.limits import DEFAULT_TUNING
from peer.support import throttle
from peer.support.throttle import Throttle, TokenBucket
from peer.transfer.announce.trackers import PeerFinder
from peer.transfer.swarm.known_peers import KNOWN_PEERS_MAX, KnownPeers
from peer.transfer.swarm.peer_selection import Candidate
from peer.transfer.swarm.rates import Rate, run_bytes
from peer.transfer.upload.slots import Slots
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.protocol.records import PeerRecord

NOW_S = 1000.0


def known_peers_of(*peers: str, zone: str = "") -> KnownPeers[str]:
    known_peers: KnownPeers[str] = KnownPeers("me", zone, random.Random(1))
    for number, peer in enumerate(peers):
        known_peers.learn(PeerRecord(peer, f"127.0.0.1:{1000 + number}", True))
    return known_peers


# -- known peers ----------------------------------------------------------------------------------


def test_back_off() -> None:
    """Broken if a dead peer is tried ten times a second for the whole download."""
    known_peers = known_peers_of("a")
    known_peers["a"].answered = True  # once
    waits = []
    for _ in range(12):
        known_peers.broke(known_peers["a"], "gone", NOW_S, fruitless=False)
        waits.append(known_peers["a"].retry_at_s - NOW_S)
    assert DEFAULT_TUNING.retry_min_s / 2 <= waits[0] <= DEFAULT_TUNING.retry_min_s
    assert DEFAULT_TUNING.retry_max_s / 2 <= waits[-1] <= DEFAULT_TUNING.retry_max_s
    assert known_peers.candidates((), NOW_S) == []
    assert [one.peer for one in known_peers.candidates((), known_peers["a"].retry_at_s)] == ["a"]


def test_fruitless_connections_are_counted_until_one_delivers() -> None:
    """Broken if a peer that works is given up for troubles of an hour ago."""
    known_peers = known_peers_of("a")
    known_peers.broke(known_peers["a"], "silent", NOW_S, fruitless=True)
    known_peers.broke(known_peers["a"], "gone", NOW_S, fruitless=False)
    assert known_peers["a"].fruitless == 1
    known_peers.delivered(known_peers["a"])
    assert (known_peers["a"].fruitless, known_peers["a"].failures) == (0, 0)


def test_busy() -> None:
    """Broken if a peer that had no time is tried again at once, or not before the end."""
    known_peers = known_peers_of("a")
    known_peers.leave_busy(known_peers["a"], NOW_S)
    assert not known_peers.candidates((), NOW_S + 0.9)
    assert known_peers.candidates((), NOW_S + 2.0)


def test_moved() -> None:
    """Broken if a peer that was started again elsewhere waits for its old back-off."""
    known_peers = known_peers_of("a")
    known_peers.broke(known_peers["a"], "gone", NOW_S, fruitless=False)
    known_peers.learn(PeerRecord("a", "127.0.0.1:9", True))
    assert len(known_peers.candidates((), NOW_S)) == 1
    known_peers.learn(PeerRecord("me", "127.0.0.1:10", True))
    assert len(known_peers) == 1


def test_bounded() -> None:
    """Broken if a tracker can fill this machine with peers."""
    known_peers = known_peers_of(*(str(number) for number in range(KNOWN_PEERS_MAX + 5)))
    assert len(known_peers) == KNOWN_PEERS_MAX


# -- peer selection -------------------------------------------------------------------------------


def some(count: int, **what: object) -> list[Candidate]:
    return [Candidate(f"p{number:02}", **what) for number in range(count)]  # type: ignore[arg-type]


def test_zones_make_peers_near() -> None:
    """Broken if the zone that a peer was given means nothing."""
    known_peers = known_peers_of("x", zone="r1")
    known_peers.learn(PeerRecord("y", "127.0.0.1:5", True, "r1"))
    assert [one.near for one in known_peers.candidates((), NOW_S)] == [False, True]
    assert all(one.near for one in known_peers_of("x").candidates((), NOW_S))


# -- slots ----------------------------------------------------------------------------------------


def test_slots_are_bounded_and_change_hands() -> None:
    """Broken if a peer serves more than it may, or the first comers for ever."""
    slots = Slots(2)
    assert slots.take("a", 0.0) == slots.take("b", 0.0) == 0.0
    assert 0 < slots.take("c", 0.5) <= 1.0
    assert slots.take("a", 0.9) == slots.take("b", 0.9) == 0.0, "they go on"
    now_s = 0.9
    while now_s < 9.9:
        now_s += 0.5
        assert slots.take("a", now_s) == slots.take("b", now_s) == 0.0
        assert slots.take("c", now_s) > 0
    assert slots.take("a", 10.6) > 0, "its turn is over"
    assert slots.take("c", 10.6) == 0.0, "who waited longest is next"
    assert slots.take("a", 10.7) > 0
    slots.leave("c")
    assert slots.take("a", 10.8) == 0.0
    assert slots.take("d", 13.0) == 0.0, "who does not ask has left his slot"
    assert repr(slots) == "<Slots 1 held, 0 waiting>"


def test_without_others_a_slot_is_held_for_good(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken if a lone peer is refused for no reason."""
    tune(monkeypatch, slot_turn_s=1.0)
    slots = Slots(1)
    assert [slots.take("a", now / 2) for now in range(100)] == [0.0] * 100


def test_many_connections_get_no_more_slots_than_a_few() -> None:
    """Broken if one user with many connections leaves others a slot every ten seconds."""
    slots = Slots(4)
    assert [slots.take(f"a{number}", 0.0, "ann") for number in range(4)] == [0.0] * 4
    assert [slots.take(f"b{number}", 0.1, "bob") for number in range(2)] == [0.0] * 2
    assert slots.take("b2", 0.1, "bob") > 0, "both have two"
    assert slots.take("a0", 0.1, "ann") > 0, "its slot went to the other one"
    assert slots.take("a3", 0.1, "ann") == slots.take("b0", 0.1, "bob") == 0.0
    assert slots.take("c0", 0.2, "zoe") == 0.0, "the others had two more"
    assert slots.take("c1", 0.2, "zoe") > 0


def test_many_connections_that_wait_keep_nobody_from_a_free_slot() -> None:
    """Broken if others wait a second although most slots are free, because somebody's connections
    were refused before them."""
    slots = Slots(4)
    for number in range(10):
        assert (slots.take(f"a{number}", 0.0, "ann") > 0) == (number >= 4)
    now_s = DEFAULT_TUNING.slot_idle_s + 0.1
    assert slots.take("b0", now_s, "bob") == 0.0
    assert slots.take("b1", now_s, "bob") == 0.0
    assert [slots.take(f"a{number}", now_s, "ann") for number in (4, 5)] == [0.0] * 2
    assert slots.take("b2", now_s, "bob") > 0


# -- asking the trackers --------------------------------------------------------------------------


def test_a_crowd_meets_different_peers_and_each_of_it_all() -> None:
    """Broken if everybody in a large swarm asks the same fifty peers, or never hears of some."""
    trackers, content = FakeClient(), b"c" * 32
    for number in range(200):
        SwarmClient(trackers).join(f"p{number}", "127.0.0.1:5", content)
    crowd = [PeerFinder(trackers, content, random_source=random.Random(seed)) for seed in range(40)]
    met = Counter(record.peer for finder in crowd for record in finder())
    assert len(met) > 190
    assert max(met.values()) < 25, "of forty"
    alone = PeerFinder(trackers, content)
    assert len({record.peer for _ in range(4) for record in alone()}) == 200


# -- rates and limits -----------------------------------------------------------------------------


def test_a_rate_is_of_the_time_that_was_asked() -> None:
    """Broken if a peer that nobody asked is taken for a slow one, or a paused one for fast."""
    rate = Rate()
    assert rate.bytes_s(NOW_S) is None
    rate.asked(NOW_S)
    rate.delivered(1000, NOW_S + 1)
    assert rate.bytes_s(NOW_S + 1) == pytest.approx(1000)
    rate.rested()
    assert rate.bytes_s(NOW_S + 100) == pytest.approx(1000)
    rate.asked(NOW_S + 100)
    assert rate.silent_s(NOW_S + 109) == 9
    assert rate.bytes_s(NOW_S + 109) == pytest.approx(100)
    for second in range(110, 120):
        rate.delivered(5000, NOW_S + second)
    assert rate.bytes_s(NOW_S + 119) == pytest.approx(5000, rel=0.05)


def test_runs_take_a_time_and_not_a_count(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken if a run takes a slow peer minutes."""
    tune(monkeypatch, run_s=0.1, run_bytes_first=500, run_bytes_target=1000)
    assert [run_bytes(rate) for rate in (None, 1000.0, 1e9)] == [500, 101, 1000]


def test_a_token_bucket_keeps_its_average() -> None:
    """Broken if a rate limit is passed, or what is allowed is not used."""
    bucket, now_s, moved = TokenBucket(1000, 0.0), 0.0, 0
    sizes = random.Random(1)
    while now_s < 100:
        size = sizes.randrange(1, 400)
        now_s += bucket.take(size, now_s)
        moved += size
    assert 99_000 <= moved <= 101_000
    assert bucket.take(10**6, now_s + 1000) == 0.0, "what was not used is lent out"
    assert bucket.take(1, now_s + 1000) == pytest.approx(1000 - 0.1, rel=0.01)


def test_no_limit_costs_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken if an unlimited peer waits."""
    monkeypatch.setattr(throttle, "time", SimpleNamespace(monotonic=lambda: 0.0))
    waits: list[float] = []
    Throttle(None).wait(10**12, waits.append)
    limited = Throttle(1000)
    limited.wait(5000, waits.append)
    assert waits == []
    limited.wait(1, waits.append)
    assert waits[0] > 4
