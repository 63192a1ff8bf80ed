"""The durable log and vote of one node: the log in memory, and how much of it is durable.

Rules
-----
* Nothing on disk is ever overwritten. A truncation of the log, a vote, and a snapshot that replaces
  the log are records like an entry. Compaction deletes whole segments.
* New records are buffered. :meth:`SegmentJournal.flush` gives one batch at a time to the writer,
  which writes and syncs it, in its thread or at once. :attr:`~SegmentJournal.durable` counts what
  is durable. A message that promises "I have it" must not leave before the position it rests on is
  durable.
* A failed sync is fatal: what the kernel holds is unknown, and a repeated sync may report success
  for data that was dropped. A full disk is not fatal: space is reserved for a whole segment before
  anything is written into it, and requested again later.

:mod:`tracker_raft.raft.log.records` has the bytes, :mod:`tracker_raft.raft.log.segments` the files.

Check after a change: ``tests/unit/tracker_raft/raft/log/test_journal_damage.py`` cuts and flips a
directory at every byte, the simulation crashes it at any event, and ``tests/interop`` has a golden
directory.
"""

from __future__ import annotations

import errno
from collections import deque
from collections.abc import Callable
from typing import overload

from tracker_raft.errors import LocalError
from tracker_raft.raft.log import records
from tracker_raft.raft.log.directory import DiskWriter, Storage
from tracker_raft.raft.log.records import Body, Record, RecordKind
from tracker_raft.raft.log.segments import (
    NO_ROOM,
    RECORD_OVERHEAD_BYTES,
    Batch,
    Identity,
    SegmentFiles,
    Vote,
)

SEGMENT_BYTES = 16 * 1024 * 1024
BATCH_BYTES_MAX = 8 * 1024 * 1024
"""The size at which a batch of journal records is closed. Further records wait for the next
sync."""
NO_OP = b"\x01"
"""The library's no-op command. It replaces the entry at the index of a snapshot."""

LogEntry = tuple[bytes, int, int]
"""A log entry as PySyncObj keeps it: ``(command, index, term)``."""


def failed(error: OSError) -> LocalError:
    """Return the fatal error for a failed write or sync of the journal, after which the contents of
    the disk are unknown."""
    return LocalError(f"the journal failed: {error}; this node cannot go on")


class SegmentJournal:
    """The journal that PySyncObj writes to: it has the methods of the library's ``Journal``.

    Positions in :meth:`deleteEntriesFrom` and ``[]`` count from the first entry kept; the library
    computes them. All entries kept are also held in memory.
    """

    def __init__(
        self,
        storage: Storage,
        identity: Identity,
        *,
        snapshot: int = 0,
        segment_bytes: int = SEGMENT_BYTES,
    ) -> None:
        """Open a journal, or begin one in an empty directory.

        ``identity.storage_id`` is used for a new directory only; an existing one keeps its own.
        ``snapshot`` is the index of a snapshot that was made from this journal, if any. The journal
        must then exist. Raises :class:`Damaged`, :class:`Unsupported`, or :class:`LocalError` for
        another node's directory.
        """
        self.syncs = 0
        self.full = False
        """Whether there is no room for the next segment. :meth:`flush` tries again."""
        self.lacks_descriptors = False
        """Whether the journal is :attr:`full` for lack of file descriptors, not of disk space."""
        self._files = SegmentFiles(storage, identity, segment_bytes)
        self.entries: list[LogEntry] = []
        """The log in memory, oldest first. Read only. This and the next two are attributes, not
        accessors: every write reads them dozens of times."""
        self.first_index = 0
        self.last_index = 0
        self._vote: Vote = (0, None)
        self._pending: deque[Body] = deque()
        self.position = 0
        """How many records were added since the journal was opened. They are durable once
        :attr:`durable` reaches this number."""
        self.bytes_added = 0
        """Bytes added since the journal was opened."""
        self.durable = 0
        self.durable_index = 0
        """The index up to which all entries of the current log are on disk."""
        self._flushing = False
        self._cuts: deque[tuple[int, int]] = deque()
        """The truncations that are not durable yet, each as its record's position and the index
        that the log was cut back to."""
        self._failed: OSError | None = None
        self.added: Callable[[LogEntry], None] = lambda entry: None
        """The callback that gets each entry after it was appended."""
        self.cut: Callable[[int], None] = lambda index: None
        """The callback that gets the first removed index after the log was truncated."""
        try:
            self._files.recover(self._replay, snapshot)
        except OSError as error:
            raise LocalError(f"the journal cannot be opened: {error}") from error
        self._cuts.clear()
        self._vote = self._files.vote
        self.durable_index = self.last_index

    def _replay(self, record: Record) -> None:
        match record.kind:
            case RecordKind.ENTRY:
                self._append(records.read_entry(record.body))
            case RecordKind.TRUNCATE:
                self._drop_from(records.read_index(record.body))
            case RecordKind.RESET:
                self._start_at(*records.read_reset(record.body))

    # -- what the rest of the node asks ----------------------------------------------------------

    @property
    def identity(self) -> Identity:
        return self._files.identity

    @property
    def writing(self) -> bool:
        """Whether the writer's thread is writing a batch of records."""
        return self._flushing

    @property
    def bytes_cut(self) -> int:
        """Length of the torn tail cut off at opening, 0 for a clean directory."""
        return self._files.bytes_cut

    @property
    def headless(self) -> bool:
        """Whether the journal lacked the head file that names its newest segment, because only
        releases before 0.2.0 had opened it."""
        return self._files.headless

    @property
    def segments(self) -> int:
        return len(self._files.segments)

    @property
    def disk_bytes(self) -> int:
        """The least space that the journal takes on disk, where each segment is reserved whole."""
        return self._files.disk_bytes

    def term_at(self, index: int) -> int | None:
        """Term of the entry at ``index``; None when it is not in the log."""
        if self.first_index <= index <= self.last_index and self.entries:
            return self.entries[index - self.first_index][2]
        return None

    # -- durability ------------------------------------------------------------------------------

    def flush(self, writer: DiskWriter, done: Callable[[LocalError | None], None]) -> bool:
        """Make pending records durable, unless a batch is under way.

        Returns True when a batch was made durable at once; there may be another one. Otherwise the
        writer's thread does it and calls ``done`` on the loop, never before this returns:
        ``done(None)`` when :attr:`durable` or :attr:`full` may have changed, ``done(error)`` when
        the journal failed for good. Raises :class:`LocalError` when it failed for good at once.
        """
        if self._failed is not None or self._flushing or not self._pending:
            return False
        batch = self._begin()

        def ended(error: OSError | None) -> None:
            done(self._ended(batch, error))

        if batch.allocate:  # takes long, and may fail for lack of space
            writer.run(batch.write, ended)
            return False
        try:
            at_once = writer.sync(batch.write, len(batch.data), ended)
        except OSError as error:
            self._flushing, self._failed = False, error
            raise failed(error) from error
        if at_once:
            self._ended(batch, None)
        return at_once

    def sync(self) -> None:
        """Write and sync all pending records now, in this thread. Raises :class:`LocalError` if
        that fails or the disk is full."""
        while self._pending:
            if self._flushing:
                raise LocalError("the journal is being written; nothing was done")
            if self._failed is not None:
                raise LocalError(f"the journal failed before: {self._failed}")
            batch = self._begin()
            caught: OSError | None = None
            try:
                batch.write()
            except OSError as error:
                caught = error
            failure = self._ended(batch, caught)
            if failure is None and self.full:
                cure = "raise `ulimit -n`" if self.lacks_descriptors else "free space on its disk"
                failure = LocalError(f"no room for the journal: {caught}; {cure}")
            if failure is not None:
                raise failure

    def _begin(self) -> Batch:
        bodies: list[Body] = []
        size = 0
        while self._pending and (not bodies or size < BATCH_BYTES_MAX):
            bodies.append(self._pending.popleft())
            size += len(bodies[-1].data) + RECORD_OVERHEAD_BYTES
        self._flushing = True
        return self._files.begin(bodies)

    def _ended(self, batch: Batch, error: OSError | None) -> LocalError | None:
        self._flushing = False
        if error is not None:
            if batch.allocate and not batch.allocated and error.errno in NO_ROOM:
                self._pending.extendleft(reversed(batch.bodies))
                self.full = True
                self.lacks_descriptors = error.errno in (errno.EMFILE, errno.ENFILE)
                return None
            self._failed = error
            return failed(error)
        self.full = False
        self.syncs += 1
        self._files.ended(batch)
        self.durable += len(batch.bodies)
        index = self.durable_index
        for body in batch.bodies:
            if body.kind in records.WITH_ENTRY:
                index = records.read_index_of(body)
            elif body.kind is RecordKind.TRUNCATE:
                index = min(index, records.read_index_of(body) - 1)
        while self._cuts and self._cuts[0][0] <= self.durable:
            self._cuts.popleft()
        for _, cut in self._cuts:
            index = min(index, cut)
        self.durable_index = index
        return None

    def _add(self, body: Body) -> None:
        self._pending.append(body)
        self.position += 1
        self.bytes_added += len(body.data)

    # -- the log in memory -----------------------------------------------------------------------

    def _append(self, entry: LogEntry) -> None:
        if self.entries and entry[1] != self.entries[-1][1] + 1:
            raise ValueError(f"entry {entry[1]} follows entry {self.entries[-1][1]}")
        self.entries.append(entry)
        self.last_index = entry[1]
        if len(self.entries) == 1:
            self.first_index = entry[1]

    def _drop_from(self, index: int) -> None:
        del self.entries[max(0, index - self.first_index) :]
        self._shortened()
        self.durable_index = min(self.durable_index, index - 1)
        self._cuts.append((self.position + 1, index - 1))

    def _start_at(self, index: int, term: int) -> None:
        self.entries = [(NO_OP, index, term)]
        self._shortened()

    def _shortened(self) -> None:
        self.first_index = self.entries[0][1] if self.entries else 0
        self.last_index = self.entries[-1][1] if self.entries else 0

    def restart_at(self, index: int, term: int) -> None:
        """Discard the whole log, and restart it at a snapshot whose last entry has ``index`` and
        ``term``."""
        self._drop_from(1)
        self._start_at(index, term)
        self._add(records.reset(index, term))

    def forget_before(self, index: int) -> list[str]:
        """Compaction: forget the entries before ``index``, which a durable snapshot holds. The
        newest entry stays.

        Returns the files that hold nothing else, for the caller to delete.
        """
        del self.entries[: max(0, min(index - self.first_index, len(self.entries) - 1))]
        self._shortened()
        return self._files.forget_before(min(self.first_index, self.durable_index))

    # -- the interface of pysyncobj.journal.Journal ----------------------------------------------

    def add(self, command: bytes, idx: int, term: int) -> None:
        body = records.entry(command, idx, term)
        if (
            len(body.data) > records.BODY_BYTES_MAX
        ):  # once written, it would be taken for a torn tail
            raise LocalError(
                f"entry {idx} of {len(command)} bytes, a record is at most "
                f"{records.RECORD_BYTES_MAX}; not written"
            )
        self._append(entry := (command, idx, term))
        self._add(body)
        self.added(entry)

    def clear(self) -> None:
        if self.entries:
            self.deleteEntriesFrom(0)

    def deleteEntriesFrom(self, entryFrom: int) -> None:
        if entryFrom < len(self.entries):
            index = self.entries[entryFrom][1]
            self._drop_from(index)
            self._add(records.truncate(index))
            self.cut(index)

    def deleteEntriesTo(self, entryTo: int) -> None:
        raise LocalError("the library does not compact this journal: see forget_before")

    @overload
    def __getitem__(self, item: int) -> LogEntry: ...
    @overload
    def __getitem__(self, item: slice) -> list[LogEntry]: ...
    def __getitem__(self, item: int | slice) -> LogEntry | list[LogEntry]:
        return self.entries[item]

    def __len__(self) -> int:
        return len(self.entries)

    def setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:
        self._vote = term, votedForNodeId
        self._add(records.vote(term, votedForNodeId))

    def getCurrentTerm(self) -> int:
        return self._vote[0]

    def getVotedForNodeId(self) -> str | None:
        return self._vote[1]

    def setRaftCommitIndex(self, raftCommitIndex: int) -> None:
        """Ignore the commit index, because a restarted node learns it from a leader."""

    def getRaftCommitIndex(self) -> int:
        return 1

    def onOneSecondTimer(self) -> None:
        """Do nothing on PySyncObj's timer, because this journal has no periodic work."""

    def __repr__(self) -> str:
        return (
            f"<SegmentJournal {self.first_index}..{self.last_index} "
            f"durable={self.durable_index} segments={self.segments}>"
        )
