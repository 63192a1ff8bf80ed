"""A disk that loses what was not synced: :class:`tracker_raft.raft.log.directory.Storage`,
simulated.

What a crash may do to writes that were under way is drawn from the world's chance: all kept, all
lost, a prefix kept, or the last one kept torn at a sector. Names behave alike: what was not
synced may be kept or lost, in order. Work of several steps meets a crash between any two of them.
"""

from __future__ import annotations

import errno
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from tests.sim.world import MachineStops, Process, World
from tracker_raft.raft.log.inline_sync import DiskTrust
from tracker_raft.raft.log.segments import PREFIX

SECTOR_BYTES = 512
FAST_S = (0.0001, 0.0004)
"""How long a sync takes on a disk that is well."""
Deferred = list[Callable[[], None]]
"""What a sync that was begun does when it ends, and the steps behind it, in order."""


@dataclass(slots=True)
class _File:
    content: bytearray
    """As the running system sees it."""
    kept: bytearray
    """As it is on the platter."""
    unsynced: list[tuple[int, bytes]] = field(default_factory=list)
    """Writes in order."""
    settled: int = 0
    """How many writes before those were synced."""


class SimDisk:
    """One node's directory. Outlives the node's processes."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._names: dict[str, _File] = {}
        self._kept_names: dict[str, _File] = {}
        self.full = False
        self.hangs = False
        self.damaged = False
        """Something that was synced is not as it was."""
        self.broken = False
        """Every sync fails, for good."""
        self.latency_s = FAST_S
        self.held_s: list[float] = []
        """How long each sync took that the loop waited for."""
        self.deferring = False
        self._deferred: Deferred = []
        self._under_way: list[Deferred] = []
        self.written: list[tuple[str, int, int]] = []
        """(name, offset, size) of synced writes: where a flipped bit does harm."""

    # -- Storage -----------------------------------------------------------------------------------

    def names(self) -> list[str]:
        return sorted(self._names)

    def read(self, name: str) -> bytes:
        return bytes(self._names[name].content)

    def read_part(self, name: str, offset: int, size: int) -> bytes:
        return bytes(self._names[name].content[offset : offset + size])

    def allocate(self, name: str, size: int) -> None:
        """Room is found or refused at once, also behind a sync that has not ended: the caller acts
        on the refusal before it goes on."""
        if self.full:
            raise OSError(errno.ENOSPC, "no space left on the simulated disk")
        if not self._later(self._make, name, size):
            self._make(name, size)

    def _make(self, name: str, size: int) -> None:
        self._names[name] = _File(bytearray(size), bytearray(size))
        self._kept_names[name] = self._names[name]

    def write(self, name: str, offset: int, data: bytes) -> None:
        if self._later(self.write, name, offset, data):
            return
        if name not in self._names:
            self._names[name] = _File(bytearray(), bytearray())
        file = self._names[name]
        if self.full and offset + len(data) > len(file.content):
            raise OSError(errno.ENOSPC, "no space left on the simulated disk")
        _put(file.content, offset, data)
        file.unsynced.append((offset, bytes(data)))
        self.written.append((name, offset, len(data)))

    def sync(self, name: str) -> None:
        if self.broken:
            raise OSError(errno.EIO, "the simulated disk failed")
        if self.deferring and self._deferred:
            self._deferred.append(lambda: self.sync(name))
            return
        file = self._names[name]
        count = file.settled + len(file.unsynced)
        if self.deferring:
            self._deferred.append(lambda: _settle(file, count))
        else:
            _settle(file, count)

    def _later(self, step: Callable[..., None], *arguments: object) -> bool:
        """Whether ``step`` comes behind a sync that has not ended, and is left for then."""
        if self.deferring and self._deferred:
            self._deferred.append(lambda: step(*arguments))
            return True
        return False

    def truncate(self, name: str, size: int) -> None:
        if self._later(self.truncate, name, size):
            return
        file = self._names[name]
        del file.content[size:]
        del file.kept[size:]

    def rename(self, old: str, new: str) -> None:
        if not self._later(self.rename, old, new):
            self._names[new] = self._names.pop(old)

    def delete(self, name: str) -> None:
        if self._later(self.delete, name):
            return
        del self._names[name]

    def sync_names(self) -> None:
        if self._later(self.sync_names):
            return
        self._kept_names = dict(self._names)

    def close(self) -> None:
        return None

    # -- what the writer needs: a sync takes time -----------------------------------------------

    def begin(self, work: Callable[[], None]) -> Deferred:
        """Do ``work`` up to its first sync; the rest :meth:`complete` does. Raises ``OSError``."""
        self.deferring, self._deferred = True, []
        try:
            work()
        finally:
            self.deferring = False
        self._under_way.append(self._deferred)
        return self._deferred

    def complete(self, deferred: Deferred) -> None:
        """Raises ``OSError``."""
        self._under_way = [one for one in self._under_way if one is not deferred]
        for step in deferred:
            step()

    # -- faults ------------------------------------------------------------------------------------

    def crash(self) -> None:
        """The machine stops: what was not synced meets its fate."""
        random = self._world.random
        for deferred in self._under_way[:1]:  # the others had not begun
            for step in deferred[: random.randint(0, max(0, len(deferred) - 1))]:
                with suppress(OSError):
                    step()
        self._under_way = []
        names = dict(self._kept_names if random.random() < 0.5 else self._names)
        self._names = names
        self._kept_names = dict(names)
        for name in sorted(names):
            self._settle_by_chance(names[name])

    def _settle_by_chance(self, file: _File) -> None:
        random = self._world.random
        match random.choice(("all", "none", "prefix", "torn")):
            case "all":
                keep = len(file.unsynced)
            case "none":
                keep = 0
            case _:
                keep = random.randint(0, len(file.unsynced))
        torn = random.random() < 0.5 and keep < len(file.unsynced)
        rest = file.unsynced[keep:]
        _settle(file, file.settled + keep)
        if torn:
            offset, data = rest[0]
            sectors = random.randint(0, len(data) // SECTOR_BYTES)
            _put(
                file.kept,
                offset,
                data[: sectors * SECTOR_BYTES + SECTOR_BYTES - offset % SECTOR_BYTES],
            )
        file.settled += len(file.unsynced)
        file.unsynced.clear()
        file.content = bytearray(file.kept)

    def flip_bit(self) -> str | None:
        """Flip one bit of what was written and synced. Returns where; None if no bit was flipped.
        The last batch of the log is spared, since damage there looks like a torn write."""
        candidates = [row for row in self.written if row[0] in self._kept_names and row[2]]
        if not candidates:
            return None
        name, offset, size = self._world.random.choice(candidates)
        file = self._kept_names[name]
        place = offset + self._world.random.randrange(size)
        if place >= len(file.kept) or self._is_last_batch(name, offset):
            return None
        self.damaged = True
        bit = 1 << self._world.random.randrange(8)
        file.kept[place] ^= bit
        file.content[place] ^= bit
        return f"{name} byte {place}"

    def _is_last_batch(self, name: str, offset: int) -> bool:
        """Whether the newest segment has less than two writes behind that one: one may be torn."""
        segments = [each for each in self._kept_names if each.startswith(PREFIX)]
        if not segments or name != max(segments):
            return False
        kept = self._kept_names[name].kept
        written = {at for where, at, _ in self.written if where == name and at > offset}
        return sum(any(kept[at : at + SECTOR_BYTES]) for at in written) < 2

    def lose_file(self) -> str | None:
        """One file is not there any more. Returns which, None: there is only one, or none. An empty
        directory is no damage that a node could notice."""
        names = sorted(self._kept_names)
        if len(names) < 2:
            return None
        name = self._world.random.choice(names)
        self.damaged = True
        del self._kept_names[name]
        self._names.pop(name, None)
        return name

    def shorten_file(self) -> str | None:
        """One file ends earlier than it did. Returns which, None: there is none with content."""
        names = [name for name, file in sorted(self._kept_names.items()) if file.kept]
        if not names:
            return None
        name = self._world.random.choice(names)
        file = self._kept_names[name]
        size = self._world.random.randrange(len(file.kept))
        self.damaged = True
        del file.kept[size:]
        del file.content[size:]
        return name


def _put(content: bytearray, offset: int, data: bytes) -> None:
    if len(content) < offset + len(data):
        content.extend(bytes(offset + len(data) - len(content)))
    content[offset : offset + len(data)] = data


def _settle(file: _File, upto: int) -> None:
    """The writes before number ``upto`` are on the platter."""
    count = max(0, upto - file.settled)
    for offset, data in file.unsynced[:count]:
        _put(file.kept, offset, data)
    del file.unsynced[:count]
    file.settled += count


STOPS_AT_ONCE = 1 / 600
"""So often the machine stops in the middle of a sync that the loop waits for."""


class SimWriter:
    """Work on a disk: beside the loop it takes the disk's time, and a crash interrupts it.

    ``at_once`` is the share of syncs that the loop itself waits for, while the disk is fast: then
    the process does nothing else meanwhile, and now and then its machine stops there.
    """

    def __init__(self, world: World, process: Process, disk: SimDisk, at_once: float = 0.0) -> None:
        self._world = world
        self._process = process
        self._disk = disk
        self._at_once = at_once
        self._trust = DiskTrust()
        self._under_way = 0
        self._free_at_s = 0.0
        self._hung: list[tuple] = []

    def run(self, work: Callable[[], None], done: Callable[[OSError | None], None]) -> None:
        self._beside(work, self._world.random.uniform(*self._disk.latency_s), done)

    def sync(
        self, work: Callable[[], None], size: int, done: Callable[[OSError | None], None]
    ) -> bool:
        if not self._at_once or self._disk.hangs:
            self.run(work, done)
            return False
        world = self._world
        latency_s = world.random.uniform(*self._disk.latency_s)
        trusted = self._trust.allows(size, world.now_s) and not self._under_way
        self._trust.took(latency_s, size, world.now_s)
        if not trusted or world.random.random() >= self._at_once:
            self._beside(work, latency_s, done)
            return False
        deferred = self._disk.begin(work)
        stops = world.random.random() < STOPS_AT_ONCE
        if not (stops and world.random.random() < 0.5):
            self._disk.complete(deferred)
        if stops:
            world.counts["a loop that waited for a disk when its machine stopped"] += 1
            raise MachineStops
        self._disk.held_s.append(latency_s)
        self._process.busy_until_s = world.now_s + latency_s
        return True

    def _beside(
        self, work: Callable[[], None], latency_s: float, done: Callable[[OSError | None], None]
    ) -> None:
        error: OSError | None = None
        deferred: Deferred = []
        try:
            deferred = self._disk.begin(work)
        except OSError as caught:
            error = caught
        self._under_way += 1
        self._free_at_s = max(self._free_at_s, self._world.now_s) + latency_s
        self._world.at(self._free_at_s, self._process, self._due, deferred, done, error)

    def _due(self, *job: object) -> None:
        self._hung.append(job)
        if len(self._hung) == 1:
            self._unless_hanging()

    def _unless_hanging(self) -> None:
        while self._hung and not self._disk.hangs:
            self._done(*self._hung.pop(0))
        if self._hung:
            self._world.after(0.02, self._process, self._unless_hanging)

    def _done(
        self,
        deferred: Deferred,
        done: Callable[[OSError | None], None],
        error: OSError | None,
    ) -> None:
        self._under_way -= 1
        try:
            self._disk.complete(deferred)
        except OSError as caught:
            error = error or caught
        done(error)

    def close(self) -> None:
        return None
