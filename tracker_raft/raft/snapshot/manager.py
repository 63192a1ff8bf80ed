"""Takes snapshots, so that the log stays short, and brings lagging followers up to date with them.

This is the shell around :mod:`tracker_raft.raft.snapshot.file`. A snapshot is due when enough was
logged since the last one, in bytes or in the time to apply it, and in proportion to its size. So
snapshots take a constant share of the work of logging. The machine is read in slices with pauses
between them, so the loop is never blocked for long.

Rules
-----
* The writer does all work on files, in order. So a served part comes from the file that exists at
  that moment, and a rename follows what it renames.
* The next slice, or part, follows once the one before is synced. So no incomplete file is renamed,
  little waits in memory for a slow disk, and a sync of the log waits for one part at most.
* While a received snapshot is renamed, none is taken: the older one would replace the newer one,
  after which the log begins by then.
* A link keeps the order of its messages. So a part is sent again only if the follower has seen an
  offer that was sent after it, however slow the link is.
* The log is cut, and the leader notified, only after the rename is durable.
"""

from __future__ import annotations

import hashlib
import logging
import math
from collections.abc import Callable
from functools import partial
from typing import NamedTuple, Protocol

from tracker_raft.config import MIB, NodeConfig
from tracker_raft.errors import LocalError, P2PError, ShuttingDown, Unavailable, Unsupported
from tracker_raft.machine.snapshot.cursor import SnapshotCursor
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.interfaces import Links, Scheduler
from tracker_raft.raft.log.directory import DiskWriter, Done, Storage
from tracker_raft.raft.log.journal import SegmentJournal
from tracker_raft.raft.membership.members import IndexedConfiguration
from tracker_raft.raft.snapshot import file
from tracker_raft.raft.snapshot.file import HASH_BYTES, NAME, NAME_COMING, NAME_MAKING, Snapshot

log = logging.getLogger(__name__)


class SnapshotHost(Protocol):
    """What the snapshot manager needs of its replica."""

    @property
    def machine(self) -> TrackerMachine: ...
    @property
    def term(self) -> int: ...
    def members_at(self, index: int) -> IndexedConfiguration | None: ...

    def install(self, snapshot: Snapshot, machine: TrackerMachine, leader: str) -> None:
        """Replace log and state by a snapshot that is durable here."""

    def fail(self, failure: LocalError) -> None:
        """Stop the node, because its disk failed."""


class _Making:
    """A snapshot that is being written."""

    def __init__(self, cursor: SnapshotCursor, term: int) -> None:
        self.cursor = cursor
        self.term = term
        self.offset = 0
        self.sha256 = hashlib.sha256()


class _Served(NamedTuple):
    """The last part that a follower has asked for."""

    sha256: bytes
    offset: int
    after_offer: float
    """The number of the last offer before it was sent. It is infinite while the part is read."""


class SnapshotManager:
    """Takes, sends, receives and installs the snapshots of one node. ``durable`` is the newest one
    on disk, or None."""

    def __init__(
        self,
        config: NodeConfig,
        host: SnapshotHost,
        storage: Storage,
        writer: DiskWriter,
        journal: SegmentJournal,
        links: Links,
        scheduler: Scheduler,
        *,
        durable: Snapshot | None,
    ) -> None:
        self.durable = durable
        self.made = 0
        self.installs = 0
        self._cluster = config.cluster
        self._policy = config.snapshots
        self._host = host
        self._storage = storage
        self._writer = writer
        self._journal = journal
        self._links = links
        self._scheduler = scheduler
        start = 0 if durable is None else durable.index
        found = sum(len(command) for command, index, _ in journal[:] if index > start)
        self._bytes_at_last = journal.bytes_added - found
        self.replay_s = 0.0
        """The time that the entries since the last snapshot took to apply, or those since the last
        offer to a follower. The host adds to it."""
        self._replayed_from = journal.last_index
        """The last index that the log had at the start. No snapshot is due before that entry is
        applied."""
        self._making: _Making | None = None
        self._coming: file.IncomingSnapshot | None = None
        self._unsupported: Snapshot | None = None
        self._installing = False
        self._offered_s: dict[str, float] = {}
        self._offers = 0
        self._served: dict[str, _Served] = {}
        self._seen = 0
        """The number of the last offer that this node has received."""
        self._given_up: list[str] = []
        """Log files that are no longer needed and could not be deleted yet."""
        self._wanted = file.SnapshotWaiters()
        self._closed = False
        self._handlers: dict[str, Callable[[str, Message], None]] = {
            "snapshot_offer": self._on_offer,
            "snapshot_get": self._on_get,
            "snapshot_part": self._on_part,
        }
        for name in (NAME_MAKING, NAME_COMING):  # left unfinished by an earlier run
            self._clear(name)

    def close(self) -> None:
        """Abandon the snapshot that is being taken, and begin no other. The writer finishes its
        current work."""
        self._closed = True
        if self._making is not None:
            self._making.cursor.close()
            self._making = None
        self._wanted.notify(None, ShuttingDown("this tracker is stopping; no snapshot was taken"))

    # -- files -----------------------------------------------------------------------------------

    def _clear(self, name: str) -> None:
        def work() -> None:
            if name in self._storage.names():
                self._storage.delete(name)

        self._writer.run(work, lambda error: None)

    def _keep(self, name: str, offset: int, data: bytes, done: Done) -> None:
        def work() -> None:
            self._storage.write(name, offset, data)
            self._storage.sync(name)

        self._writer.run(work, done)

    def _put_in_place(self, name: str, done: Callable[[], None]) -> None:
        """Make the complete file ``name`` the current snapshot; call ``done`` when that
        is durable."""

        def work() -> None:
            self._storage.rename(name, NAME)
            self._storage.sync_names()

        def settled(error: OSError | None) -> None:
            if error is not None:  # it is unknown which of the two is there now
                self._host.fail(LocalError(f"{name} cannot be moved to its final path: {error}"))
            elif not self._closed:
                done()

        self._writer.run(work, settled)

    # -- making ----------------------------------------------------------------------------------

    def take(self, index: int, done: file.SnapshotDone) -> None:
        """Call ``done`` once a durable snapshot holds entry ``index``, which is applied."""
        self._wanted.add(index, done)
        self._wanted.notify(self.durable)
        self.consider()

    def consider(self, *, force: bool = False) -> None:
        """Begin a snapshot if one is due (or ``force``) and none is in progress."""
        machine = self._host.machine
        if self._making is not None or self._installing or self._closed:
            return
        if not (force or self._due(machine)):
            return
        if self.durable is not None and machine.applied <= self.durable.index:
            return
        term = self._journal.term_at(machine.applied)
        if term is None:
            return
        self._count_anew()
        self._making = making = _Making(machine.begin_snapshot(), term)
        self._clear(NAME_MAKING)
        members = self._host.members_at(machine.applied)
        self._write(making, file.head(self._cluster, machine.applied, term, members))

    def _due(self, machine: TrackerMachine) -> bool:
        if self._wanted:
            return True
        logged = self._journal.bytes_added - self._bytes_at_last
        policy, last = self._policy, 0 if self.durable is None else self.durable.size
        is_long = logged >= max(policy.log_bytes_min, last)
        is_slow = self.replay_s >= max(policy.replay_s_min, policy.replay_s_per_mib * last / MIB)
        return (is_long or is_slow) and machine.applied >= self._replayed_from

    def _count_anew(self) -> None:
        self._bytes_at_last, self.replay_s = self._journal.bytes_added, 0.0

    def _write(self, making: _Making, data: bytes) -> None:
        offset, making.offset = making.offset, making.offset + len(data)
        making.sha256.update(data)
        self._keep(NAME_MAKING, offset, data, partial(self._written, making))

    def _written(self, making: _Making, error: OSError | None) -> None:
        if making is self._making:
            if error is None:
                self._pause(making)
            else:
                self._could_not_make(error)

    def _pause(self, making: _Making) -> None:
        until_s = self._scheduler.time() + self._policy.slice_pause_s
        self._scheduler.call_at(until_s, self._slice, making)

    def _slice(self, making: _Making) -> None:
        if making is not self._making:
            return
        block = making.cursor.next(self._policy.slice_rows)
        if block:
            self._write(making, block)
        elif block is not None:
            self._pause(making)
        else:
            digest, size = making.sha256.digest(), making.offset + HASH_BYTES
            snapshot = Snapshot(making.cursor.applied, making.term, size, digest)
            done = partial(self._sealed, making, snapshot)
            self._keep(NAME_MAKING, making.offset, digest, done)

    def _sealed(self, making: _Making, snapshot: Snapshot, error: OSError | None) -> None:
        if making is not self._making:
            return
        if error is not None:
            self._could_not_make(error)
            return
        self._put_in_place(NAME_MAKING, partial(self._made, making, snapshot))

    def _made(self, making: _Making, snapshot: Snapshot) -> None:
        if making is self._making:
            self._making = None
        self.durable = snapshot
        self.made += 1
        log.info("snapshot of %d bytes up to entry %d", snapshot.size, snapshot.index)
        self._compact()
        self._wanted.notify(self.durable)
        self.consider()

    def _could_not_make(self, error: OSError) -> None:
        self._give_up_making(str(error))
        self._wanted.notify(None, Unavailable(f"no snapshot could be written: {error}"))

    def _give_up_making(self, reason: str) -> None:
        if self._making is not None:
            log.warning("no snapshot was made: %s", reason)
            self._making.cursor.close()
            self._making = None
            self._clear(NAME_MAKING)

    def _compact(self) -> None:
        """Cut the log before the durable snapshot. Some entries are kept for lagging followers."""
        if self.durable is not None:
            keep_from = self.durable.index - self._policy.entries_kept
            self._given_up += self._journal.forget_before(keep_from)
            if self._given_up:
                names, self._given_up = self._given_up, []
                self._writer.run(partial(self._delete, names), partial(self._deleted, names))

    def _delete(self, names: list[str]) -> None:
        """Delete the log files ``names``, oldest first and each durably before the next. So a crash
        or an error leaves no gap."""
        for name in names:
            self._storage.delete(name)
            self._storage.sync_names()

    def _deleted(self, names: list[str], error: OSError | None) -> None:
        """Keep the log files that could not be deleted for the next attempt. They go first then,
        because deleting a later file would leave a gap in the log."""
        if error is not None:
            log.warning("old log files stay for now: %s", error)
            there = self._storage.names()
            self._given_up = [name for name in names if name in there] + self._given_up

    # -- serving ---------------------------------------------------------------------------------

    def offer(self, node: str) -> None:
        """Offer the snapshot to ``node``, which needs entries that the log no longer has. Offers
        are repeated only at intervals."""
        now_s = self._scheduler.time()
        durable = self.durable
        if durable is None or now_s < self._offered_s.get(node, 0.0):
            return
        self._offered_s[node] = now_s + self._policy.offer_period_s
        self._offers += 1
        self.replay_s = 0.0  # a newer snapshot would make the transfer start again
        offer = {
            "type": "snapshot_offer",
            "number": self._offers,
            "term": self._host.term,
            "index": durable.index,
            "entry_term": durable.term,
            "bytes": durable.size,
            "sha256": durable.sha256,
        }
        self._links.send(node, offer)
        self._links.flush()

    def _on_get(self, node: str, message: Message) -> None:
        durable, offset = self.durable, _whole(message, "offset")
        if durable is None or message["sha256"] != durable.sha256:
            return  # there is another one by now: the next offer says which
        last, asked = self._served.get(node), _Served(durable.sha256, offset, math.inf)
        seen = _whole(message, "seen")
        if last is not None and last[:2] == asked[:2] and seen <= last.after_offer:
            return  # it is on its way
        found: list[bytes] = []

        def work() -> None:
            found.append(self._storage.read_part(NAME, offset, self._policy.part_bytes))

        def send(error: OSError | None) -> None:
            if self._served.get(node) is asked:
                self._served[node] = asked._replace(after_offer=self._offers)
            if error is not None:
                log.warning("the snapshot cannot be read: %s", error)
            elif self.durable is durable and found[0] and not self._closed:
                part = {"type": "snapshot_part", "sha256": durable.sha256, "offset": offset}
                self._links.send(node, {**part, "data": found[0]})
                self._links.flush()

        if offset < durable.size:
            self._served[node] = asked
            self._writer.run(work, send)

    # -- receiving -------------------------------------------------------------------------------

    def received(self, node: str, message: Message) -> bool:
        """Handle a message about snapshots, or return False for any other."""
        kind = message.get("type")
        handler = self._handlers.get(kind) if isinstance(kind, str) else None
        if handler is not None:
            handler(node, message)
        return handler is not None

    def _on_offer(self, node: str, message: Message) -> None:
        offer = file.parse_offer(message)
        stale = _whole(message, "term") < self._host.term
        if stale or self._installing or offer.index <= self._host.machine.applied:
            return
        if not self._journal.segments:  # a snapshot without a log is taken for damage
            return
        if self._coming is None or self._coming.offer != offer:
            self._coming = file.IncomingSnapshot(self._cluster, offer)
            self._clear(NAME_COMING)
            log.info("receives a snapshot of %d bytes from %s", offer.size, node)
        self._seen = _whole(message, "number") if "number" in message else 0
        self._ask(node, self._coming)

    def _ask(self, node: str, coming: file.IncomingSnapshot) -> None:
        get = {"type": "snapshot_get", "sha256": coming.offer.sha256, "offset": coming.offset}
        self._links.send(node, {**get, "seen": self._seen})
        self._links.flush()

    def _on_part(self, node: str, message: Message) -> None:
        coming, data, offset = self._coming, message["data"], _whole(message, "offset")
        if type(data) is not bytes:
            raise ValueError("data")
        if coming is None or message["sha256"] != coming.offer.sha256:
            return
        if offset != coming.offset or not data:
            return  # requested twice
        try:
            coming.feed(data)
            machine = coming.finish() if coming.complete else None
        except P2PError as error:
            if isinstance(error, Unsupported) and self._unsupported == coming.offer:
                # The same error twice is no flipped bit: this node is too old to continue.
                self._host.fail(LocalError(f"the snapshot of {node}: {error}"))
            self._unsupported = coming.offer
            self._throw_away(f"from {node}: {error}")
            return
        done = partial(self._part_kept, coming, machine, node)
        self._keep(NAME_COMING, offset, data, done)

    def _part_kept(
        self,
        coming: file.IncomingSnapshot,
        machine: TrackerMachine | None,
        node: str,
        error: OSError | None,
    ) -> None:
        if coming is not self._coming or self._closed:
            return
        if error is not None:
            self._throw_away(f"it cannot be kept: {error}")
        elif coming.offer.index <= self._host.machine.applied:
            self._throw_away("the log brought what is in it meanwhile")
        elif machine is None:
            self._ask(node, coming)
        else:
            self._coming, self._installing = None, True
            self._give_up_making("a newer one came")
            came = partial(self._came, coming.offer, machine, node)
            self._put_in_place(NAME_COMING, came)

    def _throw_away(self, reason: str) -> None:
        log.warning("the snapshot that comes is thrown away: %s", reason)
        self._coming = None
        self._clear(NAME_COMING)

    def _came(self, snapshot: Snapshot, machine: TrackerMachine, leader: str) -> None:
        self._installing = False
        self.durable = snapshot
        self.installs += 1
        self._count_anew()
        self._host.install(snapshot, machine, leader)
        self._compact()
        self._wanted.notify(self.durable)


def _whole(message: Message, key: str) -> int:
    """Return the non-negative integer under ``key`` in ``message``. Raises ``KeyError`` or
    ``ValueError``."""
    value = message[key]
    if type(value) is not int or not 0 <= value < 2**62:
        raise ValueError(key)
    return value
