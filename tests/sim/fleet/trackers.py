"""The trackers: one state machine, and a connection to it that fails as a test chooses.

Consensus is left to the other simulation. Here a second replica, loaded from snapshots, must agree
after every entry.
"""

from __future__ import annotations

import math
from contextlib import suppress

from fleet.faulty_disk import PowerCut
from machine_driver import Driver

from tests.sim.fleet.promises import Broken, Promise, require
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.transport.call import Reply
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import (
    Damaged,
    LocalError,
    NotFound,
    NoTracker,
    OutcomeUnknown,
    P2PError,
    from_wire,
)
from tracker_raft.fleet.protocol.placements import AwaitAssignments
from tracker_raft.fleet.server.read_extras import EXTENDED, with_extras
from tracker_raft.machine.names.history import unpack
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.files import WatchChanges
from tracker_raft.protocol.operation_list import WRITES
from tracker_raft.protocol.swarm import Renew
from tracker_raft.protocol.write_queue import QueueJob
from tracker_raft.support.system.cancel import interrupting
from tracker_raft.versions import NEWEST

HERE = Address("127.0.0.1", 1)
FAILURES = "unsent", "unanswered", "late"
"""The request is lost; its reply is lost; it arrives after the caller has given up."""


class Trackers:
    def __init__(self, now_s, version=NEWEST):
        self._now_s, self._driver = now_s, Driver()
        self._driver.entry((0, 0, 0, {"op": "raise_version", "version": version}))
        self.machine = self._driver.machine
        self.late = []
        """Writes that are on their way."""
        self.after_entry = lambda operation: None
        """Called with the write of a client that the entry holds, or with None."""
        self.after_write = lambda operation, reply: None
        """Called with each write that was not refused."""
        self.load_snapshot()

    @property
    def index(self):
        return self._driver.index

    def load_snapshot(self):
        try:
            self._replica = TrackerMachine.restore(self.machine.snapshot())
        except Damaged as error:
            raise Broken(Promise.SOUND, error) from error

    def upgrade(self):
        self._apply([pack_operation(0, 0, 0, {"op": "raise_version", "version": NEWEST})])

    def restore(self, saved):
        """Become a new cluster that begins with the state of a backup."""
        driver = self._driver
        driver.index += 1000
        self.machine = driver.machine = saved.for_new_cluster(driver.index)
        self.load_snapshot()
        self.open_session()

    def open_session(self):
        driver = self._driver
        (opened,) = self._apply([pack_operation(0, 0, 0, {"op": "open_session"})])
        driver.session, driver.seq = opened["ok"]["session"], 0

    def tick(self):
        """End what has expired."""
        if self.machine.is_due(self._now_ms()):
            self._apply([])

    def deliver(self):
        while self.late:
            with suppress(P2PError):
                self.run(self.late.pop())

    def run(self, operation):
        driver = self._driver
        if isinstance(operation, AwaitAssignments):
            while not self.machine.placements.is_settled:
                self._apply([])
            return self.machine.placements.assignments(operation.peer)
        if isinstance(operation, QueueJob):  # so all tries of jobs can overlap
            return {"first": True}
        if isinstance(operation, Renew):
            self._apply([pack_operation(0, 0, 0, {"op": "renew", "peers": (operation.peer,)})])
            if (left_ms := self.machine.lease_left_ms(operation.peer)) is None:
                raise NotFound(f"{operation.peer} has no lease")
            return {"lease_ms": left_ms}
        if isinstance(operation, WatchChanges):
            place = operation.index, operation.position
            found, after = self.machine.changes.read(operation.prefix, place, operation.limit)
            changes = [unpack(one).to_wire() for one in found]
            return {"changes": changes, "next": after or (self.index + 1, 0)}
        if not isinstance(operation, WRITES):
            body = self.machine.query(operation, None, self._now_ms())
            return (
                with_extras(operation, body, self.machine) if type(operation) in EXTENDED else body
            )
        driver.seq += 1
        numbers = driver.session, driver.seq, driver.seq
        (reply,) = self._apply([pack_operation(*numbers, operation.to_wire())], operation)
        if "error" in reply:
            raise from_wire(reply)
        self.after_write(operation, reply["ok"])
        return reply["ok"]

    def _now_ms(self):
        return round(self._now_s() * 1000)

    def _apply(self, operations, write=None):
        self._driver.index += 1
        entry = self._driver.index, pack_entry(self._now_ms(), operations)
        replies = self.machine.apply(*entry).replies
        agree = self._replica.apply(*entry).replies == replies
        agree = agree and self._replica.state_hash == self.machine.state_hash
        require(agree, Promise.SOUND, f"the replicas differ at entry {entry[0]}")
        self.after_entry(write)
        return replies


class Client(TrackerClient):
    """The real calls, without a socket. A long poll returns at once."""

    identity = None
    configured = endpoints = (HERE,)

    def __init__(self, trackers):
        self.config, self._requester = ClientConfig(), self
        self._renewal, self._clock = None, trackers._now_s
        self._trackers = trackers
        self.is_cut = self.is_off = False
        self.calls, self.failures = [], 0
        self._unanswered_at_s = -math.inf
        self.fails = lambda operation: None
        """Returns one of :data:`FAILURES` for a call that is to fail."""

    has_reached = True

    def note_fleet(self, hosts):
        """This client dials nobody."""

    @property
    def unanswered_s(self):
        return self._trackers._now_s() - self._unanswered_at_s

    def call(self, operation, *, level=None, deadline_s=None):
        if self.is_off:
            raise PowerCut
        if (cancel := interrupting()) is not None and cancel.is_set():
            raise LocalError("cancelled")
        self.calls.append(operation.op)
        failure = self.fails(operation)
        self.failures += bool(failure)
        is_write = isinstance(operation, WRITES)
        if self.is_cut or failure:
            self._unanswered_at_s = self._trackers._now_s()
        if self.is_cut or failure == "unsent" or (failure and not is_write):
            raise NoTracker("no tracker answers")
        if failure:
            self._trackers.late.append(operation)
            if failure == "unanswered":
                with suppress(P2PError):
                    self._trackers.run(self._trackers.late.pop())
            raise OutcomeUnknown("no reply")
        return Reply(self._trackers.run(operation), self._trackers.index, 0, HERE, 1)

    def wait(self, operation, *_, **__):
        return self.call(operation)

    def close(self):
        """Nothing is open."""
