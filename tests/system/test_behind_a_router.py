"""A seeder that nobody can connect to, with real trackers between it and those who need it."""

from __future__ import annotations

import random
from pathlib import Path

import pytest
from fake_tracker import dead_address
from waiting import LIMIT_S

from peer import Peer
from tracker_raft import Cluster, TrackerClient


@pytest.mark.full
def test_it_comes_whichever_trackers_the_two_sides_talk_to(tmp_path: Path) -> None:
    """Broken if an invitation reaches only who waits at the very tracker that it was sent to."""
    (tmp_path / "f").write_bytes(random.Random(1).randbytes(3_000_000))
    with Cluster.up(3) as cluster:
        told = str(dead_address())
        with Peer(cluster.endpoints, peer_id="hidden", advertise=told) as hidden:
            hidden.share(tmp_path / "f", "n")
            for number, endpoint in enumerate(cluster.endpoints):
                with TrackerClient([endpoint]) as client, Peer(client=client) as other:
                    fetched = other.fetch("n", tmp_path / f"copy{number}", stall_timeout_s=LIMIT_S)
                assert fetched.bytes_by_peer == ((hidden.id, 3_000_000),)
