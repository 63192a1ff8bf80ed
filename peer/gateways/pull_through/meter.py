"""Limits and counts what the mirrors of one agent move."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from peer.gateways.pull_through.blob import Blob, is_of_registry
from peer.support.counters import FetchCounters
from peer.support.throttle import Throttle

_REASONS: Final = {401: "login", 403: "denied", 404: "not_found", 429: "quota", 502: "wrong_bytes"}


@dataclass(frozen=True, slots=True)
class Meter:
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
