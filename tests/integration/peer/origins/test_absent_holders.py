"""A host that has waited for the holders of an origin's pieces does not wait for them again."""

from __future__ import annotations

import hashlib
import random
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from absent_peers import HOUR_S, absent, remember
from fake_tracker import dead_address
from origins.origin_world import CLAIM_S, NAME, World, quick_world
from waiting import LIMIT_S, wait_until

from peer.origins import draft, last_resort, work
from peer.origins.files import OriginFile
from peer.transfer.swarm import budget
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.config import MIB
from tracker_raft.origins.protocol.operations import ClaimPart, ReadOrigin
from tracker_raft.origins.reading_client import OriginClient
from tracker_raft.protocol.records import PeerRecord

pytestmark = pytest.mark.full

DATA = random.Random(7).randbytes(2 * MIB)
PIECE = MIB // 2


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    with quick_world(tmp_path, DATA, monkeypatch) as world:
        for limit in ("LOST_S", "LOST_ALONE_S", "DESCRIBE_S"):
            monkeypatch.setattr(work, limit, HOUR_S)
        monkeypatch.setattr(last_resort, "QUIET_S", HOUR_S)
        monkeypatch.setattr(budget, "ANSWER_S", budget.CONNECT_S)
        world.client.bind_origin(NAME, world.server.url)
        yield world


@pytest.fixture(params=["refuses", "is frozen"])
def holder(request: pytest.FixtureRequest) -> Iterator[PeerRecord]:
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        address = f"127.0.0.1:{frozen.getsockname()[1]}"
        yield PeerRecord(
            "dead", str(dead_address()) if request.param == "refuses" else address, True
        )


def read_by(world: World, holder: PeerRecord, pieces: int = 4) -> None:
    """The holder has reported these pieces of the only part, and is still listed."""
    client, server = world.client, world.server
    plan = draft.draft_of([OriginFile("", len(DATA), server.etag)])
    encoded = plan.encode()
    known = hashlib.sha256(encoded).digest()
    sizes = {"manifest_bytes": len(encoded), "size": plan.size, "pieces": plan.pieces.count}
    fence = OriginClient(client).claim_part(NAME, holder.peer).fence
    OriginClient(client).describe_origin(
        NAME, holder.peer, fence, draft=known, **sizes, part_pieces=4
    )
    claim = OriginClient(client).claim_part(NAME, holder.peer, draft=known)
    hashes = (hashlib.sha256(DATA[n * PIECE :][:PIECE]).digest() for n in range(pieces))
    OriginClient(client).report_part(NAME, holder.peer, claim, b"".join(hashes))
    listed(world, holder, known)


def listed(world: World, holder: PeerRecord, content: bytes) -> None:
    SwarmClient(world.client).join(
        holder.peer, holder.address, content, complete=True, lease_s=4 * CLAIM_S
    )


def test_a_download_that_waits_tells_its_host(
    world: World, holder: PeerRecord, monkeypatch: pytest.MonkeyPatch
) -> None:
    read_by(world, holder)
    world.end_claims()
    peer = world.peer()
    with ThreadPoolExecutor(1) as pool:
        task = pool.submit(world.fetch, peer)
        wait_until(lambda: absent(peer, holder).get("dead"), "it has waited")
        assert world.server.sent == 0
        for limit in ("LOST_S", "DESCRIBE_S"):
            monkeypatch.setattr(work, limit, 0.05)
        task.result()
    assert absent(peer, holder)["dead"] > 0


@pytest.mark.parametrize("pieces", [4, 1])
def test_the_next_download_reads_the_origin_at_once(
    world: World, holder: PeerRecord, pieces: int
) -> None:
    """Broken: each layer of an image waits for the same holders, or for the same dead reader."""
    read_by(world, holder, pieces)
    world.end_claims()
    remember(peer := world.peer(), holder)
    world.fetch(peer, deadline_s=LIMIT_S / 4)
    assert (world.directory / "copy").read_bytes() == DATA


def test_a_part_that_was_just_read_is_not_asked_for_again_and_again(
    world: World, holder: PeerRecord, monkeypatch: pytest.MonkeyPatch
) -> None:
    def asked(kind: type) -> int:
        return sum(isinstance(one, kind) for one in [*world.client.operations])

    read_by(world, holder)
    world.client.operations.clear()
    remember(peer := world.peer(), holder)
    with ThreadPoolExecutor(1) as pool:
        task = pool.submit(world.fetch, peer)
        wait_until(lambda: asked(ClaimPart), "it asks for the part")
        polls = asked(ReadOrigin)
        wait_until(lambda: asked(ReadOrigin) > polls + 10, "it goes on polling")
        lost = [one for one in [*world.client.operations] if getattr(one, "lost", 0)]
        world.end_claims()
        monkeypatch.setattr(work, "LOST_S", 0.05)
        task.result()
    assert 1 <= len(lost) <= 2


def test_a_published_version_turns_to_its_origin_at_once(world: World, holder: PeerRecord) -> None:
    with world.peer() as first:
        content = world.fetch(first, "first").content
    listed(world, holder, content)
    remember(peer := world.peer(), holder)
    world.fetch(peer, deadline_s=LIMIT_S / 4)
    assert (world.directory / "copy").read_bytes() == DATA


def test_a_holder_that_has_returned_spares_the_origin(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    for limit in ("CONNECT_S", "ANSWER_S"):
        monkeypatch.setattr(budget, limit, LIMIT_S)
    first = world.peer()
    (record,) = world.client.peers(world.fetch(first, "first").content).peers
    remember(peer := world.peer(), record)
    assert world.fetch(peer).bytes_by_peer == ((record.peer, len(DATA)),)
    assert (world.server.sent, absent(peer, record)) == (len(DATA), {})
