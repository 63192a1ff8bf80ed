"""One host: the real agent, store and paths on a faulty disk, and what happens to them."""

from __future__ import annotations

import errno
import os
from contextlib import suppress

from fleet.faulty_disk import FaultyDisk, PowerCut

from peer.fleet.agent.core import AgentCore
from peer.fleet.agent.guard import TrackerGuard
from peer.fleet.agent.paths import PlacedPaths
from peer.fleet.store.files import file_key
from peer.fleet.store.local.links import VERSIONS, link_of
from peer.fleet.store.store import ContentStore
from peer.fleet.store.upkeep import Upkeep
from peer.tasks import Scope
from tests.sim.fleet.origins import OriginReader
from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.trackers import Client
from tests.sim.fleet.transfers import Transfers
from tests.sim.fleet.turns import Turns
from tests.sim.fleet.versions import LARGE, PIECE, SIZE, read
from tracker_raft.errors import LocalError, P2PError

CLUSTER = ["sim"]
RESTART_S = 2.0
"""An agent that cannot start is tried again after this time."""
CALLS_MAX = 50_000
"""To the disk of one host, at one moment."""


class HostDisk(FaultyDisk):
    """``places``: how many versions it holds. Only large files take room, each inode once."""

    def __init__(self, top, now_ns, places):
        super().__init__(top, now_ns)
        self._top, self._places = top, places
        self.after_rename = lambda: None
        if places is not None:
            self.total = places * SIZE + PIECE

    def enter(self, op, place):
        require(len(self.calls) < CALLS_MAX, Promise.SOUND, "a task never stops using the disk")
        super().enter(op, place)

    def rename(self, source, target):
        super().rename(source, target)
        self.after_rename()

    def free_bytes(self, directory):
        if self._places is None:
            return super().free_bytes(directory)
        files = (f"{above}/{one}" for above, _, names in os.walk(self._top) for one in names)
        sizes = {found.st_ino: found.st_size for found in map(os.lstat, files)}
        left = self.total - sum(size for size in sizes.values() if size > PIECE)
        return min(super().free_bytes(directory), max(left, 0))


class Host:
    """``places``: versions that ``--limit`` allows. ``disk_places``: those that the disk holds."""

    def __init__(self, fleet, peer, zone, places=None, disk_places=None):
        self.fleet, self.peer, self.zone = fleet, peer, zone
        self.places, self.disk_places = places, disk_places
        self.top = fleet.directory / peer
        self.directory = self.top / "store"
        self.disk = HostDisk(self.top, fleet.wall_ns, disk_places)
        self.reading_disk = FaultyDisk(fleet.directory / "empty")
        """The same disk for a job, which may not write."""
        self.reading_disk.fail(errno.EROFS)
        self.reading_disk.boot_id = self.disk.boot_id
        self.client = Client(fleet.trackers)
        self.commands = None
        self.fetch_s = 0.0
        """Each fetch takes at least this long."""
        self.distrusts: set[tuple[str, int]] = set()
        self.damaged: set[bytes] = set()
        """What a fault has spoilt in its files or paths, until that is mended."""
        self.ever_damaged: set[bytes] = set()
        self.may_lack_room = False
        """A placed name may stay failed here."""
        self.received: set[int] = set()
        """The numbers of the pieces that it has fetched."""
        self.after_cut = "names"
        """What a power cut in the middle of a step leaves; None: only the agent is killed."""
        self.calm_since_s = fleet.now_s()
        """Since then its agent runs, and reaches the trackers."""
        self.core = self.transfers = self.store = self._turns = None
        self._starts, self._start_at_s, self._later = 0, fleet.now_s(), []

    def __repr__(self):
        return self.peer

    # -- its agent --------------------------------------------------------------------------------

    @property
    def is_up(self):
        return self.core is not None

    def run(self):
        """All that is due now."""
        self.disk.calls.clear()
        failures = self.client.failures
        try:
            if not self.is_up and self.fleet.now_s() >= self._start_at_s:
                self._start()
            if self.is_up:
                while self._later:
                    self._later.pop(0)()
                self._turns.run()
                fatal = self.core.fatal
                require(fatal is None, Promise.CONVERGES, f"the agent of {self} exits: {fatal}")
        except PowerCut:
            self.crash(self.after_cut)
        if not self.is_up or self.client.is_cut or failures != self.client.failures:
            self.calm_since_s = self.fleet.now_s()

    def later(self, call):
        self._later.append(call)

    def _start(self):
        self._starts += 1
        self._start_at_s = self.fleet.now_s() + RESTART_S
        self.calm_since_s, self.client.is_off = self.fleet.now_s(), False
        self._turns = Turns(self.fleet.now_s)
        self._scope = scope = Scope(self._turns)
        with suppress(LocalError):
            self.store = self.open_store(self.disk)
            self.paths = PlacedPaths(self.store, lambda: CLUSTER)
            self.transfers = Transfers(self, scope)
            core = AgentCore(
                scope,
                self.store,
                self.client,
                self.transfers,
                self.paths,
                peer_id=self.peer,
                labels={"zone": self.zone},
                host=self.peer,
                run=self._starts,
                **self.switch_commands(),
            )
            self.before_start(core)
            origins = OriginReader(self, scope, core.wakeups)
            self.store.watch_removals(origins.repos.removed)
            core.start(origins.bound, origins.repos)
            Upkeep(self.store, scope, wall_s=lambda: self.fleet.wall_ns() / 10**9)
            self.core = core

    def switch_commands(self):
        return {"commands": self.commands}

    def before_start(self, core):
        """Nothing else needs the parts of a new agent."""

    def open_store(self, disk):
        limit = None if self.places is None else self.places * SIZE + 1
        return ContentStore(self.directory, limit_bytes=limit, disk=disk)

    def stop(self, down_s=0.0):
        """In good order."""
        if self.is_up:
            with suppress(PowerCut):
                self.core.close()
                self.transfers.close()
                self._scope.close()
        self.crash(None, down_s)

    def switch_off(self):
        self.disk.is_off = self.client.is_off = True
        self.disk.calls.clear()
        if self._turns is not None:
            self._turns.kill()
        if self.store is not None:  # the system releases the locks of a process that dies
            locks = self.store._arrivals._fetches
            while locks:
                os.close(locks.popitem()[1])

    def crash(self, keep, down_s=0.0):
        """A power cut (:meth:`FaultyDisk.power_cut`); None: only the agent is killed."""
        self.switch_off()
        self.core = self.transfers = self.store = self._turns = None
        self.disk.is_off, self._later = False, []
        self._start_at_s = self.fleet.now_s() + down_s
        self.calm_since_s = self.fleet.now_s()
        self.fleet.checks.after_turn(self)
        if keep is not None:
            self.disk.power_cut(keep)
            self.fleet.checks.after_power_cut(self)

    def heal(self):
        self.disk.heal()
        self.client.is_cut, self.client.fails = False, lambda operation: None
        self._start_at_s = min(self._start_at_s, self.fleet.now_s())

    # -- what is on its disk, by the format of the store ------------------------------------------

    def listed(self, where="contents"):
        with suppress(FileNotFoundError):
            names = os.listdir(self.directory / where)  # noqa: PTH208
            return {bytes.fromhex(name) for name in names if len(name) == 64}
        return set()

    def file(self, version, path=LARGE):
        (entry,) = (one for one in version.manifest.files if one.path == path)
        key = file_key(entry, PIECE).hex()
        return f"{self.directory}/files/{key[:2]}/{key}"

    def holds(self, version):
        """All of it, with the right bytes."""
        manifest = read(f"{self.directory}/contents/{version.content.hex()}/manifest")
        files = version.files.items()
        return manifest == version.manifest.encode() and all(
            read(self.file(version, path)) == data for path, data in files
        )

    def link(self, reference):
        return self.directory / "paths" / link_of(reference)

    def path(self, version):
        return self.directory / "paths" / VERSIONS / version.content.hex()

    # -- its users --------------------------------------------------------------------------------

    def get(self, name):
        """A job asks the agent for a name, and leaves when it has ended."""
        version = self.fleet.versions[self.fleet.resolve(name)]
        if self.is_up and version.content not in self.listed():
            fetches = self.core.fetches
            with suppress(P2PError):
                fetch = fetches.join(version.content, name)
                fetch.done.add_done_callback(lambda _: fetches.leave(fetch))

    def verify(self):
        """``store verify``, in another process. Returns the damaged files; None: it failed."""
        try:
            store = self.open_store(self.disk)
            return [path for one in store.contents() for path in store.verify(one.content)]
        except PowerCut:
            self.crash(self.after_cut)
        except LocalError:
            pass
        return None

    def collect(self):
        """``store gc --limit 1``, in another process."""
        store = self.open_store(self.disk)
        store.guard_by(TrackerGuard(self.directory, self.fleet.operator, self.disk))
        return store.collect(1)

    # -- its faults -------------------------------------------------------------------------------

    def rot(self, version, piece):
        self.damaged.add(version.content)
        self.ever_damaged.add(version.content)
        self.disk.rot(self.file(version), piece * PIECE)

    def tamper(self, version, how):
        """Root changes the path of a version."""
        top = self.path(version)
        self.damaged.add(version.content)
        self.ever_damaged.add(version.content)
        self.disk.changes += 1
        top.chmod(0o755)
        if how != "added":
            (top / LARGE).unlink(missing_ok=True)
        if how != "removed":
            (top / ("more" if how == "added" else LARGE)).write_bytes(b"other bytes")
        top.chmod(0o555)
