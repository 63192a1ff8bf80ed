"""A tracker client with short limits, and a write for it to make."""

from __future__ import annotations

import random
from copy import replace

import patient
from fake_tracker import FakeTracker

from tracker_raft.client.results import Published
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.config import Address, ClientConfig

CONTENT = bytes(range(32))
PATIENT = replace(
    patient.PATIENT,
    backoff_max_s=0.02,
    breaker_open_min_s=0.02,
    breaker_open_max_s=0.1,
)
QUICK = replace(PATIENT, attempt_timeout_s=0.15)
"""For trackers that are silent on purpose. Only with the fixture ``simulated_time``."""


def client(
    *trackers: FakeTracker | Address, config: ClientConfig = PATIENT, first: int | None = 0
) -> TrackerClient:
    """A client whose ring begins with ``trackers[first]`` (the seed is looked for)."""
    addresses = [t.address if isinstance(t, FakeTracker) else t for t in trackers]
    for seed in range(200):
        made = TrackerClient(addresses, config=config, random=random.Random(seed))
        if first is None or made.endpoints[0] == addresses[first]:
            return made
    raise AssertionError("no seed puts that tracker first")


def publish(
    tracker: TrackerClient, name: str = "models/a", deadline_s: float | None = None
) -> Published:
    return tracker.publish(
        name,
        content=CONTENT,
        size=10,
        manifest_bytes=100,
        piece_bytes=512 * 1024,
        deadline_s=deadline_s,
    )
