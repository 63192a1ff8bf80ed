"""A state machine with a placed reference, and agents that report as real ones do."""

from __future__ import annotations

from machine_driver import Driver, content, join, publish

from tracker_raft.fleet.protocol.agents import ReadAgents
from tracker_raft.fleet.protocol.copies import RegisterAgent, ReportCopies, ready_mark
from tracker_raft.fleet.protocol.placements import AddPlacement, ReadRollout
from tracker_raft.fleet.protocol.rollouts import ReportSwitch, SkipHost
from tracker_raft.fleet.protocol.turns import ReportTurn
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.files import Lookup, Versions
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import Tag

BARE = "team/m"
NAME = "team/m@stable"
LONG_MS = 3_600_000


class Hosts:
    """Agents that all run version 1 of 4. Those in ``old`` are agents of release 0.4.0."""

    def __init__(self, peers="abc", *, old="", version=6, driver=None, **placement):
        self.driver = driver or Driver()
        self.old, self.runs, self.running = set(old), {}, {}
        self.raise_to(version)
        for label in "1234":
            self.publish(label)
        self.tag(1)
        for peer in peers:
            self.register(peer)
        self.place(**(placement or {"at_once": 1}))
        self.switch(*self.placed())

    @property
    def machine(self):
        return self.driver.machine

    def ok(self, operation):
        return self.driver.ok(operation.to_wire())

    def refused(self, operation):
        return self.driver.refused(operation.to_wire())

    def together(self, *operations):
        """Apply them in one entry."""
        driver, first = self.driver, self.driver.seq + 1
        driver.seq += len(operations)
        numbered = enumerate(operations, first)
        rows = [(driver.session, seq, first, one.to_wire()) for seq, one in numbered]
        assert all("ok" in reply for reply in driver.entry(*rows).replies)

    def wait(self, duration_ms=0):
        self.driver.tick(self.machine.time_ms + duration_ms)

    def restart_tracker(self):
        self.driver.machine = TrackerMachine.restore(self.machine.snapshot())

    def restore_backup(self):
        self.driver.index += 1_000
        backup = self.machine.for_new_cluster(self.driver.index)
        self.driver.machine = TrackerMachine.restore(backup.snapshot())
        self.driver.session, self.driver.seq = self.driver.open(), 0

    # -- commands ---------------------------------------------------------------------------------

    def raise_to(self, version):
        self.driver.raw(0, 0, 0, {"op": "raise_version", "version": version})

    def publish(self, label):
        self.driver.ok(publish(BARE, label, replace=True))

    def tag(self, version):
        self.ok(Tag(BARE, "stable", version))

    def place(self, **fields):
        return self.ok(AddPlacement(NAME, **fields))

    def skip(self, peer):
        return self.ok(SkipHost(NAME, f"host-{peer}"))["skipped"]

    # -- agents -----------------------------------------------------------------------------------

    def register(self, peer, labels="", lease_ms=LONG_MS):
        run = self.runs.setdefault(peer, 1)
        self.ok(RegisterAgent(peer, f"host-{peer}", labels, lease_ms=lease_ms, run=run))

    def restart(self, peer):
        self.runs[peer] += 1
        self.register(peer)

    def lose(self, peer):
        """Its lease ends."""
        self.register(peer, lease_ms=1_000)
        self.wait(1_000)

    def report(self, peer, step, version, *, down=False, **more):
        runs = self.running.get(peer, 0)
        said = peer, self.runs[peer], NAME, version, content(str(version)), step
        if peer in self.old or self.machine.version < 6:
            return ReportTurn(*said, previous=runs, **more)
        return ReportSwitch(*said, previous=runs, runs=runs, down=down, **more)

    def say(self, peer, step, version=None, **more):
        return self.ok(self.report(peer, step, version or self.target, **more))["turn"]

    def asks(self, peer, version=None, **more):
        """Whether it gets its turn."""
        return self.say(peer, "ask", version, **more).get("granted", False)

    def granted(self, peers):
        return "".join(peer for peer in peers if self.asks(peer))

    def succeed(self, peer, version=None):
        self.running[peer] = version = version or self.target
        self.say(peer, "done", version)
        self.mark(peer, version)

    def fail(self, peer, version=None, *, down=False):
        """``down``: the return fails too."""
        self.say(peer, "returning", version, message="no such layer", down=True)
        return self.say(peer, "failed", version, message="no such layer", down=down)

    def switch(self, *peers):
        for peer in peers:
            assert self.asks(peer), peer
            self.succeed(peer)

    def release(self, version):
        self.tag(version)
        self.switch(*self.placed())

    def mark(self, peer, version, **kind):
        """It holds and serves a version, and reports the ready mark."""
        reference = NAME if version == self.target else f"{BARE}@v{version}"
        file = self.driver.query(Lookup(reference))["files"][0]
        mark = ready_mark(NAME, FileRecord.from_wire(file), **kind)
        self.driver.ok(join(peer, str(version), complete=True, lease_ms=LONG_MS))
        revision = self.assignments(peer)["copies"]
        self.ok(ReportCopies(peer, revision, (file["content"],), (), 10**9, mark))

    # -- reads ------------------------------------------------------------------------------------

    @property
    def target(self):
        return self.driver.query(Lookup(NAME))["files"][0]["version"]

    def assignments(self, peer):
        return self.machine.placements.assignments(peer)

    def assignment(self, peer):
        (found,) = self.assignments(peer)["assignments"]
        return found

    def hint(self, peer):
        return self.assignment(peer).get("turn", {})

    def held(self, peer):
        return [one["name"] for one in self.assignments(peer).get("held", ())]

    def placed(self):
        """The live agents that are assigned the reference."""
        agents = self.driver.query(ReadAgents())["agents"]
        live = [row["peer"] for row in agents if row["state"] == "live"]
        return [peer for peer in live if self.assignments(peer)["assignments"]]

    def woken(self):
        found = set()
        while self.machine.placements.has_changed:
            found.update(self.machine.placements.take_affected())
        return found

    def rollout(self):
        return self.driver.query(ReadRollout(NAME))

    def row(self, peer):
        (found,) = (row for row in self.rollout()["hosts"] if row["peer"] == peer)
        return found

    def halted_at(self):
        return self.rollout().get("halted", {}).get("peer")

    def versions(self):
        return [file["version"] for file in self.driver.query(Versions(BARE))["files"]]
