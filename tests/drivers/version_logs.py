"""The logs that ``tests/interop/golden_versions.json`` records.

The stories aim at single rules. The seeded logs mix all rules of a version, and rise to it.
"""

import json
from copy import replace
from functools import cache, partial
from hashlib import sha256
from itertools import combinations
from pathlib import Path
from unittest.mock import patch

import msgpack
from fleet import deletion_logs
from fleet.copy_logs import random_log
from fleet.deletion_logs import NAME, PEERS, SIZE, STABLE, FleetLog
from fleet.rollout_logs import RolloutLog
from machine_driver import Driver, content
from version_stories import RISES, STORIES, signed

from tracker_raft.fleet.protocol.copies import RegisterAgent, ReleaseCopies, ReportCopies
from tracker_raft.fleet.protocol.jobs import BeginJob, ReadLineage, Withdraw
from tracker_raft.fleet.protocol.placements import AddPlacement
from tracker_raft.fleet.protocol.rollouts import ReportRunning, ReportSwitch
from tracker_raft.fleet.protocol.staging import CommitStage, EndStage, Stage
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.origins.protocol.operations import KeepListing
from tracker_raft.protocol.backups import BeginBackup, NoteBackup
from tracker_raft.protocol.files import Lookup, Versions
from tracker_raft.protocol.retention import SetRetention, Tag

RELEASED = 11
"""The newest cluster version that is frozen."""
GOLDEN = Path(__file__).parents[1] / "interop" / "golden_versions.json"


@cache
def recorded():
    return json.loads(GOLDEN.read_text())


def hash_of(log):
    """Run a log, and hash what it returns, its replies and its states. The text of a refusal is no
    part of the state, and may change."""
    trace, apply = sha256(), TrackerMachine.apply

    def traced(machine, index, entry):
        applied = apply(machine, index, entry)
        replies = [{**one, "message": None} for one in applied.replies]
        trace.update(msgpack.packb([replies, machine.state_hash]))
        return applied

    with patch.object(TrackerMachine, "apply", traced):
        trace.update(msgpack.packb(log()))
    return trace.hexdigest()[:16]


class JobLog(FleetLog):
    """Its publishers and agents also send what cluster version 9 adds."""

    def report(self, peer, held=(), room=1_000):
        due = self.machine.placements.assignments(peer)
        asked = [(one["file"]["content"], one["check"]) for one in due["kept"] if "check" in one]
        checked = tuple((files, n - self.one(1, *[0] * 9)) for files, n in asked if files in held)
        ready = b"".join(self.marks[peer].values())
        said = peer, due["copies"], held, (), room, ready
        self.write(ReportCopies(*said, can_check=peer != "c", checked=checked))

    def look(self):
        """One agent makes room, for some purpose."""
        one, contents = self.one, [*self.labels][-5:]
        purpose = one(b"", contents[-1], contents[-1], one(*contents)), one(True, False)
        self.write(ReleaseCopies(one(*PEERS), (one(*contents),), *purpose))

    def step(self):
        super().step()
        self.job()
        self.roll_out(STABLE)
        backup = NoteBackup(1, self.one(0, self.index - 20))
        self.write(self.one(BeginBackup(), backup, SetRetention(2, trim=True)))
        self.try_evictions([*self.labels.values()][-6:])

    def job(self):
        one, (parent, base) = self.one, self.recent()
        label = one(base, *[str(len(self.labels))] * 4)
        self.labels[content(label)] = label
        push, tags = (NAME, content(label), 2), one((), ("stable",), ("old", "stable"))
        seen = tuple(
            (tag, file.content) for tag in tags for file in self.files(Lookup(f"{NAME}@{tag}"))
        )
        job = content(one("nightly", "weekly"))
        both = {"job": job, "keep": one(None, None, 1, 3), "without_copies": self.draw() < 0.1}
        self.write(BeginJob(NAME, job, seen, self.draw() < 0.2, may_recur=one(True, False)))
        wish = {"base": content(base), "inherited": one("", "0-1"), "or_fewer": True}
        existing = parent if label == base else 0
        self.write(Stage(*push, SIZE, 100, 524_288, tags, existing=existing, **wish, **both))
        for peer in PEERS:
            self.look()
            self.hold(peer, label)
        one(self.look, self.command)()
        terms = {"guards": seen, "parent": parent, "behind": one((), (), tags[:1])}
        for _ in range(one(0, 1, 1, 1, 2)):
            self.write(CommitStage(*push, tags, **terms, **both))
        self.write(EndStage(*push, one(True, True, False), job))


class UndoLog(JobLog):
    """Its publishers and agents also send what cluster version 10 adds."""

    def write(self, operation):
        return super().write(replace(operation, **self.further_fields(operation)))

    def further_fields(self, operation):
        one = self.one
        if isinstance(operation, CommitStage):
            return {
                "bare_job": one(None, 0, self.recent()[0], *[self.bare_job()] * 5),
                "provisional": one(True, True, False),
                "spares": one((), (self.recent()[0],)),
                "takes_out": one((), (), (), (self.recent()[0],)),
            }
        if isinstance(operation, Tag):
            return {"pointers": one((), (signed(operation.version, 0),))}
        if isinstance(operation, ReleaseCopies):
            return {"only_duplicates": one(True, False, False)}
        return {}

    def bare_job(self):
        if not self.files(Versions(NAME)):
            return 0
        return self.query(ReadLineage(NAME, self.recent()[0])).get("bare_job", 0)

    def job(self):
        """Sometimes it undoes itself, or is killed between the two steps of that."""
        bases = self.files(Lookup(STABLE))
        super().job()
        one, goal = self.one, bases[0].version if bases else self.recent()[0]
        for file in self.files(Lookup(one(STABLE, NAME))):
            parent = one(0, goal, self.recent()[0], file.version - 1)
            undo = Withdraw(NAME, file.version, file.content, parent, "stable", goal)
            for step in (undo, Tag(NAME, "stable", goal))[: one(0, 0, 1, 2)]:
                self.write(step)
        self.write(KeepListing(one(NAME, "twin"), one(b"", content(str(goal)))))


class ServerLog(RolloutLog):
    """Its placements have soaks, and its agents describe their servers and their failures."""

    def draw(self):
        one, operation = self.random.choice, super().draw()
        if isinstance(operation, ReportSwitch | ReportRunning) and operation.peer != "b":
            presence = one(["", "waiting", "starting", "absent", "crashing", *["serving"] * 5])
            programs = {"programs": one(["", "chat", "chat,search"]), "left": one(["", "search"])}
            return replace(operation, presence=presence, **programs)
        if type(operation) is AddPlacement:
            return replace(operation, soak_ms=one([None, 0, 5_000]))
        if isinstance(operation, RegisterAgent) and self.random.random() < 0.3:
            files, code = content(str(one(range(8)))), one(["no_room", "disk_hangs"])
            failed = ((files, "failed", 0, 0, "stuck"),)
            return replace(operation, reports=failed, codes=((files, code),))
        return operation


def rising(kind, steps, seed, version, goal):
    """The log rises to ``goal`` after a third of its steps."""
    log = kind(seed, version)
    for number in range(steps):
        if number == steps // 3:
            log.raise_to(goal)
        log.step()
    return [*log.machine.snapshot()]


def copies(seed, version, goal):
    driver = Driver()
    for at, entries in ((version, 200), (goal, 300)):
        list(random_log(driver, seed + at + entries, at, entries))
    return [*driver.machine.snapshot()]


def ways_back(version):
    deletion_logs.ways_back(version, at_once=1, kept=1, copies=1)


def _stories():
    for name, (first, run) in STORIES.items():
        for version in range(first, RELEASED + 1):
            yield f"{name}-at-{version}", partial(run, version)
    for name, (first, run) in RISES.items():
        for version, goal in combinations(range(first, RELEASED + 1), 2):
            yield f"{name}-from-{version}-to-{goal}", partial(run, version, goal)


def _seeded():
    for version in range(6, RELEASED + 1):
        yield f"ways_back-at-{version}", partial(ways_back, version)
    for goal in range(9, RELEASED + 1):
        for name, run, versions in (
            ("copies", copies, (4, goal)),
            ("rollouts", partial(rising, RolloutLog, 600), (5, 6, goal - 1, goal)),
            ("jobs", partial(rising, JobLog, 40), (7, goal - 1, goal, goal)),
        ):
            for seed, version in enumerate(versions):
                yield f"{name}-{seed}-from-{version}-to-{goal}", partial(run, seed, version, goal)
    for goal in range(10, RELEASED + 1):
        for name, kind, steps in (("undos", UndoLog, 30), ("servers", ServerLog, 600)):
            for seed, version in enumerate((goal - 1, goal)):
                run = partial(rising, kind, steps, seed, version, goal)
                yield f"{name}-{seed}-from-{version}-to-{goal}", run


SHORT, SEEDED = dict(_stories()), dict(_seeded())
LOGS = SHORT | SEEDED
