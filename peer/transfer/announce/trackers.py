"""Asks the trackers for the peers of a content, and for the right to read it."""

from __future__ import annotations

import random
from collections.abc import Iterable

from peer.trackers import Trackers
from peer.transfer.download.interfaces import SomePeers
from peer.transfer.protocol.replies import checked_peers
from tracker_raft.errors import NotFound
from tracker_raft.identity.tickets import Tickets
from tracker_raft.protocol.records import PeerRecord

MAY_READ_S = 2.0
SKIP_MAX = 2**31
"""The upper bound of the random offset into a swarm's list of peers. It exceeds any swarm, and the
trackers wrap around after the last peer."""


def may_read(trackers: Trackers, content: bytes) -> bool:
    """Return whether ``content`` has a name that this peer may read. If so, obtain a ticket for
    it."""
    try:
        trackers.lookup(content, deadline_s=MAY_READ_S)
    except NotFound:
        return False
    trackers.peers(content, limit=1, deadline_s=MAY_READ_S)
    return True


class PeerFinder:
    """Looks up peers of one content. For a large swarm each call returns other peers.

    The first call starts at a random peer, so that a crowd of newcomers spreads over the swarm.
    ``tickets`` holds this peer's tickets, and is None without an identity. Without a ticket for the
    content, only peers with this peer's own key are of use.

    If ``own`` has a zone, the fetching peers of that zone are in an order that all of them share
    (:mod:`peer.transfer.swarm.zone_order`).
    """

    PEERS_MAX = 50

    def __init__(
        self,
        trackers: Trackers,
        content: bytes,
        deadline_s: float = 5.0,
        random_source: random.Random | None = None,
        tickets: Tickets | None = None,
        own: PeerRecord | None = None,
    ) -> None:
        self._own = own
        self._trackers = trackers
        self._content = content
        self._tickets = tickets
        self._deadline_s = deadline_s
        self._skip = (random_source or random.Random()).randrange(SKIP_MAX)

    def __call__(self) -> Iterable[PeerRecord]:
        zone = self._own.zone if self._own else ""
        found = self._trackers.peers(
            self._content,
            limit=self.PEERS_MAX,
            skip=self._skip,
            zone=zone,
            deadline_s=self._deadline_s,
        )
        self._skip += self.PEERS_MAX  # also if all fit: the swarm may grow
        records = checked_peers(found.peers[: self.PEERS_MAX])
        if records and self._own and zone and found.only_peer == self._own.peer:
            records = [self._own, *records]  # the zone's only peer is its first
        if not records or self._tickets is None or self._tickets.of(self._content):
            return SomePeers(records, found.total)
        own = [
            record for record in records if record.peer.endswith(self._tickets.holder.peer_suffix)
        ]
        if all(record == self._own for record in own):
            raise NotFound("gave no ticket: no name that you may read has this content")
        return own
