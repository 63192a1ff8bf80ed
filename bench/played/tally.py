"""What all played hosts have in common: their loop, their settings and their counts."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

from bench.played.loop import EventLoop
from tracker_raft.config import Address, ClientConfig

DIALS, HANDSHAKES, REPEATS, GIVEN_UP = "(dials)", "(handshakes)", "(repeats)", "(given up)"
LEASES_LOST, COPIES_LOST = "(leases lost)", "(copies lost)"
BYTES_SENT, BYTES_RECEIVED = "(bytes sent)", "(bytes received)"


@dataclass(slots=True)
class World:
    loop: EventLoop
    trackers: Sequence[Address]
    switch_s: float = 0.5
    """The time that a server's switch command takes."""
    holds_fetches: bool = False
    """While this is set, no fetch ends."""
    config: ClientConfig = field(default_factory=ClientConfig)
    draws: random.Random = field(default_factory=random.Random)
    counts: Counter[str] = field(default_factory=Counter)
    """The requests by operation, and other events under the names in parentheses."""

    registered: int = 0
    """The hosts that have ever registered."""
    fetching: int = 0
    """The fetches that last, and whose hosts have joined the swarm."""
    ready: Counter[int] = field(default_factory=Counter)
    """The hosts that have reported each version as ready."""
    paced: int = 0
    """The hosts that know that they must take turns."""
    connected: int = 0
    """The hosts that have a connection on which a tracker has answered."""
    connected_at_s: float = 0.0
    """When the last of these was answered."""
    fault_at_s: float = 0.0
    confirmed: int = 0
    """The hosts whose leases the trackers have renewed since :attr:`fault_at_s`."""
