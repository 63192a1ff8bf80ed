"""Gives a peer the memory of a long wait, and reads that memory."""

from __future__ import annotations

import time

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from tracker_raft.protocol.records import PeerRecord

HOUR_S = 3600


def remember(peer: Peer, *absent: PeerRecord) -> None:
    """Its downloads have waited for these peers for over an hour, until now."""
    pool, now_s = parts_of(peer).fetcher.sources.pool, time.monotonic()
    for record in absent:
        for ago_s in range(HOUR_S + 1, -1, -1):
            pool.missed(record, now_s - 2 * HOUR_S, now_s - ago_s)


def absent(peer: Peer, *records: PeerRecord) -> dict[str, float]:
    return parts_of(peer).fetcher.sources.pool.absent(records, time.monotonic())
