"""Keeps the claim of one reader while it lives, however slowly its bytes arrive.

A lease ends within seconds, so that a dead peer holds up little. A loop renews it until the
reader is *stalled*: no byte for :data:`STALL_S`, not counting pauses that a rate limit demands.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Final

from peer.tasks import Scope, interrupted_by
from peer.trackers import Trackers
from peer.transfer.origin.files import Pause
from tracker_raft.client import OriginState, PartClaim
from tracker_raft.errors import P2PError

STALL_S: Final = 60.0
LISTING_S: Final = 600.0
"""More time for a listing, which shows no progress."""
RENEWALS: Final = 4
"""In the time of a lease, also without a new piece."""


class ClaimHolder:
    """For one reading thread, until :meth:`close`. ``pause`` waits, and raises to end the read."""

    def __init__(self, trackers: Trackers, peer: str, state: OriginState, pause: Pause) -> None:
        self.pause = pause
        self._scope, self._is_renewing = Scope(), False
        self._trackers, self._peer, self._state = trackers, peer, state
        self._claim: PartClaim | None = None
        self._others: list[PartClaim] = []
        """Held only to keep other peers from reading."""
        self.ahead: list[PartClaim] = []
        """Those that the reader takes next. It changes the list, and releases what is left."""
        self._renewed_at_s = 0.0
        self._stalls_at_s = self._scope.now_s() + STALL_S

    @property
    def stalled_s(self) -> float:
        """Since when the reader counts as stalled; negative: it does not. Any thread."""
        return self._scope.now_s() - self._stalls_at_s

    def hold(self, claim: PartClaim) -> None:
        """Keep this claim, which was just granted or renewed, in place of the last one."""
        self._claim, self._renewed_at_s = claim, self._scope.now_s()
        self.alive()
        self._start(claim)

    def alive(self, more_s: float = 0) -> None:
        """The reader has made progress, and may need ``more_s`` longer for the next step."""
        self._stalls_at_s = self._scope.now_s() + STALL_S + more_s

    def rest(self, seconds: float) -> None:
        """Pause without becoming stalled."""
        self._stalls_at_s += seconds
        self.pause(seconds)

    def hold_fleet(self, seconds: float) -> None:
        """Pause as the origin asks, and claim all free parts meanwhile, so that no other peer
        begins to read either. If this one dies, the leases end as always."""
        name, draft = self._state.name, self._state.draft
        self._stalls_at_s += seconds
        try:
            with suppress(P2PError), interrupted_by(None):  # no claim is granted unseen
                while draft and (claim := self._trackers.claim_part(name, self._peer, draft=draft)):
                    self._others.append(claim)
                    self._start(claim)
                    if len(self._others) >= self._state.readers:
                        break
            self.pause(seconds)
        finally:
            while self._others:
                self.release(self._others.pop())

    def release(self, claim: PartClaim) -> None:
        """Give a part back without a reason. If that fails, its lease ends."""
        with suppress(P2PError), interrupted_by(None):
            self._trackers.release_part(self._state.name, self._peer, claim)

    def close(self) -> None:
        """Stop renewing. Idempotent."""
        self._scope.close()

    def _start(self, claim: PartClaim) -> None:
        if not self._is_renewing:
            every_s = claim.lease_s / RENEWALS
            self._scope.every("origin-renew", partial(self._renew, every_s), first_s=every_s)
            self._is_renewing = True

    def _renew(self, every_s: float, now_s: float) -> float:
        claims = [*self._others, *self.ahead]
        if self._claim is not None and now_s - self._renewed_at_s >= every_s:
            claims.insert(0, self._claim)
        for claim in claims if now_s < self._stalls_at_s else ():
            with suppress(P2PError):  # the reader's next report tells it if the claim is over
                self._trackers.report_part(self._state.name, self._peer, claim)
        return every_s
