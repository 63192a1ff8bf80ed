"""The peers that a download may connect to: addresses, errors, and when to try again.

Pure: the clock and the random source are passed in. ``Connection`` is any type that stands for one
connection; here they are only counted.

Rules, each tested under its name (``tests/unit/peer/transfer/swarm/test_known_peers.py``):

* **back-off**: after a broken connection a peer is retried with exponential back-off and jitter; a
  peer that never answered waits longer.
* **fruitless**: after :data:`FRUITLESS_MAX` connections in a row without a piece the peer is given
  up.
* **ticket**: a peer that may refuse the ticket gets some time to learn of a new tracker. Its
  connections do not count as fruitless meanwhile.
* **busy**: a peer that had no time is tried again soon.
* **moved**: a peer with a new address starts anew.
* **peer exchange**: records from other peers never replace those of the trackers, and are accepted
  up to :data:`EXCHANGED_PEERS_MAX` known peers.
* **invited**: a peer that does not answer is asked to connect itself, again after :data:`INVITE_S`,
  then after twice as long each time.
* **bounded**: at most :data:`KNOWN_PEERS_MAX` peers are stored.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Iterator

from msgspec import Struct, field

from peer.limits import DEFAULT_TUNING, Tuning
from peer.transfer.swarm import reach
from peer.transfer.swarm.peer_selection import Candidate
from peer.transfer.swarm.reach import FRUITLESS_MAX
from tracker_raft.protocol.records import PeerRecord
from tracker_raft.support.backoff import backoff_s

__all__ = ("EXCHANGED_PEERS_MAX", "FRUITLESS_MAX", "KNOWN_PEERS_MAX", "KnownPeer", "KnownPeers")

KNOWN_PEERS_MAX = 2048
SILENT_TIMES = 4
"""The factor by which the back-off is longer for a peer that never answered, up to the usual
maximum."""
BUSY_REST_S = 1.0
"""A busy peer that made room for another one is tried again after this time or twice as long."""
INVITE_S, INVITE_MAX_S = 3.0, 48.0
EXCHANGED_PEERS_MAX = 256
"""The number of known peers from which on only the trackers can add more, and other peers
cannot."""


class KnownPeer[Connection](Struct):
    """A peer that a download knows of, with its connections and its history of failures."""

    record: PeerRecord
    connections: set[Connection] = field(default_factory=set)
    failures: int = 0
    """The number of connections to this peer in a row that broke."""
    fruitless: int = 0
    """The number of established connections to this peer in a row that delivered nothing."""
    refuses_since_s: float | None = None
    """The time at which the peer first seemed to reject the ticket, since it last delivered."""
    retry_at_s: float = 0.0
    trouble: str = ""
    bytes_received: int = 0
    rate_bytes_s: float | None = None
    """The peer's delivery rate when it last had requests."""
    answered: bool = False
    """Whether the peer has sent a valid hello from its present address."""
    dialled_s: float | None = None
    """The time of the last attempt to reach the peer, unless it has answered since."""
    is_busy: bool = False
    """Whether the peer had no room for this download when it last answered."""
    lacks: bool = False
    """Whether the last connection ended because the peer does not have what is wanted."""
    named_locally: bool | None = None
    """Whether the peer that reported this one is on this machine. None means that the trackers
    reported it."""
    invitations: int = 0
    """The number of times that the peer was invited to connect to this one."""
    invite_at_s: float = 0.0
    """The earliest time at which to invite the peer again."""

    @property
    def peer(self) -> str:
        return self.record.peer

    @property
    def silent(self) -> bool:
        """Whether the peer was dialled and has never answered."""
        return self.failures > 0 and not self.answered


class KnownPeers[Connection]:
    """All peers of one download, by name."""

    def __init__(
        self,
        own_peer: str,
        zone: str,
        random_source: random.Random,
        tuning: Tuning = DEFAULT_TUNING,
    ) -> None:
        self._tuning = tuning
        self._own_peer = own_peer
        self._zone = zone
        self._random = random_source
        self._peers: dict[str, KnownPeer[Connection]] = {}

    def learn(self, record: PeerRecord, *, named_locally: bool | None = None) -> bool:
        """Store a peer's record from the trackers, and return whether the peer has moved. Its
        history is then cleared, including that of others who used its name."""
        if record.peer == self._own_peer:
            return False
        known_peer = self._peers.get(record.peer)
        if known_peer is None:
            if len(self._peers) < KNOWN_PEERS_MAX:
                self._peers[record.peer] = KnownPeer(record, named_locally=named_locally)
            return False
        known_peer.named_locally = named_locally
        if known_peer.record == record:
            return False
        moved = known_peer.record.address != record.address
        known_peer.record = record
        if moved:  # restarted elsewhere: its failures there do not count
            known_peer.failures, known_peer.fruitless, known_peer.retry_at_s = 0, 0, 0.0
            known_peer.answered, known_peer.dialled_s = False, None
        return moved

    def learn_from_peer(self, record: PeerRecord, *, named_locally: bool = True) -> None:
        """Store a peer that another peer reported. ``named_locally`` says that the reporter is on
        this machine."""
        if record.peer not in self._peers and len(self._peers) < EXCHANGED_PEERS_MAX:
            self.learn(record, named_locally=named_locally)

    def candidate(self, known_peer: KnownPeer[Connection]) -> Candidate:
        near = not self._zone or known_peer.record.zone == self._zone
        return Candidate(
            known_peer.peer,
            bool(known_peer.connections),
            near,
            known_peer.rate_bytes_s,
            known_peer.silent,
            known_peer.record.complete,
        )

    def candidates(self, useless: Collection[str], now_s: float) -> list[Candidate]:
        """Return the connected peers, and those that may be tried now."""
        return [
            self.candidate(known_peer)
            for peer, known_peer in self._peers.items()
            if peer not in useless and (known_peer.connections or now_s >= known_peer.retry_at_s)
        ]

    def broke(
        self, known_peer: KnownPeer[Connection], trouble: str, now_s: float, *, fruitless: bool
    ) -> None:
        """Record that a connection ended with an error, and set the time of the next attempt."""
        known_peer.trouble = trouble
        known_peer.failures += 1
        known_peer.fruitless += fruitless
        longest_s = reach.back_off_s(known_peer.failures, self._tuning)
        if known_peer.silent:
            longest_s = min(longest_s * SILENT_TIMES, self._tuning.retry_max_s)
        # A disconnected peer already has a later time; the broken connection is no fault of its
        # own.
        retry_at_s = now_s + longest_s * self._random.uniform(0.5, 1.0)
        known_peer.retry_at_s = max(known_peer.retry_at_s, retry_at_s)

    def delivered(self, known_peer: KnownPeer[Connection]) -> None:
        """Clear a peer's earlier failures, because a connection has delivered something."""
        known_peer.failures = known_peer.fruitless = 0
        known_peer.refuses_since_s = None

    def refuses_for_s(self, known_peer: KnownPeer[Connection], now_s: float) -> float:
        """Record that the peer may have refused the ticket, and return for how long it has done
        so."""
        if known_peer.refuses_since_s is None:
            known_peer.refuses_since_s = now_s
        return now_s - known_peer.refuses_since_s

    def rest(self, known_peer: KnownPeer[Connection], now_s: float) -> None:
        """Put off the next attempt for long, because the peer had nothing to give."""
        rest_s = self._tuning.retry_max_s
        known_peer.retry_at_s = now_s + rest_s * self._random.uniform(1.0, 2.0)

    def leave_busy(self, known_peer: KnownPeer[Connection], now_s: float) -> None:
        """Schedule an early retry of a busy peer that is dropped in favour of an untried one."""
        known_peer.is_busy = True
        known_peer.retry_at_s = now_s + BUSY_REST_S * self._random.uniform(1.0, 2.0)

    def invite(self, known_peer: KnownPeer[Connection], now_s: float) -> bool:
        """Return whether to invite the peer now, and if so count the invitation."""
        if now_s < known_peer.invite_at_s:
            return False
        pause_s = backoff_s(known_peer.invitations, INVITE_S, INVITE_MAX_S)
        known_peer.invitations += 1
        known_peer.invite_at_s = now_s + pause_s
        return True

    def get(self, peer: str) -> KnownPeer[Connection] | None:
        return self._peers.get(peer)

    def __getitem__(self, peer: str) -> KnownPeer[Connection]:
        return self._peers[peer]

    def __iter__(self) -> Iterator[KnownPeer[Connection]]:
        return iter(self._peers.values())

    def __len__(self) -> int:
        return len(self._peers)
