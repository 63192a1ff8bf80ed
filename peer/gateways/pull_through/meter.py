"""Limits and counts what the mirrors of one agent move."""

from __future__ import annotations

import math
from collections import Counter
from contextlib import suppress
from typing import Final

from msgspec import Struct, field

from peer.gateways.pull_through.blob import Blob, is_of_registry
from peer.support.counters import FetchCounters
from peer.support.throttle import Throttle
from peer.trackers import Trackers
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.outages import reporting_outages
from tracker_raft.errors import P2PError
from tracker_raft.origins.protocol.mirror_use import (
    COUNTS_MAX,
    REPORTED_S,
    SOURCE_BYTES_MAX,
    ReportMirror,
)

REPORT_S: Final = 10.0
ASK_S: Final = 1.0
_REASONS: Final = {401: "login", 403: "denied", 404: "not_found", 429: "quota", 502: "wrong_bytes"}


class Meter(Struct, frozen=True):
    down: Throttle = field(default_factory=lambda: Throttle(None))
    counters: FetchCounters = field(default_factory=FetchCounters)

    def from_upstream(self, blob: Blob, count: int) -> None:
        source = blob.repository.split("/")[2] if is_of_registry(blob.repository) else "hub"
        self.counters.mirrored.add(source, count)

    def answered(self, status: int, reason: str = "") -> None:
        """Count a response if it is a refusal. The default ``reason`` follows from its status."""
        if status >= 400:
            other = "unavailable" if status >= 500 else "bad_request"
            self.counters.refusals.add(reason or _REASONS.get(status, other))


class UseReports:
    """Sends the counts to every tracker in each :meth:`step` of a loop, for their live pages."""

    def __init__(self, trackers: Trackers, peer: str, counters: FetchCounters) -> None:
        self._trackers, self._peer, self._counters = trackers, peer, counters
        self._sent, self._due_s = ReportMirror(peer), math.inf

    @reporting_outages()
    def step(self, now_s: float) -> float:
        counts = self._counters.mirrored.read(), self._counters.refusals.read()
        report = ReportMirror(self._peer, *map(_largest, counts))
        if report != self._sent or now_s >= self._due_s:
            self._sent, self._due_s = report, now_s + REPORTED_S / 3
            for tracker in self._trackers.endpoints:
                with suppress(P2PError):
                    self._trackers._requester.ask(tracker, report, Deadline(ASK_S))
        return REPORT_S


def _largest(counts: dict[str, int]) -> tuple[tuple[str, int], ...]:
    return tuple(
        (word[:SOURCE_BYTES_MAX], n) for word, n in Counter(counts).most_common(COUNTS_MAX)
    )
