"""Seeded logs in which agents come, go, fail and report copies, for the state machine."""

import random
from collections.abc import Iterator

from machine_driver import Driver, content, join, publish

from tracker_raft.fleet.protocol.agents import ReportAgent
from tracker_raft.fleet.protocol.copies import (
    Drain,
    KeepVersion,
    RegisterAgent,
    ReleaseCopies,
    ReportCopies,
    ReportFailures,
)
from tracker_raft.fleet.protocol.placements import AddPlacement, EndPlacement
from tracker_raft.protocol.files import Remove
from tracker_raft.protocol.swarm import Leave

PEERS = [f"p{number}" for number in range(14)]
NAMES = ["m", "n", "o"]
LABELS = [f"c{number}" for number in range(5)]


def random_log(driver: Driver, seed: int, version: int, entries: int) -> Iterator[object]:
    """Apply a log, and yield the reply to each entry. Only ``random()`` is drawn, whose sequence
    is the same in all versions of Python."""
    draw = random.Random(seed).random

    def one(of):
        return of[int(draw() * len(of))]

    def some():
        return tuple(content(label) for label in LABELS if draw() < 0.3)

    driver.raw(0, 0, 0, {"op": "raise_version", "version": version})
    for _ in range(entries):
        peer, name, on = one(PEERS), one(NAMES), one(["", "", "", "zone=a"])
        holder = driver.machine.placements.copies.holders.get(peer)
        reports = tuple((each, one(["failed", "failed", "fetching"]), 0, 0, "") for each in some())
        zone = "abc"[PEERS.index(peer) % 3] if draw() < 0.95 else "d"
        said = peer, peer, f"zone={zone}", 0, one([0, 0, 5, 50]), one([1000, 60000, 60000]), reports
        room = one([0, 15, 100])
        writes = [
            *[RegisterAgent(*said, run=one([1, 1, 1, 2])).to_wire()] * 3,
            *[ReportAgent(*said).to_wire()] * 2,
            *[ReportCopies(peer, holder.revision if holder else 0, some(), some(), room).to_wire()]
            * 4,
            ReleaseCopies(peer, some()).to_wire(),
            KeepVersion(name, one([0, 1, 2, 3]), on, one(["", peer]), draw() < 0.5).to_wire(),
            AddPlacement(name, on, one([0, 1, 2]), one([0, 0, 5000])).to_wire(),
            one([EndPlacement(name), Drain(peer, draw() < 0.7)]).to_wire(),
            publish(name, one(LABELS), replace=True) if draw() < 0.9 else Remove(name).to_wire(),
            *[join(peer, one(LABELS), complete=draw() < 0.8, lease_ms=one([1000, 60000]))] * 3,
            Leave(peer, content(one(LABELS))).to_wire(),
        ]
        if version >= 5:
            writes.append(ReportFailures(peer, tuple((each, "no") for each in some())).to_wire())
        if draw() < 0.2:
            driver.tick(driver.machine.time_ms + one([50, 100, 100, 1000, 9000]))
        reply = driver.run(one(writes))
        yield reply.get("error", reply)
