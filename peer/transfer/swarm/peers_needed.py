"""Decides how many peers a download needs. Pure; the clock is passed in.

Rules, each tested under its name (``tests/unit/peer/transfer/swarm/test_need.py``):

* **peers by size**: a download needs one peer for each :data:`PIECES_PER_PEER` pieces that it may
  request. So a version of one piece needs one peer.
* **a long download earns more**: it gains one peer in each period of the host's patience
  (:mod:`peer.transfer.swarm.budget`). So no slow peer holds it for long, and a busy host grows
  slowly.
* **waiting for work earns nothing**: time does not count while no piece is wanted from peers.
"""

from __future__ import annotations

PIECES_PER_PEER = 4


class PeersNeeded:
    """The number of peers that one download should use, up to ``peers_max``. It never falls."""

    def __init__(self, peers_max: int) -> None:
        self._peers_max = peers_max
        self._by_size = 1
        self._earned = 0.0
        self._at_s: float | None = None

    def update(self, pieces: float, now_s: float, patience_s: float) -> None:
        """Record that the download now lacks the bytes of this many whole ``pieces``."""
        self._by_size = max(self._by_size, int(-(-pieces // PIECES_PER_PEER)))
        if self._at_s is not None:  # a stopped process earns one peer at most
            self._earned += min((now_s - self._at_s) / patience_s, 1.0)
        self._at_s = now_s if pieces else None

    @property
    def connections(self) -> int:
        """The number of connections that the download can keep busy, to any number of peers."""
        return self._by_size + int(self._earned)

    @property
    def peers(self) -> int:
        return min(self.connections, self._peers_max)

    @property
    def is_small(self) -> bool:
        return self._by_size == 1
