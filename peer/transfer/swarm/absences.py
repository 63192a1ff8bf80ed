"""Remembers for all downloads of one peer which other peers have not answered. Pure.

The memory orders sources and skips waiting. It keeps no peer from being dialled or invited, and no
download gives anything up because of it.

Rules, each tested under its name (``tests/unit/peer/transfer/swarm/test_absences.py``):

* **only waiting counts**: a peer's absence is the time for which downloads have dialled and invited
  it in vain. Downloads that wait together count once, and pauses between them do not count.
* **any answer ends it**: a dial that began before the answer proves nothing any more.
* **a new address starts anew**.
* **absences fade**: one that no download has met for :data:`KEPT_S` is forgotten.
* **bounded**: at most :data:`ABSENCES_MAX` peers are stored.
"""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from tracker_raft.support.bounded import put_newest

ABSENCES_MAX: Final = 4096
KEPT_S: Final = 600.0
STEP_MAX_S: Final = 1.5
"""The most that one report adds. After a longer time, this process was probably stopped."""


class _Absence(NamedTuple):
    address: str = ""
    """It is empty once the peer has answered."""
    waited_s: float = 0.0
    missed_s: float = -math.inf
    heard_s: float = -math.inf


class Absences:
    """The peers that have not answered, by name. The caller holds any lock that it needs."""

    def __init__(self) -> None:
        self._peers: dict[str, _Absence] = {}

    def missed(self, peer: str, address: str, dialled_s: float, now_s: float) -> None:
        """Record that a download still waits for a peer that it has dialled at ``dialled_s``."""
        last = self._peers.get(peer, _Absence())
        if last.heard_s <= dialled_s and last.missed_s <= now_s:
            step_s = min(now_s - max(last.missed_s, dialled_s), STEP_MAX_S)
            waited_s = (self.waited_s(peer, address, now_s) or 0.0) + max(step_s, 0.0)
            new = _Absence(address, waited_s, now_s, last.heard_s)
            put_newest(self._peers, peer, new, ABSENCES_MAX)

    def forget(self, peer: str, now_s: float) -> None:
        """End the absence of ``peer``, if it has one."""
        if peer in self._peers:
            self._peers[peer] = _Absence(heard_s=now_s)

    def waited_s(self, peer: str, address: str, now_s: float) -> float | None:
        """Return how long downloads have waited for a peer, or None if it is not absent."""
        last = self._peers.get(peer)
        if last is None or last.address != address or now_s - last.missed_s >= KEPT_S:
            return None
        return last.waited_s

    def __len__(self) -> int:
        return len(self._peers)
