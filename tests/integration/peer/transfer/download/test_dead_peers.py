"""A swarm full of peers that have gone without a word, and one that lives."""

from __future__ import annotations

import random
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from copy import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from peer_world import PIECE, QUICK, World, no_source, world_in
from waiting import LIMIT_S

from peer.limits import DEFAULT_TUNING, PeerLimits
from peer.tasks import Cancel
from peer.transfer.download import pool as pooling
from peer.transfer.download.pool import PeerPool
from peer.transfer.protocol.connection import PeerConnection, allow_all
from peer.transfer.swarm import budget
from peer.transfer.swarm.known_peers import SILENT_TIMES, KnownPeers
from peer.transfer.swarm.lending import Loan
from peer.transfer.swarm.peer_selection import AnsweringFirst, Candidate, UcbSelection
from peer.transfer.upload.seeder import Seeder
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import Busy
from tracker_raft.protocol.records import PeerRecord

LIMITS = PeerLimits()


def test_who_was_not_tried_comes_before_who_never_answered() -> None:
    """Broken if the dead of a swarm are tried again before the living are tried once."""
    selection = AnsweringFirst(UcbSelection(random.Random(1)))
    dead = [Candidate(f"dead-{n}", silent=True) for n in range(200)]
    fresh = [Candidate(f"fresh-{n}") for n in range(3)]
    assert set(selection.choose([*dead, *fresh], 3)) == {"fresh-0", "fresh-1", "fresh-2"}
    assert len(selection.choose([*dead, *fresh], 10)) == 10
    assert selection.release([Candidate("held", connected=True, rate_bytes_s=1.0)], dead) is None


def test_silent_ones_wait_longer() -> None:
    """Broken if a dead peer is tried as often as one that has a bad moment."""
    known_peers: KnownPeers[str] = KnownPeers("me", "", random.Random(1))
    for peer in ("dead", "alive"):
        known_peers.learn(PeerRecord(peer, f"10.0.0.{len(peer)}:7", True))
    known_peers["alive"].answered = True
    for peer in ("dead", "alive"):
        known_peers.broke(known_peers[peer], "gone", 0.0, fruitless=False)
    assert known_peers["alive"].retry_at_s <= DEFAULT_TUNING.retry_min_s
    assert known_peers["dead"].retry_at_s >= DEFAULT_TUNING.retry_min_s * SILENT_TIMES / 2
    known_peers.learn(PeerRecord("dead", "10.0.0.9:7", True))  # it has moved
    assert not known_peers["dead"].silent


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    with world_in(tmp_path) as world:
        yield world


@pytest.mark.full
def test_two_hundred_silent_peers_hide_no_living_one(world: World) -> None:
    """Broken if those that never answer hold the places until their time is over: each of them
    takes the connection and is silent for longer than the whole download is given."""
    content = world.seed(world.random_file(20), "alive")
    with ExitStack() as ends:
        for number in range(200):
            dead = ends.enter_context(socket.create_server(("127.0.0.1", 0)))
            SwarmClient(world.trackers).join(
                f"dead-{number}", f"127.0.0.1:{dead.getsockname()[1]}", content, complete=True
            )
        limits = replace(QUICK, progress_timeout_s=3600.0)
        fetched = world.fetch(content, limits=limits)
    assert fetched.bytes == 20 * PIECE


@pytest.fixture
def pool() -> Iterator[PeerPool]:
    with closing(PeerPool(QUICK)) as pool:
        yield pool


@pytest.mark.full
def test_a_peer_that_was_found_dead_delivers_after_its_restart(
    world: World, pool: PeerPool
) -> None:
    """Broken if the memory keeps a download from its only source."""
    served = {}
    content = world.seed(world.random_file(2), wrap=lambda one: served.setdefault(one.id, one))
    first, (record,) = world.seeders["seeder"], world.trackers.peers(content).peers
    first.close()
    with no_source("cannot be reached"):
        world.fetch(content, pool=pool, limits=replace(QUICK, stall_timeout_s=0.2))
    assert "seeder" in pool.absent([record], time.monotonic())
    with closing(Seeder("seeder", served, first.address, limits=QUICK)):
        assert world.fetch(content, pool=pool).bytes == 2 * PIECE
    assert pool.absent([record], time.monotonic()) == {}


@pytest.mark.full
def test_a_busy_peer_is_not_absent(
    world: World, pool: PeerPool, monkeypatch: pytest.MonkeyPatch
) -> None:
    for limit in ("CONNECT_S", "ANSWER_S"):
        monkeypatch.setattr(budget, limit, LIMIT_S)
    content = world.seed(world.random_file(2))
    seeder, records = world.seeders["seeder"], world.trackers.peers(content).peers
    admit, seen = seeder.greeted, list[dict[str, float]]()

    def refuse_at_first(upload):
        seen.append(pool.absent(records, time.monotonic()))
        if len(seen) < 4:
            raise Busy("no room")
        admit(upload)

    monkeypatch.setattr(seeder, "greeted", refuse_at_first)
    pool.missed(records[0], time.monotonic(), time.monotonic())
    world.fetch(content, pool=pool)
    assert seen[0] and not any(seen[1:])


@pytest.mark.parametrize(
    ("slow_step", "has_ended", "delay_s"),
    [("connect", False, 0.0), ("greet", False, 1.0), ("greet", True, 0.0)],
)
def test_only_a_handshake_that_a_download_waits_for_is_a_delay(
    world: World,
    pool: PeerPool,
    monkeypatch: pytest.MonkeyPatch,
    slow_step: str,
    has_ended: bool,
    delay_s: float,
) -> None:
    """Broken if the late answer of a returning host lengthens the wait for the next dead one."""
    clock, step, delays = [0.0], getattr(PeerConnection, slow_step), list[float]()

    def slowly(*arguments, **options):
        clock[0] += 1.0
        if has_ended:
            pool.abandon(loan)
        return step(*arguments, **options)

    world.seed(world.random_file(1))
    target = pooling.Target("me", "seeder", str(world.seeders["seeder"].address))
    loan = Loan("download", target)
    monkeypatch.setattr(PeerConnection, slow_step, slowly)
    monkeypatch.setattr(pooling, "time", SimpleNamespace(monotonic=lambda: clock[0]))
    monkeypatch.setattr(pool.budget, "delayed", lambda seconds, _: delays.append(seconds))
    pool.borrow(loan, allow_all, Cancel(), lambda: None)
    pool.give_back(loan, is_clean=False)
    assert sum(delays) == delay_s
