"""Log lines about writes that took long, or that the log did not answer in time.

A line names a write by its session and sequence number, as the error of its client does. Every
tracker has these anyway, so nothing is sent or stored for it. Fast writes cost one comparison for
all that are answered together.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final

from tracker_raft.protocol.entries import operation_name, unpack_operations
from tracker_raft.protocol.envelope import request_id
from tracker_raft.raft.proposals.pending import Pending
from tracker_raft.support.boundary import Boundary

log = logging.getLogger(__name__)

SLOW_S: Final = 0.5
"""The time from a write's arrival at a tracker to its answer, from which the write is logged as
slow."""
LINES_MAX: Final = 20
EVERY_S: Final = 1.0
"""The interval in which at most :data:`LINES_MAX` lines about slow writes are logged."""


class WriteLog:
    """Logs slow and unanswered writes at a limited rate, and counts those that it leaves out. An
    error here must not end a tracker."""

    def __init__(self, boundary: Boundary) -> None:
        self._boundary = boundary
        self._next_s = 0.0
        self._left_out = 0

    def slow(
        self,
        batch: Sequence[Pending],
        now_s: float,
        how: str,
        steps: Sequence[tuple[str, float]] = (),
    ) -> None:
        """Log the writes of ``batch``, which is being answered, that took :data:`SLOW_S` or more.
        ``steps`` has the name and the end time of each stage."""
        slow = [one for one in batch if not one.answered and now_s - one.since_s >= SLOW_S]
        if not slow:  # their deadlines have passed
            return
        times_s = [slow[0].since_s, *(over_s for _, over_s in steps)]
        parts = [
            f"{name} {over_s - begun_s:.3f}"
            for (name, over_s), begun_s in zip(steps, times_s, strict=False)
        ]
        text = f"took {now_s - slow[0].since_s:.3f} s, {how}"
        self._add(slow, now_s, f"{text}: {', '.join(parts)}" if parts else text)

    def unanswered(self, forwarded: Pending, now_s: float) -> None:
        """Log that this leader did not commit a forwarded operation within its deadline."""
        self._add([forwarded], now_s, "was not committed by this leader within its deadline")

    def _add(self, batch: Sequence[Pending], now_s: float, text: str) -> None:
        if now_s < self._next_s:
            self._left_out += sum(one.count for one in batch)
        else:
            self._next_s = now_s + EVERY_S
            self._boundary.guard("write log", self._write, batch, text)

    def _write(self, batch: Sequence[Pending], text: str) -> None:
        rows = [row for one in batch for row in unpack_operations(one.packed, one.count)]
        writes = [row for row in rows if row[1]]  # others are in no request session
        for session, seq, _, body in writes[:LINES_MAX]:
            ids = {"request": request_id(session, seq), "op": operation_name(body)}
            log.info("request %s: %s %s", *ids.values(), text, extra=ids)
        left_out, self._left_out = self._left_out + len(writes[LINES_MAX:]), 0
        if left_out:
            log.info("%d more writes were slow or not answered in time", left_out)
