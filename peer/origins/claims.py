"""Keeps the claim of one reader while its bytes arrive, however long a piece takes.

A lease ends within seconds, so that a dead peer holds up little. A loop renews it until the
reader is *stalled*: it lags :data:`STALL_S` behind its share of the least rate, not counting pauses
that a rate limit demands. Long before that, it may offer its part to other peers (:mod:`.offers`).
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from peer.origins.files import LEAST_BYTES_S, Pause
from peer.origins.offers import Reading
from peer.tasks import Scope, interrupted_by
from peer.trackers import Trackers
from tracker_raft.errors import P2PError
from tracker_raft.origins.client import OriginState
from tracker_raft.origins.reading_client import OriginClient, PartClaim
from tracker_raft.support.net.least_rate import Lag

STALL_S: Final = 60.0
LISTING_S: Final = 600.0
"""The extra time that a reader gets to list an origin's files, because listing shows no
progress."""
OFFER_S: Final = 1.0
"""How long other peers have to take an offered part."""
RENEWALS: Final = 4
"""The number of times that a claim is renewed in one lease period, even without a new piece."""


class ClaimHolder:
    """Renews one reading thread's claims on parts of an origin, until :meth:`close`.

    ``pause`` waits, and raises to end the read. ``sharing`` returns how many readers share the link
    to the origin.
    """

    def __init__(
        self,
        trackers: Trackers,
        peer: str,
        state: OriginState,
        pause: Pause,
        sharing: Callable[[], int] = lambda: 1,
    ) -> None:
        self._pause, self._sharing = pause, sharing
        self._scope, self._is_renewing = Scope(), False
        self._peer, self._state = peer, state
        self._origin_calls = OriginClient(trackers)
        self._claim: PartClaim | None = None
        self._others: list[PartClaim] = []
        """The claims that are held only to keep other peers from reading."""
        self.ahead: list[PartClaim] = []
        """The claims on the parts that the reader takes next. The reader changes this list, and
        releases what is left."""
        self._renewed_at_s = 0.0
        self.offered_s: float | None = None
        """The time at which the reader's claim was given back, while it goes on with its piece."""
        self._offering, self._is_taken = threading.Lock(), False
        self._is_pausing, self._rest_bytes = False, 0
        self._began_s = self._heard_s = self._scope.now_s()
        self._got_bytes = 0
        self.alive()

    @property
    def has_claim(self) -> bool:
        """Whether the reader has been granted a part. Any thread may read it."""
        return self._claim is not None

    @property
    def lag_s(self) -> float:
        """The time without progress; negative during a pause. Any thread may read it."""
        return self._scope.now_s() - self._counted_s + self._lag.seconds

    @property
    def stalled_s(self) -> float:
        """The time for which the reader has counted as stalled, which is negative if it is not. Any
        thread may read it."""
        return self.lag_s - STALL_S - self._more_s

    def reading(self) -> Reading | None:
        """Describe the reader's work on its part, if it has one. Any thread may call this."""
        if (claim := self._claim) is None or not self._rest_bytes:
            return None
        now_s, parts = self._scope.now_s(), -(-self._state.pieces // self._state.part_pieces)
        slots = 1 if self._state.in_order else min(self._state.readers, parts)
        repeats = -(-max(claim.fence - 1 - claim.part, 0) // slots)
        times = now_s - self._began_s, now_s - self._heard_s
        sizes = self._got_bytes, max(self._rest_bytes - self._got_bytes, 0)
        return Reading(*times, *sizes, repeats, self._is_pausing, self.offered_s is not None)

    @property
    def claim(self) -> PartClaim:
        assert self._claim is not None
        return self._claim

    @property
    def is_offering(self) -> bool:
        """Whether it is still open if another peer takes the reader's part."""
        return self.offered_s is not None and not self._is_taken

    def offer(self) -> None:
        """Give the claim back for another peer to take. Any thread may call this."""
        with self._offering:
            if self._rest_bytes:
                self.offered_s, self._is_taken = self._scope.now_s(), False
                self.release(self.claim)
                self.offered_s = self._scope.now_s()  # on a slow link, that took their time

    def end_offer(self, *, waits: bool = False) -> None:
        """Claim the offered part again once other peers have had their time, unless one has taken
        it. Any thread may call this."""
        if (offered_s := self.offered_s) is None:
            return
        if waits:
            self._pause(max(offered_s + OFFER_S - self._scope.now_s(), 0.0))
        with self._offering, suppress(P2PError), interrupted_by(None):
            is_due = waits or self._scope.now_s() >= offered_s + OFFER_S
            if not (self.is_offering and is_due):
                return
            self._is_taken, old, state = True, self.claim, self._state
            new = self._origin_calls.claim_part(state.name, self._peer, draft=state.draft)
            if new is not None and (new.part, new.done) == (old.part, old.done):
                self.renewed(new)
                self.offered_s = None
            elif new is not None:
                self.release(new)

    def reads(self, size: int) -> None:
        """Record that the reader begins on ``size`` bytes of its part, or with 0, has ended."""
        with self._offering:
            self._began_s = self._heard_s = self._scope.now_s()
            self._got_bytes, self._rest_bytes = 0, size

    def pause(self, seconds: float) -> None:
        """Wait because of the origin, which other peers must not ask meanwhile either."""
        self._is_pausing = True
        try:
            self._pause(seconds)
        finally:
            self._began_s, self._heard_s = self._began_s + seconds, self._scope.now_s()
            self._is_pausing = False

    def hold(self, claim: PartClaim) -> None:
        """Keep this claim, which was just granted, in place of the last one."""
        self.renewed(claim)
        self.alive()
        self._start(claim)

    def renewed(self, claim: PartClaim) -> None:
        """Record that the reader has renewed its claim itself. That does not count as progress."""
        self._claim, self._renewed_at_s = claim, self._scope.now_s()

    def alive(self, more_s: float = 0) -> None:
        """Record that the reader has made progress, and allow ``more_s`` extra for its next
        step."""
        self._counted_s, self._more_s = self._scope.now_s(), more_s
        """The time up to which the reader's lag is counted, and the extra time for its current
        step."""
        self._lag = Lag(LEAST_BYTES_S)

    def got(self, size: int) -> None:
        """Count ``size`` bytes from the origin as progress of the reader."""
        now_s = self._scope.now_s()
        before_s, self._counted_s = self._counted_s, now_s
        self._got_bytes, self._heard_s = self._got_bytes + size, now_s
        self._lag.add(now_s - before_s, size * self._sharing())

    def rest(self, seconds: float) -> None:
        """Pause the reader, without counting that time towards a stall."""
        self._counted_s += seconds
        self._pause(seconds)

    def hold_fleet(self, seconds: float) -> None:
        """Pause as the origin asks, and claim all free parts meanwhile, so that no other peer
        begins to read either. If this one dies, the leases end as always."""
        name, draft = self._state.name, self._state.draft
        self._counted_s, self._is_pausing = self._counted_s + seconds, True
        try:
            with suppress(P2PError), interrupted_by(None):  # no claim is granted unseen
                while draft and (
                    claim := self._origin_calls.claim_part(name, self._peer, draft=draft)
                ):
                    self._others.append(claim)
                    self._start(claim)
                    if len(self._others) >= self._state.readers:
                        break
            self.pause(seconds)
        finally:
            while self._others:
                self.release(self._others.pop())

    def release(self, claim: PartClaim) -> None:
        """Give a claimed part back to the trackers, without reporting an error. If that fails, its
        lease expires."""
        with suppress(P2PError), interrupted_by(None):
            self._origin_calls.release_part(self._state.name, self._peer, claim)

    def close(self) -> None:
        """Stop renewing. It is idempotent."""
        self._scope.close()

    def _start(self, claim: PartClaim) -> None:
        if not self._is_renewing:
            every_s = claim.lease_s / RENEWALS
            self._scope.every("origin-renew", partial(self._renew, every_s), first_s=every_s)
            self._is_renewing = True

    def _renew(self, every_s: float, now_s: float) -> float:
        claims = [*self._others, *(() if self._is_taken and self.offered_s else self.ahead)]
        is_due = self.offered_s is None and now_s - self._renewed_at_s >= every_s
        if self._claim is not None and is_due:
            claims.insert(0, self._claim)
        for claim in claims if self.stalled_s < 0 else ():
            with suppress(P2PError):  # the reader's next report tells it if the claim is over
                self._origin_calls.report_part(self._state.name, self._peer, claim)
        return every_s
