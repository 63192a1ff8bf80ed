"""Counts the holders of a content that are known to have been alive at one time. Pure.

Rules
-----
* The trackers list a killed peer until its lease ends, also beside the run that has replaced it. So
  a listing alone proves nothing.
* Holders count together if each has given a sign of life after the last of them was listed.
* A sign of life is an answer to a dial, or a renewal of the lease. A holder that has denied having
  the content does not count until it says otherwise.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct

from peer.transfer.announce.lease import LEASE_S
from tracker_raft.support.backoff import backoff_s

LOGGED_S: Final = 2.0
"""The trackers log a renewal within this time."""
OWN_RENEWAL: Final = 2 / 3
"""A holder renews within this part of its lease. A later renewal may be the work of the leader,
which extends leases after an outage."""
OUTLASTED_S: Final = 2 * LEASE_S
"""Trackers of 0.10.0 show no renewals. A peer that they list for this long has renewed."""
REDIAL_S: Final = 0.5, 10.0
"""The first and the longest pause after a dial that has proved nothing."""


class _Holder(Struct):
    listed_s: float
    alive_s: float = -math.inf
    """It is known to have run at this time, or later."""
    has_denied: bool = False
    dial_s: float = -math.inf
    failures: int = 0
    renewed_ms: int = -1
    unrenewed_s: float = -math.inf
    """The last time at which ``renewed_ms`` was still its newest renewal."""


class Holders:
    """The other peers that the trackers list with the whole content."""

    def __init__(self) -> None:
        self._holders: dict[str, _Holder] = {}
        self._outage_s = -math.inf

    def __len__(self) -> int:
        return len(self._holders)

    def listed(self, peers: Iterable[str], now_s: float) -> None:
        self._holders = {peer: self._holders.get(peer) or _Holder(now_s) for peer in peers}

    def missed(self, now_s: float) -> None:
        """Record that the trackers have not answered. No lease ends during an outage."""
        self._outage_s = now_s

    def take_due(self, now_s: float) -> list[str]:
        """Return the holders to dial, the newest first. Each needs a call of :meth:`dialled`."""
        last_s = max((one.listed_s for one in self._holders.values()), default=now_s)
        due = {
            peer: one
            for peer, one in reversed(self._holders.items())
            if (one.alive_s < last_s or one.has_denied) and one.dial_s <= now_s
        }
        for one in due.values():
            one.dial_s = math.inf
        return [*due]

    def dialled(self, peer: str, has_all: bool | None, begun_s: float, now_s: float) -> None:
        """Record a holder's answer. None means that it has given none."""
        if (one := self._holders.get(peer)) is None:
            return
        if has_all is not None:
            one.has_denied = not has_all
        if has_all:
            one.alive_s, one.dial_s, one.failures = max(one.alive_s, begun_s), now_s, 0
        else:
            one.dial_s = now_s + backoff_s(one.failures, *REDIAL_S)
            one.failures += 1

    def renewed(self, leases: Mapping[str, tuple[int, int]] | None, asked_s: float) -> None:
        """Take in the logical time of each holder's last renewal, and the length of its lease."""
        for peer, one in self._holders.items():
            if leases is None:
                if asked_s - OUTLASTED_S > self._outage_s:
                    one.alive_s = max(one.alive_s, asked_s - OUTLASTED_S)
            elif peer in leases:
                renewed_ms, lease_ms = leases[peer]
                if 0 < renewed_ms - one.renewed_ms < OWN_RENEWAL * lease_ms:
                    one.alive_s = max(one.alive_s, one.unrenewed_s - LOGGED_S)
                if renewed_ms >= one.renewed_ms:
                    one.renewed_ms, one.unrenewed_s = renewed_ms, asked_s

    def together(self) -> int:
        """Return the most holders that were both listed and alive at one time."""
        proved = [x for x in self._holders.values() if x.alive_s >= x.listed_s and not x.has_denied]
        begins, ends = sorted(x.listed_s for x in proved), sorted(x.alive_s for x in proved)
        return max((bisect_right(begins, at) - bisect_left(ends, at) for at in begins), default=0)
