"""Agents that report their copies to a state machine."""

from machine_driver import Driver, content, join, publish

from tracker_raft.fleet.protocol.agents import ReportAgent
from tracker_raft.fleet.protocol.copies import (
    ReadCopies,
    ReadHeldCopies,
    RegisterAgent,
    ReleaseCopies,
    ReportCopies,
    ReportFailures,
)
from tracker_raft.protocol.swarm import Leave

HOUR_MS = 3_600_000


class Fleet(Driver):
    """Each version has 100 bytes. ``m@v1`` is the content ``one``, which its publisher serves."""

    def __init__(self, version=5):
        super().__init__()
        self.zones, self.rooms = {}, {}
        self.raw(0, 0, 0, {"op": "raise_version", "version": version})
        self.add("m", "one")

    def do(self, operation):
        return self.ok(operation.to_wire())

    def add(self, name, label):
        self.ok(publish(name, label, size=100, replace=True))
        self.serve("publisher", label)

    def serve(self, peer, label):
        self.ok(join(peer, label, complete=True, lease_ms=HOUR_MS))

    def say(self, peer, make=ReportAgent, lease_ms=HOUR_MS, **more):
        self.do(make(peer, peer, f"zone={self.zones[peer]}", lease_ms=lease_ms, **more))

    def enter(self, peer, *held, zone="a", room=10_000, **more):
        self.zones[peer], self.rooms[peer] = zone, room
        self.say(peer, RegisterAgent, **more)
        self.hold(peer, *held)

    def report(self, peer, held=(), lost=()):
        revision = self.query(ReadHeldCopies(peer))["revision"]
        lists = tuple(map(content, held)), tuple(map(content, lost))
        self.do(ReportCopies(peer, revision, *lists, self.rooms[peer]))

    def hold(self, peer, *labels):
        for label in labels:
            self.serve(peer, label)
        self.report(peer, labels)

    def fail(self, peer, *labels):
        self.do(ReportFailures(peer, tuple((content(one), f"no {one}") for one in labels)))

    def stop(self, peer):
        self.do(Leave(peer))
        self.say(peer, lease_ms=1000)
        self.wait(1000)

    def wait(self, ms=500):
        """The leader logs an entry whenever one is due."""
        until_ms = self.machine.time_ms + ms
        while (due_ms := self.machine.next_expiry_ms()) <= until_ms:
            self.tick(due_ms)
        self.tick(until_ms)

    def copies(self, name="m@v1"):
        return self.query(ReadCopies(name))

    def chosen(self, name="m@v1"):
        self.wait()
        return [one["peer"] for one in self.copies(name)["hosts"]]

    def assigned(self, peer):
        self.wait()
        found = self.machine.placements.assignments(peer)
        return [one["name"] for one in found["assignments"] + found["kept"]]

    def may_evict(self, peer, label="one"):
        return not self.do(ReleaseCopies(peer, (content(label),)))["needed"]
