"""The peers that one download knows, and which of them to dial next.

The table decides and :mod:`peer.transfer.download.connections` acts. Call every method under the
lock of the download.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Iterator
from typing import Any

from peer.transfer.download.connection import DownloadConnection
from peer.transfer.download.neighbours import Neighbours
from peer.transfer.swarm.brain import Swarm
from peer.transfer.swarm.known_peers import KnownPeer, KnownPeers
from peer.transfer.swarm.peer_selection import Candidate, PeerSelection
from peer.transfer.swarm.reach import Dials
from tracker_raft.protocol.commands import INVITED_MAX, PeerRecord

UNANSWERED_S = 0.25
"""The time after which a dialled peer that has sent no hello stops counting against the peer
limit."""
ANSWERING_S = 5.0
"""The time allowed for a hello if the peer has accepted the connection and another peer is
connected. The peer is probably busy, and more dials and invitations would only add to the swarm's
load."""
DIALLED_MAX = 64
"""The most peers that are dialled at a time, in a swarm where many do not answer."""

Entry = KnownPeer[DownloadConnection]


def _is_overdue(entry: Entry, now_s: float, *, has_company: bool) -> bool:
    """Return whether a dialled peer should have sent its hello by now."""
    for connection in entry.connections:
        patience_s = ANSWERING_S if has_company and connection.is_open else UNANSWERED_S
        if now_s - connection.dialled_at_s >= patience_s:
            return True
    return False


class PeerTable(KnownPeers[DownloadConnection]):
    """The table of the peers that one download knows, which chooses those to dial."""

    def __init__(
        self,
        own: PeerRecord,
        swarm: Swarm,
        selection: PeerSelection,
        places_max: int,
        random_source: random.Random,
        neighbours: Neighbours | None = None,
    ) -> None:
        """Create an empty table. ``places_max`` is the most peers to be connected to at a time.
        ``neighbours`` are the other fetches of the content on this machine, and None means that the
        network is used at once."""
        super().__init__(own.peer, own.zone, random_source, swarm.tuning)
        self._swarm = swarm
        self._selection = selection
        self._places_max = places_max
        self._neighbours = neighbours
        self.uses_network = neighbours is None
        """Whether peers on other machines may be dialled yet."""
        self.dials = Dials(swarm.tuning)

    # -- learning ---------------------------------------------------------------------------------

    def add(self, records: Iterable[PeerRecord]) -> bool:
        """Add peers that the trackers named, and return whether any of them is new."""
        before = len(self)
        for record in records:
            if self.learn(record):
                self._swarm.forgive(record.peer)
        return len(self) > before

    def measure(self, entry: Entry, now_s: float) -> None:
        """Note the rate of a peer; one without a measurement keeps its last rate."""
        rate = self._swarm.rate_of(entry.peer, now_s)
        entry.rate_bytes_s = entry.rate_bytes_s if rate is None else rate

    # -- deciding ---------------------------------------------------------------------------------

    def usable(self, now_s: float) -> tuple[list[Candidate], int]:
        """Return the candidate peers, and the number of peers that were not given up. The
        candidates are the connected peers, and one peer for each address that may be dialled
        now."""
        useless = {entry.peer for entry in self if self.useless(entry)}
        found, addresses = [], set[str]()
        for one in self.candidates(useless, now_s):
            address = self[one.peer].record.address
            if not one.connected:
                if address in addresses or not self.dials.may(address, one.peer, now_s):
                    continue
                if not self._may_reach(address):
                    continue
                addresses.add(address)
            found.append(one)
        return found, len(self) - len(useless)

    def choose(self, candidates: list[Candidate], places: int, now_s: float) -> Iterator[Entry]:
        """Yield the peers to dial now, up to ``places``, as often as :class:`Dials` allows."""
        for peer in self._selection.choose(candidates, places) if places > 0 else ():
            if not self.dials.take(now_s):
                return
            yield self[peer]

    def free_places(self, now_s: float, *, any_payload: bool) -> int:
        """Return how many peers may be dialled now.

        A peer that does not answer at once holds no place. Until content arrives, each silent peer
        allows one more dial, so hundreds of dead peers hide a live one for a second or two.
        """
        held = dialled = silent = 0
        has_company = self._has_company()
        for entry in self:
            if any(connection.greeted for connection in entry.connections):
                held += 1
            elif entry.connections:
                if _is_overdue(entry, now_s, has_company=has_company):
                    silent += 1
                else:
                    dialled += 1
            elif entry.silent:
                silent += 1
        free = self._places_max - held
        if free <= 0:
            return 0
        return (free if any_payload else min(free + silent, DIALLED_MAX)) - dialled

    def release(self, waiting: list[Candidate], now_s: float) -> Entry | None:
        """Choose a connected peer to drop in favour of a ``waiting`` one, or return None to keep
        all."""
        connected = [entry for entry in self if entry.connections]
        for entry in connected:
            self.measure(entry, now_s)
        held = [self.candidate(entry) for entry in connected]
        released = self._selection.release(held, waiting)
        if released is None:
            return None
        self.rest(self[released], now_s)
        return self[released]

    def busy(self, waiting: int, now_s: float) -> list[Entry]:
        """Choose up to ``waiting`` connected peers that accept no requests now, to drop in favour
        of others."""
        busy = [self[peer] for peer in self._swarm.busy_peers(now_s)[:waiting]]
        for entry in busy:
            self.leave_busy(entry, now_s)
        return busy

    def end_rests(self) -> None:
        """Record that pieces are wanted again. If all peers were disconnected for lack of work,
        allow dialling them at once."""
        for entry in self:
            for connection in entry.connections:  # it may be ending for lack of work right now
                connection.missed_work = True
        if not self.connected:
            for entry in self:
                if not entry.trouble:
                    entry.retry_at_s = 0.0

    def is_full(self, newcomer: Entry) -> bool:
        """Return whether the limit of connected peers was reached before ``newcomer`` answered."""
        held = sum(
            any(connection.greeted for connection in entry.connections)
            for entry in self
            if entry is not newcomer
        )
        return held >= self._places_max

    def unreached(self, now_s: float) -> list[str]:
        """Return peers that do not answer and are to be invited now
        (:mod:`peer.transfer.download.inviting`)."""
        found: list[str] = []
        has_company = self._has_company()
        for entry in self:
            if len(found) == INVITED_MAX:
                break
            if any(
                connection.greeted or connection.was_invited for connection in entry.connections
            ):
                continue
            waited = _is_overdue(entry, now_s, has_company=has_company)
            if not (waited or entry.silent) or self.useless(entry) is not None:
                continue
            if self.invite(entry, now_s):
                found.append(entry.peer)
        return found

    def _has_company(self) -> bool:
        """Return whether some peer has sent its hello and is still connected."""
        return any(connection.greeted for entry in self for connection in entry.connections)

    @property
    def wants_network(self) -> bool:
        """Whether peers on other machines are known, but this download may not use the network
        yet."""
        return not self.uses_network and any(
            not self._may_reach(entry.record.address) for entry in self
        )

    def _may_reach(self, address: str) -> bool:
        neighbours = self._neighbours
        return self.uses_network or neighbours is None or neighbours.is_here(address)

    # -- what became of them ----------------------------------------------------------------------

    def useless(self, entry: Entry) -> str | None:
        """Return why a peer is not to be asked again, or None."""
        useless = self._swarm.useless(entry.peer)
        if useless is None and not entry.connections:
            useless = self.dials.useless(entry.record.address)
        return useless

    @property
    def hopeless(self) -> bool:
        """Whether there were peers, and all of them were given up."""
        return len(self) > 0 and all(map(self.useless, self))

    @property
    def connected(self) -> int:
        return sum(1 for entry in self if entry.connections)

    @property
    def unanswered(self) -> bool:
        """Whether some peer never answered."""
        return any(entry.silent for entry in self)

    @property
    def bytes_by_peer(self) -> tuple[tuple[str, int], ...]:
        """Peers that sent at least one piece, with the bytes of each."""
        return tuple((entry.peer, entry.bytes_received) for entry in self if entry.bytes_received)

    def troubles(self) -> list[str]:
        """Describe what went wrong with each peer, for an error message."""
        return [
            f"{entry.peer} at {entry.record.address} "
            f"{self.useless(entry) or entry.trouble or 'sent nothing'}"
            for entry in self
        ]

    def snapshot(self, now_s: float) -> list[dict[str, Any]]:
        """Return a dictionary for each peer, with its address, state, bytes and rate."""
        return [self._row(entry, now_s) for entry in self]

    def _row(self, entry: Entry, now_s: float) -> dict[str, Any]:
        self.measure(entry, now_s)
        useless = self.useless(entry)
        received = sum(connection.bytes_verified for connection in entry.connections)
        return {
            "peer": entry.peer,
            "address": entry.record.address,
            "zone": entry.record.zone,
            "complete": entry.record.complete,
            "state": "given up" if useless else "connected" if entry.connections else "waiting",
            "bytes": entry.bytes_received + received,
            "rate_bytes_s": entry.rate_bytes_s,
            "trouble": useless or entry.trouble,
        }

    def __repr__(self) -> str:
        return f"<PeerTable {self.connected} of {len(self)} peers connected>"
