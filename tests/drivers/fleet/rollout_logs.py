"""Seeded logs of placements, agents and their switches, at cluster version 5 or later.

The draws depend only on the seed and on the replies, and those of version 5 use only what release
0.4.0 has. So two programs that apply logs alike get the same log from a seed.
"""

from __future__ import annotations

from hashlib import sha256
from random import Random

import msgpack

from tracker_raft.errors import P2PError
from tracker_raft.fleet.protocol.agents import ReadAgents
from tracker_raft.fleet.protocol.copies import (
    Drain,
    KeepVersion,
    RegisterAgent,
    ReportCopies,
    ready_mark,
)
from tracker_raft.fleet.protocol.placements import (
    AddPlacement,
    EndPlacement,
    ReadPlacements,
    ReadRollout,
)
from tracker_raft.fleet.protocol.releases import ReadReleases
from tracker_raft.fleet.protocol.rollouts import Preheat, ReportRunning, ReportSwitch, SkipHost
from tracker_raft.fleet.protocol.turns import ReadSwitches, ReportTurn, RetryRollout
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.files import Publish, Remove, Versions
from tracker_raft.protocol.namespaces import CloseNamespace, CreateNamespace
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import SetOwnRetention, SetRetention, Tag, Untag
from tracker_raft.protocol.swarm import Join

NAME = "team/m"
REFERENCES = "team/m@stable", "team/m"
PEERS = "abcdef"
OUTSIDERS = "ef"
"""Their owner has no role in the namespace."""
SELECTORS = "", "zone=a", "zone=b"
LIMITS = (0, 0), (1, 0), (1, 0), (1, 0), (2, 0), (0, 34), (0, 50)


def content(label):
    return sha256(label.encode()).digest()


def answer(machine, read):
    try:
        return machine.query(read)
    except P2PError as error:
        return error.to_wire()


def assignments(machine):
    """Of each live agent."""
    agents = machine.query(ReadAgents())["agents"]
    live = [row["peer"] for row in agents if row["state"] == "live"]
    return {peer: machine.placements.assignments(peer) for peer in live}


def reads(machine):
    """What people and agents are told."""
    wanted = [ReadSwitches(), ReadPlacements(), *map(ReadRollout, REFERENCES)]
    if machine.version >= 7:
        wanted.append(ReadReleases())
    return [answer(machine, read) for read in wanted], assignments(machine)


def as_in_both_releases(reply, live):
    """Release 0.5.0 adds ``runs`` to ``rollout``, and omits hosts that have left for good."""
    if "hosts" not in reply:
        return reply
    hosts = [host | {"runs": None} for host in reply["hosts"] if host["peer"] in live]
    return reply | {"hosts": [sorted(host.items()) for host in hosts]}


class RolloutLog:
    """Applies the log to ``machine``, and reads from it after each entry."""

    def __init__(self, seed, version):
        self.random, self.machine = Random(seed), TrackerMachine()
        self.seq = self.time_ms = 0
        self.runs = dict.fromkeys(PEERS, 1)
        self.running = {}
        """The version that each agent believes its host to run, by peer and reference."""
        self.marks = {peer: {} for peer in PEERS}
        self.assigned = {}
        self.trace = sha256()
        """Of all replies, reads and state hashes."""
        self.raise_to(version)
        roles = {"ann": "publisher", "bob": "publisher", "olga": "operator"}
        owners = [(role, one, content(one).hex(), "10.0.0.7") for one, role in roles.items()]
        opened = self.apply([(0, {"op": "open_session", "by": by}) for by in owners])
        self.ann, self.bob, self.olga = (reply["ok"]["session"] for reply in opened)
        first = [CreateNamespace("team"), self.publish(), Tag(NAME, "stable", 1)]
        first += [AddPlacement(REFERENCES[0], at_once=1), *map(self.register, PEERS)]
        self.apply([self.write(one) for one in first])

    def raise_to(self, version):
        self.apply([(0, {"op": "raise_version", "version": version})])

    def apply(self, writes):
        rows = []
        for session, body in writes:
            self.seq += 1
            seq = self.seq if session else 0
            rows.append(pack_operation(session, seq, seq, body))
        replies = self.apply_entry(self.machine.applied + 1, pack_entry(self.time_ms, rows))
        shown, self.assigned = reads(self.machine)
        if self.machine.version < 6:
            shown = [as_in_both_releases(reply, self.assigned) for reply in shown]
        self.trace.update(msgpack.packb([replies, shown, self.assigned, self.machine.state_hash]))
        return replies

    def apply_entry(self, index, entry):
        return self.machine.apply(index, entry).replies

    def step(self):
        """Apply one entry."""
        if self.random.random() < 0.12:
            self.time_ms += self.random.choice([100, 1_000, 1_000, 6_000, 61_000])
        count = self.random.choice([0, 1, 1, 1, 1, 2, 5])
        self.apply([self.write(self.draw()) for _ in range(count)])

    def write(self, operation):
        if isinstance(operation, (Drain, SetRetention)):
            return self.olga, operation.to_wire()
        is_outsider = getattr(operation, "peer", None) in set(OUTSIDERS)
        return self.bob if is_outsider else self.ann, operation.to_wire()

    def draw(self):
        kind, peer = self.random.random(), self.random.choice(PEERS)
        is_calm = self.seq // 150 % 2  # so that rollouts complete, too
        if kind < (0.02 if is_calm else 0.2):
            return self.command(peer)
        own = self.assigned.get(peer, {})
        placed = [one for one in own.get("assignments", ()) if "file" in one]
        if kind > 0.94 or not placed:
            return self.register(peer)
        return self.report(peer, self.random.choice(placed), own["copies"], is_calm)

    def publish(self):
        files = content(str(self.random.randrange(8)))
        return Publish(NAME, files, 10, 100, 16_384, replace=True)

    def register(self, peer):
        if self.random.random() < 0.25:
            self.runs[peer] += 1
        zone = "ab"[(PEERS.index(peer) + (self.random.random() < 0.1)) % 2]
        lease_ms = self.random.choice([1_000, 60_000, 600_000, 600_000])
        labels, run = f"zone={zone}", self.runs[peer]
        is_twin = self.machine.version >= 7 and peer == "e"  # it may replace d
        host = "host-d" if is_twin else f"host-{peer}"
        return RegisterAgent(peer, host, labels, lease_ms=lease_ms, run=run)

    def report(self, peer, assignment, revision, is_calm):
        """Mostly what an agent would say next, and sometimes anything."""
        one, name, turn = self.random.choice, assignment["name"], assignment.get("turn", {})
        file = FileRecord.from_wire(assignment.get("fallback", assignment["file"]))
        is_odd, state = not is_calm and self.random.random() < 0.1, turn.get("state")
        runs = self.running.get((peer, name), 0)
        if runs == file.version and not state and not is_odd:
            if self.random.random() < 0.3:
                return Join(peer, "10.0.0.1:7000", file.content, complete=True)
            self.marks[peer][name] = ready_mark(name, file)
            ready = b"".join(self.marks[peer].values())
            return ReportCopies(peer, revision, (file.content,), (), 10**9, ready)
        ends = ["done"] if is_calm else ["done", "done", "returning", "failed"]
        steps = {"switching": ends, "returning": ["failed"]}
        step = one(["ask", "done", "returning", "failed"] if is_odd else steps.get(state, ["ask"]))
        version, files = file.version, file.content
        if step != "ask" and state:
            version, files = turn["version"], turn["content"]
        if step == "done":
            self.running[peer, name] = runs = version
        said = peer, self.runs[peer], name, version, files, step
        more = {"previous": runs, "serial": max(self.seq - one([0] * 9 + [30]), 0)}
        if self.machine.version < 6 or peer in "af":  # agents of release 0.4.0
            return ReportTurn(*said, **more)
        is_down = self.random.random() < (0.5 if step == "failed" else 0.03)
        kind = {"no_command": peer == "b"} if self.machine.version >= 7 else {}
        if self.random.random() < 0.1:
            return ReportRunning(*said[:3], runs, is_down, more["serial"], **kind)
        if kind and peer in "cd" and step == "ask":  # these hosts lag
            older = answer(self.machine, Versions(NAME))["files"][-3:]
            taken = one([*older, {"version": version, "content": files}])
            said = *said[:3], taken["version"], taken["content"], step
            kind["lagging"] = True
        more |= kind
        interrupted = step == "done" and self.random.random() < 0.1
        return ReportSwitch(*said, **more, runs=runs, down=is_down, interrupted=interrupted)

    def command(self, peer):
        one = self.random.choice
        reference, on = one([REFERENCES[0], *REFERENCES]), one(SELECTORS)
        files = answer(self.machine, Versions(NAME)).get("files", ())
        version = one([file["version"] for file in files[-3:]] or [1])
        placement = reference, on, one([0, 0, 2]), one([0, 0, 1_000, 3_000]), True
        rare = [
            Untag(NAME, "stable"),
            Remove(one([NAME, *[f"{NAME}@v{version}"] * 4])),
            EndPlacement(reference),
            SetRetention(one([0, 1, 2]), None, one([0, 0, 5_000])),
            KeepVersion(f"{NAME}@v{version}", one([0, 2])),
        ]
        if self.machine.version >= 8:
            rare.append(SetOwnRetention(NAME, one([0, 1, 3])))
        commands = [
            *[AddPlacement(*placement, *one(LIMITS))] * 5,
            EndPlacement(reference, one(SELECTORS[1:])),
            *[RetryRollout(reference)] * 2,
            *[Tag(NAME, "stable", version), self.publish()] * 2,
            CloseNamespace("team", one([True, False])),
            Drain(f"host-{peer}", undo=one([True, True, False])),
            one(rare),
        ]
        if self.machine.version >= 6:
            commands += SkipHost(reference, f"host-{peer}"), Preheat(*placement)
        return one(commands)
