"""Admission control: how many operations may be under way, and when a refused client may retry.
Pure.

Theory. An operation that cannot be answered in time wastes its cost: its client has given up. So
the queue is bounded by *time*: no more operations are under way than the log answers in
:data:`QUEUE_S` at its recent rate (Little's law: number = rate x time). A client that is refused
learns it at once, at a tenth of the cost of an operation.

The rate is measured in windows. A faster window always counts. A slower one counts only if somebody
was refused in it: otherwise it shows how much was asked, not how much can be done. A window without
any answer (no leader, or one long sync) continues until there is one. So a failover counts as one
slow window, not as a log that stands still.

A refused client may retry once everything under way now, and everything refused in the last second,
could have been answered.
"""

from __future__ import annotations

from tracker_raft.errors import Busy

QUEUE_S = 0.25
"""The time within which the log should answer all admitted operations. It is well above one sync,
and well below any deadline."""
LEAST = 1_000
"""The lowest that the measured rate sets the limit on operations under way. It allows for a burst
after a quiet time, or a slow disk."""
WINDOW_S = 0.1
RATE_START_PER_S = 1_000.0
RETRY_MIN_S, RETRY_MAX_S = 0.05, 2.0


class AdmissionControl:
    """Counts the operations that one tracker took in, answered and refused."""

    def __init__(self, most: int) -> None:
        """Start counting. The limit on operations under way never exceeds ``most``, whatever the
        rate."""
        self.under_way = 0
        self.rate_per_s = RATE_START_PER_S
        """Operations that the log answers in a second, as far as known."""
        self._most = most
        self.limit = self._new_limit()
        """How many operations of clients may be under way."""
        self.refused = 0
        """Operations refused since the start."""
        self.unanswered = 0
        """Operations since the start that the log did not answer: there was no leader, or their
        outcome is unknown."""
        self._logged_before = 0
        self._logged = 0
        self._refused = 0
        self._refused_per_s = 0.0
        self._begun_s: float | None = None
        self._busy: Busy | None = None

    def taken(self, count: int = 1) -> None:
        self.under_way += count

    def answered(self, count: int = 1, *, logged: bool) -> None:
        """Count ``count`` operations as answered. ``logged`` says that the state machine answered
        them, not this tracker alone."""
        self.under_way -= count
        if logged:
            self._logged += count
        else:
            self.unanswered += count

    @property
    def logged(self) -> int:
        """Operations since the start that the log answered."""
        return self._logged_before + self._logged

    def refusal(self, most: int) -> Busy:
        """Count one refusal, and return the :class:`Busy` error for the limit ``most``. The error
        object is reused for a while."""
        self._refused += 1
        self.refused += 1
        if most != self.limit:
            return self._make(most)
        if self._busy is None:
            self._busy = self._make(most)
        return self._busy

    def _make(self, most: int) -> Busy:
        return Busy(
            f"{self.under_way} operations are under way, limit {most} at "
            f"{self.rate_per_s:.0f} a second; not run",
            retry_after_s=self.retry_after_s(),
        )

    def retry_after_s(self) -> float:
        returning = self.under_way + self._refused_per_s
        return min(max(returning / self.rate_per_s, RETRY_MIN_S), RETRY_MAX_S)

    def pass_time(self, now_s: float) -> None:
        """Update the measured rate and the limit, if a measuring window has ended."""
        if self._begun_s is None:
            self._begun_s = now_s
        elapsed_s = now_s - self._begun_s
        if elapsed_s < WINDOW_S:
            return
        self._refused_per_s = self._refused / elapsed_s
        self._busy = None
        if self.under_way and not self._logged:
            return
        measured_per_s = self._logged / elapsed_s
        if measured_per_s > self.rate_per_s or self._refused:
            self.rate_per_s = max(1.0, (self.rate_per_s + measured_per_s) / 2)
        self.limit = self._new_limit()
        self._logged_before += self._logged
        self._begun_s, self._logged, self._refused = now_s, 0, 0

    def _new_limit(self) -> int:
        return min(self._most, max(LEAST, round(self.rate_per_s * QUEUE_S)))

    def __repr__(self) -> str:
        return (
            f"<AdmissionControl under_way={self.under_way} limit={self.limit} "
            f"rate={self.rate_per_s:.0f}/s refused={self._refused_per_s:.0f}/s>"
        )
