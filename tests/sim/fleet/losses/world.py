"""A small fleet on which commands run, and which the oracle looks at after every step."""

import hashlib
from contextlib import suppress
from itertools import count
from types import SimpleNamespace
from unittest.mock import patch

from peer.content.manifest import content_id
from peer.files.source.scan import scan
from peer.fleet.agent.dropped import DroppedVersions
from peer.fleet.pushing import clock as push_clock
from peer.fleet.pushing import run
from peer.fleet.store import arrivals
from peer.fleet.store.files import file_key
from peer.fleet.store.lending import Loans
from tests.sim.fleet.host import Host
from tests.sim.fleet.losses.jobs import PATIENCE_S, Connection, Job
from tests.sim.fleet.losses.oracle import Oracle, Seen
from tests.sim.fleet.trackers import Trackers
from tests.sim.fleet.turns import wait_until
from tests.sim.fleet.versions import Version, read
from tests.sim.fleet.world import PUBLISHER, Fleet
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import P2PError
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.backups import NoteBackup
from tracker_raft.versions import NEWEST

LEASE_S = 30
"""A killed push still needs its room for this long."""
BROKEN = "broken"
"""No server can load a version that has this file."""


class Server(Host):
    def __init__(self, fleet, peer, places):
        super().__init__(fleet, peer, zone=peer, places=places)
        self.commands = SimpleNamespace(command_for=lambda _: "load", run=self._load)
        self.runs, self._world = {}, fleet

    def _load(self, switch, cancel):
        wait_until(lambda: not self._world.is_loading)
        if (switch.path / BROKEN).exists():
            return "exit status 1"
        self.runs[switch.name] = switch.name.partition("@")[0], switch.version
        return None

    def _start(self):
        super()._start()
        dropped = DroppedVersions(self.store, self.client)
        self._scope.every("agent-dropped", dropped.step)

    def places_of(self, version):
        """Where the format of the store puts each file of a version."""
        manifest = version.manifest
        keys = {one.path: file_key(one, manifest.piece_bytes).hex() for one in manifest.files}
        return {path: f"{self.directory}/files/{key[:2]}/{key}" for path, key in keys.items()}


class World(Fleet):
    """``places`` has the number of versions that each host's store takes, or None for any."""

    is_loading = False
    """While this is set, no switch command ends."""
    _days = 0

    def __init__(self, directory, places, cluster_version):
        super().__init__(directory)
        self.trackers = Trackers(self.now_s, cluster_version)
        self.trackers.after_write = self._after_write
        self.operator, self.oracle = Connection(self), Oracle()
        self.checks = SimpleNamespace(after_turn=lambda _: self.look(), always=lambda: None)
        for at, room in enumerate(places):
            self.hosts[f"h{at}"] = Server(self, f"h{at}", room)
        self.jobs, self.names, self.saved = [], set(), None
        self.tags, self.versions, self.asked_hosts = {}, {}, {}
        self._has_room, self._is_collecting = not any(places), False
        self._bytes, self._sources, self._looked = {}, count(), None
        self._on_disks, self._leases_s = set(), {}

    def __enter__(self):
        clock, enter = SimpleNamespace(monotonic=self.now_s), self._patches.enter_context
        enter(patch.object(push_clock, "time", clock))
        listening = set()  # the simulated disk has no pipes
        enter(patch.object(Loans, "_listen", lambda loans: listening.add(loans)))
        enter(patch.object(Loans, "_is_listening", lambda loans: loans in listening))
        for module in (arrivals, run):  # these versions count as large
            enter(patch.object(module, "REHASHED_BYTES_MAX", 0))
        super().__enter__()
        self.run(2)
        return self

    def __exit__(self, *error):
        self.kill_jobs()
        super().__exit__(*error)

    def step(self, *seconds):
        super().step(*seconds)
        for job in self.running():
            job.turns.run()
            if job.pushed is not None and job.has_ended:
                self._acknowledged(job)
            self.look()

    def wall_ns(self):
        return super().wall_ns() + self._days * 86_400 * 10**9

    def pass_day(self):
        """Let the hosts' files become a day older. Leases do not notice it."""
        self._days += 1

    # -- files ------------------------------------------------------------------------------------

    def write(self, files):
        top = self.directory / f"source{next(self._sources)}"
        top.mkdir(parents=True)
        for path, data in files.items():
            (top / path).parent.mkdir(parents=True, exist_ok=True)
            (top / path).write_bytes(data)
            self._bytes[hashlib.sha256(data).digest()] = data  # each file is one piece
        return top

    def learn(self, manifest):
        files = {one.path: self._bytes[one.hashes] if one.size else b"" for one in manifest.files}
        content = content_id(manifest.encode())
        return self.contents.setdefault(content, Version(files, manifest, content))

    def sources(self, content, asking):
        jobs = (one for one in self.running() if content in one.served)
        return [*super().sources(content, asking), *jobs]

    # -- commands ---------------------------------------------------------------------------------

    def running(self):
        return [one for one in self.jobs if not one.has_ended]

    def start(self, files, name, **options):
        self.names.add(name.partition("@")[0])
        self.jobs.append(job := Job(self, files, name, **options))
        return self.advance(job)

    def advance(self, job):
        assert self.run(2 * PATIENCE_S, lambda: job.has_ended or job.is_standing)
        return job

    def kill_jobs(self):
        for job in self.running():
            job.kill()

    def share(self, files, name, host):
        """Share files for as long as a job on ``host`` needs to get them."""
        self.names.add(name)
        new = self.learn(scan(self.write(files)).manifest)
        sizes = {"size": new.manifest.size, "manifest_bytes": len(new.manifest.encode())}
        sizes["piece_bytes"] = new.manifest.piece_bytes
        self.operator.publish(name, content=new.content, replace=True, **sizes)
        SwarmClient(self.operator).join(
            PUBLISHER, "127.0.0.1:1", new.content, complete=True, lease_s=60
        )
        fetch = host.core.fetches.join(new.content, name)
        self.run(4)
        host.core.fetches.leave(fetch)
        SwarmClient(self.operator).leave(PUBLISHER, new.content)

    def get(self, host, version, reference):
        """A job on ``host`` fetches a version by this reference."""
        fetch = host.core.fetches.join(self.versions[version].content, reference)
        self.run(4)
        host.core.fetches.leave(fetch)

    def take_away(self, host):
        """The host goes with its disk, for so long that no release waits for it."""
        host.crash(None)
        del self.hosts[host.peer]
        left = {content for one in self.hosts.values() for content in one.listed()}
        stored = {one for one in self.oracle.before.stored if self.versions[one].content in left}
        self.oracle.before = self.oracle.before._replace(stored=stored)
        self.run(150)

    def bring_back(self, host):
        self.hosts[host.peer] = host
        self.run(40)

    def collect(self, host):
        self._is_collecting = True
        host.collect()
        self.look()
        self._is_collecting = False

    def rot(self, host, version, path):
        files = self.versions[version]
        if read(place := host.places_of(files)[path]) == (data := files.files[path]):
            host.disk.rot(place)
            self.oracle.rotten |= {v for v, o in self.versions.items() if data in o.files.values()}

    def back_up(self):
        self.saved = [*self.trackers.machine.snapshot()], {**self.oracle.keep}, {**self.tags}
        self.saved += (self.oracle.before.listed, {**self.asked_hosts}, {*self.oracle.cached})
        self.operator.call(NoteBackup(1))
        is_current = self.trackers.machine.version == NEWEST
        self.oracle.backed_up = {*self.tags.values()} if is_current else set()

    def restore(self):
        self.kill_jobs()
        state, keep, tags, listed, asked, cached = self.saved
        self.trackers.restore(TrackerMachine.restore(state))
        oracle, self.tags, self.asked_hosts = self.oracle, {**tags}, {**asked}
        oracle.keep, oracle.outdated, oracle.removed = {**keep}, set(), set()
        oracle.cached = {*cached}
        self.versions = {one: self.versions[one] for one in listed}
        oracle.before = Seen(listed, oracle.before.stored & listed, set(), set())
        for host in self.hosts.values():
            host.runs.clear()  # the numbers may mean other versions now

    # -- what the oracle sees ---------------------------------------------------------------------

    def _listed(self):
        found = set()
        for name in self.names:
            with suppress(P2PError):
                for one in self.operator.versions(name):
                    found.add((name, one.version))
                    self.versions[name, one.version] = self.contents[one.content]
        return found

    def _after_write(self, sent, reply):
        """Pass on what the users have asked for, once the trackers have accepted it."""
        oracle = self.oracle
        job = next((one for one in self.running() if one.last_sent is sent), None)
        if sent.op in ("tag", "untag"):
            self.tags.pop((sent.name, sent.tag), None)
            if sent.op == "tag":
                self.tags[sent.name, sent.tag] = sent.name, reply["file"]["version"]
        elif sent.op == "remove":
            oracle.removed |= {(one["name"], one["version"]) for one in reply["removed"]}
            self.tags = {tag: at for tag, at in self.tags.items() if at not in oracle.removed}
        elif sent.op == "set_retention" and sent.versions_kept:
            oracle.keep[None] = sent.versions_kept
            for name in self.names if self.trackers.machine.version > 7 else ():
                oracle.retention_applies(name, set())
        elif sent.op == "publish" or (sent.op == "commit_stage" and reply["committed"]):
            version = sent.name, reply["file"]["version"]
            self.asked_hosts.pop(version, None)
            (oracle.cached.discard if job else oracle.cached.add)(version)
            if job is not None and sent.op == "commit_stage":  # its undo may publish too
                self.tags |= {(sent.name, tag): version for tag in sent.tags}
                job.has_committed = True
                if job.request.keep is not None and reply["newest"]:
                    oracle.keep[sent.name] = job.request.keep
            oracle.retention_applies(sent.name, {version})

    def _acknowledged(self, job):
        version = job.pushed.record.name, job.pushed.record.version
        files = self.contents[job.pushed.record.content]
        places = [self.hosts[one.peer].places_of(files) for one in job.pushed.holders]
        self.oracle.pushed(version, job.files, [{p: read(o[p]) for p in o} for o in places])
        if job.request.keep is not None and not job.has_committed:  # the version was there already
            self.oracle.keep[version[0]] = job.request.keep
            self.oracle.retention_applies(version[0], set())
        if job.request.on:
            self.asked_hosts[version] = {job.request.on.removeprefix("zone=")}

    def look(self):
        on_disks = {content for host in self.hosts.values() for content in host.listed()}
        if self._looked == (moment := (self.trackers.index, on_disks)):
            return
        self._looked, listed, serving = moment, self._listed(), set()
        for placed in self.operator.placements():
            rollout, name = self.operator.rollout(placed.name), placed.name.partition("@")[0]
            serving |= {(name, rollout.undo), (name, rollout.file and rollout.file.version)}
            serving |= {host.runs.get(placed.name) for host in self.hosts.values()}
            history = self.operator.releases(placed.name).get(placed.name, ())
            undone = (o for o in history if o.state == "undone")
            self.oracle.undone |= {(name, one.version) for one in undone}
        stored = {one for one, files in self.versions.items() if files.content in on_disks}
        fetched = {c for host in self.hosts.values() for c in host.listed("incoming")}
        is_for_room = bool(fetched or on_disks - self._on_disks)
        self._on_disks, now_s = on_disks, self.now_s()
        self._leases_s |= dict.fromkeys(self.running(), now_s + LEASE_S)
        leased = (job for job, until_s in self._leases_s.items() if until_s > now_s)
        pushes = [job.request for job in leased if not job.has_committed]
        self.oracle.look(
            Seen(listed, stored, {*self.tags.values()}, serving),
            is_upgraded=self.trackers.machine.version == NEWEST,
            has_room=self._has_room and not self._is_collecting,
            may_empty_caches=self._is_collecting or is_for_room,
            expendable={v for o in pushes for v in self.oracle.expendable(o.bare_name, o.keep)},
        )
        pushing = {one.request.bare_name for one in self.running()}
        self.asked_hosts = {v: o for v, o in self.asked_hosts.items() if v[0] not in pushing}
        for version in listed & self.asked_hosts.keys():
            hosts = self.operator.copies("{}@v{}".format(*version)).hosts
            self.oracle.kept_on(version, self.asked_hosts[version], {one.peer for one in hosts})
