"""Logs in which retention drops versions and agents evict copies, at cluster version 8.

They use only what release 0.7.0 has. The draws depend on the seed and on the state, and only
``random()`` is drawn. So two programs that apply logs alike get the same log from a seed.
"""

from hashlib import sha256
from random import Random

import msgpack
from machine_driver import Driver, content, join, publish

from tracker_raft.config import MachineLimits
from tracker_raft.errors import NotFound
from tracker_raft.fleet.protocol.copies import (
    Drain,
    KeepVersion,
    ReadHeldCopies,
    RegisterAgent,
    ReleaseCopies,
    ReportCopies,
    ready_mark,
)
from tracker_raft.fleet.protocol.placements import AddPlacement, EndPlacement
from tracker_raft.fleet.protocol.rollouts import ReportSwitch
from tracker_raft.fleet.protocol.staging import CommitStage, EndStage, RenewStage, Stage
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.backups import NoteBackup
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.files import Lookup, Publish, Remove, Versions
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import SetOwnRetention, SetRetention, Tag, Untag
from tracker_raft.protocol.swarm import Leave

NAME, STABLE, PEERS = "m", "m@stable", "abc"
SIZE, LONG_MS = 10, 3_600_000


class TracedLog(Driver):
    """``trace`` hashes the replies and the state hash of each entry. It has no reads, which a
    later release may answer in more detail."""

    def __init__(self, version, **limits):
        self.trace, self.limits = sha256(), MachineLimits(**limits)
        super().__init__(self.limits)
        self.raise_to(version)

    def entry(self, *rows, at_ms=0):
        applied = super().entry(*rows, at_ms=at_ms)
        self.trace.update(msgpack.packb([applied.replies, self.machine.state_hash]))
        return applied

    def write(self, operation):
        """The result, which is empty after a refusal."""
        return self.run(operation.to_wire()).get("ok", {})

    def raise_to(self, version):
        self.raw(0, 0, 0, {"op": "raise_version", "version": version})

    def wait(self, *steps_ms):
        for step_ms in steps_ms:
            self.tick(self.machine.time_ms + step_ms)

    def restarted(self):
        """A second machine, from a snapshot that the trace includes."""
        blocks = [*self.machine.snapshot()]
        self.trace.update(b"".join(blocks))
        return TrackerMachine.restore(blocks, self.limits)

    def try_evictions(self, labels):
        """Trace what each agent could evict now. A second machine answers, so the copies stay."""
        machine, contents = self.restarted(), tuple(map(content, labels))
        for seq, peer in enumerate(PEERS, self.seq + 1):
            row = pack_operation(self.session, seq, seq, ReleaseCopies(peer, contents).to_wire())
            (reply,) = machine.apply(machine.applied + 1, pack_entry(0, [row])).replies
            self.trace.update(msgpack.packb([reply["ok"], machine.state_hash]))


class FleetLog(TracedLog):
    """Three hosts with small stores serve one name. Its pushes and releases may fail."""

    def __init__(self, seed, version, **limits):
        super().__init__(version, **limits)
        self.draw = Random(seed).random
        self.labels, self.running = {}, {}
        self.marks = {peer: {} for peer in PEERS}
        for peer in PEERS:
            self.register(peer)
        self.ok(AddPlacement(STABLE, ahead=True, at_once=1).to_wire())

    def one(self, *of):
        return of[int(self.draw() * len(of))]

    def files(self, read):
        try:
            return [*map(FileRecord.from_wire, self.query(read)["files"])]
        except NotFound:
            return []

    def recent(self):
        """The number and the label of one of the last versions."""
        files = self.files(Versions(NAME))[-4:]
        return self.one(*[(one.version, self.labels[one.content]) for one in files] or [(1, "0")])

    def look(self):
        kept = [self.labels[one.content] for one in self.files(Versions(NAME))]
        self.try_evictions(dict.fromkeys([*kept, *[*self.labels.values()][-2:]]))

    def step(self):
        self.push()
        for reference in (STABLE, NAME):
            self.roll_out(reference)
        self.one(self.command, self.command, self.detour)()
        self.look()

    # -- agents -----------------------------------------------------------------------------------

    def register(self, peer, *reports):
        self.write(RegisterAgent(peer, peer, "", 0, 0, LONG_MS, reports))
        self.report(peer)

    def report(self, peer, held=(), room=1_000):
        revision = self.query(ReadHeldCopies(peer))["revision"]
        ready = b"".join(self.marks[peer].values())
        self.write(ReportCopies(peer, revision, held, (), room, ready))

    def hold(self, peer, label):
        self.run(join(peer, label, complete=True, lease_ms=LONG_MS))
        self.report(peer, (content(label),))

    def roll_out(self, reference):
        how = self.one("done", "done", "done", "failed", "failed", "mixed", "slow")
        for file in self.files(Lookup(reference)):
            for peer in PEERS:
                self.switch(
                    peer,
                    reference,
                    file,
                    self.one("done", "failed", "slow", "hangs") if how == "mixed" else how,
                )

    def switch(self, peer, reference, file, how):
        def say(step):
            said = peer, 1, reference, file.version, file.content, step
            runs = self.running.get((peer, reference), 0)
            return self.write(ReportSwitch(*said, previous=runs, runs=runs)).get("turn", {})

        if how == "slow":
            self.register(peer, (file.content, "fetching", 0, 0, ""))
        elif say("ask").get("granted") and how != "hangs":
            if how == "done":
                self.running[peer, reference] = file.version
                self.marks[peer][reference] = ready_mark(reference, file)
            say(how)
            self.hold(peer, self.labels[file.content])

    # -- publishers and operators -----------------------------------------------------------------

    def push(self):
        one, (version, earlier) = self.one, self.recent()
        label = one(earlier, *[str(len(self.labels))] * 7)
        self.labels[content(label)] = label
        push, tags = (NAME, content(label), 1), one((), *[("stable",)] * 4)
        wish = {"copies": one(1, 2, 3), "apart": one("", "a"), "or_fewer": one(True, False)}
        expects = {}
        if self.machine.version >= 8 and one(True, False):
            wish["base"] = content(earlier)
            expects = {"expects": one(NAME, STABLE), "expected": one(0, version)}
        self.report(one(*PEERS), room=one(0, 1_000, 1_000))
        self.write(Stage(*push, SIZE, 100, 524_288, tags, **wish))
        for peer in PEERS:
            self.report(peer, room=SIZE * one(0, 1, 2, 3, 4, 100))
        self.look()
        self.detour()
        for peer in PEERS:
            self.report(peer)
        end = one("killed", "early", *["whole"] * 8)
        for peer in PEERS if end == "whole" else "a":
            self.hold(peer, label)
        if end != "killed":
            commit = self.write(CommitStage(*push, tags, **expects))
            commit = commit or self.write(CommitStage(*push, tags))
            self.write(EndStage(*push, commit.get("committed", False)))
        self.look()

    def detour(self):
        """Give a version one more reason to stay, for a moment."""
        version, label = self.recent()
        placed, peer = self.one(NAME, f"{NAME}@v{version}", f"{NAME}@old"), self.one(*PEERS)
        begin, end = self.one(
            *[(AddPlacement(placed), EndPlacement(placed))] * 2,
            (Tag(NAME, "other", version), Untag(NAME, "other")),
            (Publish("twin", content(label), SIZE, 100, 524_288), Remove("twin")),
            (Drain(peer), Drain(peer, undo=True)),
        )
        self.write(begin)
        self.look()
        self.write(end)

    def command(self):
        one, (version, label), peer = self.one, self.recent(), self.one(*PEERS)
        commands = [
            Tag(NAME, one("stable", "old"), version),
            Untag(NAME, "old"),
            AddPlacement(STABLE, copies=one(0, 0, 1, 2), at_once=one(0, 1, 1)),
            AddPlacement(NAME, at_once=one(0, 1)),
            KeepVersion(f"{NAME}@v{version}", one(0, 0, 1)),
            ReleaseCopies(peer, tuple(self.labels)),
            Leave(peer, content(label)),
            Remove(f"{NAME}@v{version}"),
            NoteBackup(one(1, 1_700_000_000)),
            *[SetRetention(one(None, 0, 1, 1, 2), one(0, 1_000), one(0, 2_000))] * 3,
        ]
        if self.machine.version >= 8:
            commands += [SetOwnRetention(one(NAME, NAME, "absent"), one(0, 1, 1, 3))] * 2
        self.write(one(*commands))
        self.write(one(*commands))
        self.wait(*one((), (100,), (1_000, 2_000), (31_000,)))


def fleet(seed, version=8, **limits):
    """A log that begins at an older version rises to 8 after a third of its steps."""
    log = FleetLog(seed, version, **limits)
    for number in range(45):
        if number == 15:
            log.raise_to(8)
        log.step()
    return log.trace


def sweep_after_a_rise(unseeded_ms):
    """Version 7 lowers the retention of more names and versions than one slice takes."""
    log = TracedLog(7)
    for number in range(600):
        for version in range(4 if number < 70 else 1):
            log.ok(publish(f"n{number:03}", f"{number} {version}", replace=True))
    log.ok(join("a", "1 3", complete=True, lease_ms=LONG_MS))
    log.write(Tag("n000", "stable", 1))
    log.write(AddPlacement("n002@v1"))
    log.write(SetRetention(3, unseeded_ms))
    log.write(NoteBackup(1))
    log.wait(100, 100)
    log.raise_to(8)
    for change in (
        NoteBackup(2),
        SetRetention(None, 2_000),
        Tag("n000", "stable", 3),  # only the backup has the tag at v1
        SetOwnRetention("n003", 3),
        SetRetention(None, 0),
        SetRetention(1),
        SetRetention(None, None, 1_000),
    ):
        assert "ok" in log.run(change.to_wire())
        log.wait(1_000, *[100] * 12)
        log.machine = log.restarted()
    return log.trace


def content_with_many_names():
    """The search for tags ends after some names."""
    log = TracedLog(8)
    for number in range(18):
        log.ok(publish(f"n{number:02}", "same"))
        log.try_evictions(["same", "unknown"])
    return log.trace


def crossing_pushes(seed):
    """Pushes of one name share leases, overtake each other and expire, under a low retention."""
    log = FleetLog(seed, 7)
    one = log.one
    log.write(SetRetention(2))
    for number in range(900):
        if number == 200:
            log.raise_to(8)
        label, meta = str(number // 40 + one(0, 1, 2)), one("", "", "", "step=1")
        push, tags = (NAME, content(label), one(1, 1, 2)), one((), ("stable",))
        wish = {"copies": 1, "anew": one(False, False, True), "began": one(0, 0, 1), "meta": meta}
        commit = {"meta": meta}
        if number >= 200:
            newest = max((file.version for file in log.files(Lookup(NAME))), default=0)
            wish["base"] = one(b"", content(str(number // 40)))
            commit |= {"expects": one("", NAME, STABLE), "expected": one(0, newest)}
        log.hold(one(*PEERS), label)
        writes = [
            Stage(*push, SIZE, 100, 524_288, tags, **wish),
            CommitStage(*push, tags, **commit),
        ]
        log.write(one(*writes * 3, RenewStage(*push), EndStage(*push, one(True, False))))
        log.wait(*one((), (1_000,)))
    return log.trace


def ways_back(version, at_once, kept, copies):
    """Releases succeed, hang, halt, lag and are undone. After each, a store gets tight
    while the next version is pushed. A second reference lags behind."""
    log, canary = FleetLog(0, version), f"{NAME}@canary"
    log.ok(AddPlacement(STABLE, ahead=True, at_once=at_once).to_wire())
    log.write(SetRetention(kept))

    def release(number, how="done", reference=STABLE, peers=PEERS):
        log.write(Tag(NAME, reference.partition("@")[2], number))
        for file in log.files(Lookup(reference)):
            for peer in peers:
                log.switch(peer, reference, file, how)
        for peer in "bc":  # so host a has the last copies
            revision = log.query(ReadHeldCopies(peer))["revision"]
            log.write(ReportCopies(peer, revision, (), tuple(log.labels), 1_000))
        log.report("a", room=0)
        log.look()
        log.write(Stage(NAME, content("next"), 1, SIZE, copies=1, anew=True))
        for room in range(4):
            log.report("a", room=room * SIZE)
            log.look()
        log.write(AddPlacement(f"{NAME}@v{number}"))
        log.look()
        log.write(EndPlacement(f"{NAME}@v{number}"))
        log.write(EndStage(NAME, content("next"), 1))

    def added():
        label = str(len(log.labels))
        log.labels[content(label)] = label
        number = log.ok(publish(NAME, label, replace=True))["file"]["version"]
        log.write(KeepVersion(NAME, copies))
        log.hold("a", label)
        return number

    log.ok(AddPlacement(canary, ahead=True, at_once=at_once).to_wire())
    for _ in range(2):
        release(good := added())
        release(good, reference=canary)
    release(added(), "hangs")
    release(added(), "failed", peers="a")
    release(added())
    log.write(Untag(NAME, "canary"))
    added()
    log.raise_to(8)
    release(added(), "slow")
    release(good)
    return log.trace


def single_reasons(version):
    """One placement, or one host, alone decides whether the last copy of a version stays."""
    log = FleetLog(0, version)

    def switch(number, **hosts):
        log.ok(Tag(NAME, "stable", number).to_wire())
        for peer, how in hosts.items():
            log.switch(peer, STABLE, *log.files(Lookup(STABLE)), how)
        for placed in (NAME, *(f"{NAME}@v{one}" for one in range(1, 8))):
            log.ok(AddPlacement(placed).to_wire())
            log.look()
            log.ok(EndPlacement(placed).to_wire())

    for label in "1234567":
        log.labels[content(label)] = label
        log.ok(publish(NAME, label, replace=True))
    log.ok(Stage(NAME, content("fix"), 1, SIZE, copies=1).to_wire())
    for number in (1, 2):
        switch(number, a="done", b="done", c="done")
    switch(3, a="failed")
    switch(4, a="done", b="failed")
    switch(5, b="hangs", c="hangs")
    switch(6, a="hangs")
    switch(7)
    log.ok(SetRetention(1).to_wire())
    log.ok(publish(NAME, "1", replace=True))
    return log.trace
