"""A fleet of agents around one state machine, with faults drawn from a seed.

Real: the state machine, the client's calls, the agent's reports of copies, its guard, what it keeps
and the plan of eviction. Modelled: disks, transfers, threads and time. Consensus is left to the
other simulation; here a second replica, loaded from snapshots, must agree after every entry.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from random import Random

from machine_driver import Driver, content

from peer.agent import placed
from peer.agent.guard import TrackerGuard, note_holder
from peer.agent.holding import CopyReports
from peer.store import eviction
from peer.store.eviction import Holding, Space
from tracker_raft.client import Reply
from tracker_raft.client.calls.copies import CopyCalls
from tracker_raft.client.calls.placements import PlacementCalls
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import NotFound, NoTracker, OutcomeUnknown, P2PError, from_wire
from tracker_raft.machine import TrackerMachine
from tracker_raft.protocol import commands
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.versions import NEWEST

LEASE_S = 3.0
NAMES = "a", "b"
SIZE = 10
HERE = Address("127.0.0.1", 1)


class Broken(Exception):
    """A promise does not hold."""


def require(holds, promise):
    if not holds:
        raise Broken(promise)


class Client(CopyCalls, PlacementCalls):
    """The connection of one host. While it is cut, a write may still arrive, and does so late."""

    config = ClientConfig()

    def __init__(self, fleet):
        self._fleet, self._requester = fleet, self
        self.is_cut = self.delays = False

    def call(self, operation, deadline_s=None):
        if self.is_cut:
            raise NoTracker("cut off")
        if self.delays and isinstance(operation, commands.ReportCopies | commands.ReleaseCopies):
            self.delays = False
            self._fleet.late.append(operation)
            raise OutcomeUnknown("no reply")
        return Reply(self._fleet.run(operation), 0, 0, HERE, 1)

    def wait(self, operation, *_, **__):
        return self.call(operation)


@dataclass
class Stored:
    content: bytes
    used_s: float
    names: tuple[str, ...] = ()
    placed: bool = False
    is_synced: bool = False
    is_linked: bool = False


class Host:
    """A disk of ``places`` contents, and the agent on it."""

    def __init__(self, fleet, peer, zone, places):
        self.fleet, self.peer, self.zone, self.places = fleet, peer, zone, places
        self.disk: dict[bytes, Stored] = {}
        self.client = Client(fleet)
        self.distrusts: set[tuple[str, int]] = set()
        self.is_broken = False
        """Its fetches fail, although it has room."""
        directory = fleet.directory / peer
        directory.mkdir(parents=True)
        note_holder(directory, peer)
        self.guard = TrackerGuard(directory, self.client)
        self.start()

    def start(self):
        self.run = self.fleet.random.getrandbits(32) + 1
        self.copies = CopyReports(self.peer, self, self.client, lambda: None)
        self.attempts = placed.Attempts()

    # As a ContentStore:

    def synced(self):
        return {one.content: one.is_synced for one in self.disk.values()}

    def find(self, wanted):
        return self.disk.get(wanted)

    def sync(self):
        for one in self.disk.values():
            one.is_synced = True

    def room_bytes(self):
        return SIZE * (self.places - sum(one.placed for one in self.disk.values()))

    # As an agent:

    def beat(self):
        with suppress(P2PError):
            said = {"labels": {"zone": self.zone}, "reports": self.attempts.reports({}, {})}
            self.client.report_agent(
                self.peer, host=self.peer, lease_s=LEASE_S, run=self.run, **said
            )

    def follow(self):
        with suppress(P2PError):
            found = self.client.assignments(self.peer)
            self.copies.seen(found.copies_revision)
            records = {one.name: one.record for one in (*found.assignments, *found.kept)}
            accepted = {n: r for n, r in records.items() if (n, r.version) not in self.distrusts}
            assigned = {one.name: one.record.content for one in found.assignments}
            keep = placed.to_keep(assigned, self.disk.values())
            for one in self.disk.values():
                one.placed = one.content in keep
            missing = {r.content: n for n, r in accepted.items() if r.content not in self.disk}
            self.attempts.forget(missing)
            for wanted in self.attempts.next(missing, (), self.fleet.now_ms / 10):
                if not self.is_broken and self.fetch(wanted, missing[wanted]):
                    self.disk[wanted].placed = wanted in keep
                else:
                    self.attempts.failed(wanted, "failed", self.fleet.now_ms / 10)
            offered = {name: accepted[name] for name in assigned if name in accepted}
            self.copies.offer(offered, (), {one.content for one in accepted.values()})

    def report(self, sync_all=False):
        with suppress(P2PError):
            self.copies.turn(sync_all=sync_all)

    def fetch(self, wanted, name=""):
        if wanted in self.disk or not self.fleet.has_source(wanted):
            return False
        held = [
            Holding(one.content, {one.content: SIZE}, one.used_s, one.placed)
            for one in self.disk.values()
        ]
        linked = {one.content: SIZE for one in self.disk.values() if one.is_linked}
        space = Space(SIZE * self.places)
        plan = partial(eviction.to_free, new={wanted: SIZE}, space=space, linked=linked)
        going = eviction.with_consent(held, plan, self.guard).going
        if going is None:
            return False
        for one in going:
            require(not self.disk.pop(one.content).is_linked, "eviction frees space")
            self.fleet.check_eviction(one.content)
        self.disk[wanted] = Stored(wanted, self.fleet.driver.index, (name,))
        return True


class Fleet:
    def __init__(self, seed, directory):
        self.random, self.directory = Random(seed), directory
        self.driver, self.now_ms = Driver(), 0
        self.driver.entry((0, 0, 0, {"op": "raise_version", "version": NEWEST}))
        self.replica = TrackerMachine.restore(self.driver.machine.snapshot())
        self.client = Client(self)
        self.hosts: list[Host] = []
        self.joined = self.evictions = 0
        self.late = []
        self.served: set[bytes] = set()
        """By publishers."""
        self.destroyed: set[tuple[str, bytes]] = set()
        """Synced copies that a fault took, while the trackers cannot know it."""
        self.versions: dict[str, bytes] = {}
        self.wanted: dict[str, int] = {}
        """Copies of kept versions."""
        self.placed: dict[str, int] = {}
        self.tags: dict[str, str] = {}
        for _ in range(3):
            self.join()

    # -- the trackers -----------------------------------------------------------------------------

    def run(self, operation):
        machine = self.driver.machine
        if isinstance(operation, commands.AwaitAssignments):
            return machine.placements.assignments(operation.peer)
        if not isinstance(operation, commands.WRITES):
            return machine.query(operation)
        self.driver.seq += 1
        numbers = self.driver.session, self.driver.seq, self.driver.seq
        (reply,) = self.apply([pack_operation(*numbers, operation.to_wire())])
        if "error" in reply:
            raise from_wire(reply)
        return reply["ok"]

    def apply(self, operations):
        self.driver.index += 1
        entry = self.driver.index, pack_entry(self.now_ms, operations)
        replies = self.driver.machine.apply(*entry).replies
        require(self.replica.apply(*entry).replies == replies, "replicas agree")
        require(self.replica.state_hash == self.driver.machine.state_hash, "replicas agree")
        return replies

    def counted(self):
        holders = self.driver.machine.placements.copies.holders
        return {(peer, one) for one in self.versions.values() for peer in holders.of(one)}

    # -- the promises -----------------------------------------------------------------------------

    def durable(self):
        stored = ((host.peer, one) for host in self.hosts for one in host.disk.values())
        return {(peer, one.content) for peer, one in stored if one.is_synced} | self.destroyed

    def has_source(self, wanted):
        is_filler = wanted not in self.versions.values()
        return is_filler or wanted in self.served or any(wanted in one.disk for one in self.hosts)

    def check_eviction(self, evicted):
        self.evictions += 1
        left = sum(one == evicted for _, one in self.durable())
        for version in (name for name, one in self.versions.items() if one == evicted):
            tags = [tag for tag, tagged in self.tags.items() if tagged == version]
            require(left or not (tags or version in self.placed), "the last copy stays")
            counts = self.wanted.get(version, 0), *(self.placed.get(n, 0) for n in (version, *tags))
            require(left >= max(counts), "a holder lets go only after its successor has it")

    def check(self):
        counted, hosts = self.counted(), {host.peer: host for host in self.hosts}
        on_their_way = {(late.peer, one) for late in self.late for one in getattr(late, "held", ())}
        self.destroyed &= counted | on_their_way
        require(counted <= self.durable(), "a counted copy is on disk")
        for name in self.placed:
            found = self.client.rollout(name)
            for peer in (one.peer for one in found.hosts if one.state == "has"):
                refuses = peer in hosts and (name, found.file.version) in hosts[peer].distrusts
                is_there = (peer, found.file.content) in counted
                require(is_there and not refuses, "a job gets what its host has")

    def check_recovery(self):
        """With hosts enough and no more faults, whatever has a copy gets all of them."""
        self.late.clear()
        for host in self.hosts:
            host.client.is_cut = host.client.delays = False
            host.distrusts.clear()
        for _ in range(3):
            self.join(places=100, is_broken=False)
        for _ in range(16):
            self.work()
        for one in self.client.missing_copies():
            name = f"{one.name}@v{one.version}"
            require(not self.has_source(self.versions[name]), "lost copies are replaced")

    # -- what happens -----------------------------------------------------------------------------

    def play(self, steps):
        usual = [self.work] * 3 + [self.job] * 6 + [self.push] * 2 + [self.one_step] * 4
        changes = [self.tag, self.place, self.join, self.drain, self.load_snapshot, self.link]
        faults = [self.lose, self.power_cut, self.rot, self.cut, self.delay, self.delay]
        for _ in range(steps):
            self.random.choice([*usual, *changes, *faults, self.deliver])()
            self.check()
        self.check_recovery()

    def host(self):
        return self.random.choice(self.hosts)

    def work(self):
        self.now_ms += 600
        self.apply([])
        for host in self.random.sample(self.hosts, len(self.hosts)):
            for step in (host.beat, host.follow, host.report, host.report):
                step()

    def one_step(self):
        host = self.host()
        self.random.choice((host.beat, host.follow, host.report, partial(host.report, True)))()

    def job(self):
        """Jobs on some hosts fetch the same content, so their disks fill at the same moment."""
        filler = content(f"filler {self.driver.index} {self.random.random()}")
        wanted = self.random.choice([*[*self.versions.values()][-3:], filler, filler])
        for host in self.random.sample(self.hosts, 2):
            host.fetch(wanted)

    def push(self):
        name, new = self.random.choice(NAMES), content(f"version {len(self.versions)}")
        if sum(one.startswith(name) for one in self.versions) == 16:  # no version is dropped
            return
        record = self.run(commands.Publish(name, new, SIZE, 100, 16384, replace=True))["file"]
        version = f"{name}@v{record['version']}"
        self.versions[version], self.served = new, {new}  # the publisher before has left
        if self.random.random() < 0.4:
            self.wanted[version] = self.client.keep(version, self.random.choice((1, 2, 2))).wanted
        if self.random.random() < 0.3:
            self.host().distrusts.add((f"{name}@stable", record["version"]))
        if self.random.random() < 0.5:
            self.tag(version)

    def tag(self, version=None):
        if self.versions:
            version = version or self.random.choice([*self.versions])
            name, number = commands.split_reference(version)
            self.run(commands.Tag(name, "stable", number))
            self.tags[f"{name}@stable"] = version

    def place(self):
        if names := [*self.tags, *[*self.versions][-1:]]:
            name, copies = self.random.choice(names), self.random.choice((0, 1, 2))
            self.client.place(name, copies=copies or None)
            self.placed[name] = copies

    def join(self, places=None, is_broken=None):
        if places or len(self.hosts) < 6:
            self.joined += 1
            places = places or self.random.choice((0, 2, 3, 4))
            host = Host(self, f"h{self.joined}", self.random.choice("xy"), places)
            host.is_broken = self.random.random() < 0.2 if is_broken is None else is_broken
            self.hosts.append(host)
            host.beat()

    def drain(self):
        with suppress(NotFound):
            self.run(commands.Drain(self.host().peer, undo=self.random.random() < 0.6))

    def load_snapshot(self):
        self.replica = TrackerMachine.restore(self.driver.machine.snapshot())

    def link(self):
        for one in [*self.host().disk.values()][:1]:
            one.is_linked = not one.is_linked

    def destroy(self, host, contents):
        for one in [*contents]:
            if host.disk.pop(one).is_synced:
                self.destroyed.add((host.peer, one))

    def lose(self):
        if len(self.hosts) > 2:
            host = self.host()
            self.destroy(host, host.disk)
            self.hosts.remove(host)

    def power_cut(self):
        host = self.host()
        self.destroy(host, (one.content for one in host.disk.values() if not one.is_synced))
        host.start()

    def rot(self):
        host = self.host()
        self.destroy(host, [*host.disk][:1])

    def cut(self):
        cut = self.host()
        for host in self.hosts:
            host.client.is_cut = host is cut and not host.client.is_cut

    def delay(self):
        self.host().client.delays = True

    def deliver(self):
        while self.late:
            with suppress(P2PError):
                self.run(self.late.pop())
