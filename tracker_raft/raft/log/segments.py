"""The journal's files: segments are found, checked, cut, filled a batch at a time, and deleted.

This module knows the order of things on disk, not the log in memory. The format, and what a bad
record means, are in :mod:`tracker_raft.raft.log.records`.
"""

from __future__ import annotations

import errno
import struct
from collections.abc import Callable
from typing import Any

from msgspec import Struct

from tracker_raft.errors import Damaged, LocalError, Unsupported
from tracker_raft.raft.log import head as journal_head
from tracker_raft.raft.log import records
from tracker_raft.raft.log.directory import Storage
from tracker_raft.raft.log.head import ADVICE, Head
from tracker_raft.raft.log.records import Body, Record, RecordKind, Scan

PREFIX = "log-"
RECORD_OVERHEAD_BYTES = 32
NO_ROOM = (errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE)

Vote = tuple[int, str | None]
"""A term, and the node that this one voted for in it, if any."""

_HEADER_TYPES: dict[str, tuple[type, ...]] = {
    "cluster": (str,),
    "node": (str,),
    "birth": (str,),
    "segment": (int,),
    "chain": (int,),
    "term": (int,),
    "voted_for": (str, type(None)),
}
"""The required fields of a segment's header, and their types. A header also has ``format``, and
since 0.2.0 ``head``."""


class Identity(Struct, frozen=True):
    """The cluster, node and directory that a journal belongs to. ``storage_id`` is drawn once, when
    the directory is made. A member that returns with another one has lost its data."""

    cluster: str
    node: str
    storage_id: str


class Segment(Struct):
    number: int
    last_index: int = 0
    """The highest index that any entry in this segment ever had."""

    @property
    def name(self) -> str:
        return f"{PREFIX}{self.number:012d}"


class Batch(Struct):
    """One batch on its way to the disk. :meth:`write` may run in the writer's thread."""

    storage: Storage
    segment: Segment
    allocate: int
    """Bytes to allocate first, for a batch that begins a segment; 0 for any other."""
    offset: int
    data: bytes
    chain: int
    bodies: list[Body]
    storage_id: str
    allocated: bool = False

    def write(self) -> None:
        """Write and sync the batch. Raises ``OSError``. :mod:`tracker_raft.raft.log.head` explains
        the order in which a segment begins."""
        name = self.segment.name
        if self.allocate:
            head = Head(self.storage_id, self.segment.number, self.allocate)
            journal_head.prepare(self.storage, head)
            self.storage.allocate(name, self.allocate)
            self.allocated = True
        self.storage.write(name, self.offset, self.data)
        self.storage.sync(name)
        if self.allocate:
            journal_head.put_in_place(self.storage)


class SegmentFiles:
    """All segments of one journal, oldest first; the last one is being filled."""

    def __init__(self, storage: Storage, identity: Identity, segment_bytes: int) -> None:
        self.identity = identity
        """The journal's owner. After :meth:`recover` it has the storage id that was found on
        disk."""
        self.segments: list[Segment] = []
        self.vote: Vote = (0, None)
        """The latest term and vote that are on disk."""
        self.bytes_cut = 0
        self.headless = False
        """Whether the journal had no head file, because a release before 0.2.0 wrote it. It is then
        unknown whether its last segment was the newest."""
        self._head: Head | None = None
        self._had_head = False
        """Whether the last segment's header says that a head file was written with it."""
        self._storage = storage
        self._segment_bytes = segment_bytes
        self._reserved = 0
        """The allocated size of the last segment, in bytes."""
        self._offset = 0
        self._chain = 0
        self._batch = 0

    @property
    def disk_bytes(self) -> int:
        return len(self.segments) * self._segment_bytes

    # -- opening ---------------------------------------------------------------------------------

    def recover(self, replay: Callable[[Record], None], snapshot: int = 0) -> None:
        """Give every durable record except headers to ``replay``, in order, and cut off a torn
        tail.

        ``snapshot`` is the index of a snapshot that was made from this log, or 0. With a snapshot,
        the log must exist. A header sets :attr:`vote`. Raises :class:`Damaged`,
        :class:`Unsupported` and :class:`LocalError`. A ``ValueError`` of ``replay`` counts as
        damage.
        """
        names = [name for name in self._storage.names() if name.startswith(PREFIX)]
        self._head = journal_head.read(self._storage)
        scan = Scan([], 0, 0, 0, damaged=False)
        for name in names:
            scan, size = self._read(name, newest=name == names[-1])
            if scan.records:
                self._begin_with(name, scan)
                self._replay(name, scan, replay)
                self._reserved = size
        self._require_head()
        self._require_newest()
        if snapshot and not self.segments:
            raise Damaged(
                f"there is a snapshot of entry {snapshot} and no log: entries and votes may be "
                f"missing; {ADVICE}"
            )
        self.headless = bool(self.segments) and self._head is None and not self._had_head
        if names and not scan.records:
            self._storage.delete(names[-1])  # the machine stopped before its first batch
        elif names:
            if scan.torn_bytes:
                self._storage.write(names[-1], scan.end, bytes(scan.torn_bytes))
            # A killed process may have written what it had no time to sync. Read back it looks
            # durable, and this node is about to rely on it.
            self._storage.sync(names[-1])
        if self.segments:
            self._keep_head()
        self.bytes_cut = scan.torn_bytes
        self._storage.sync_names()

    def _read(self, name: str, *, newest: bool) -> tuple[Scan, int]:
        data = memoryview(self._storage.read(name))
        self._require_whole(name, len(data))
        scan = records.scan(data, self._batch + 1)
        if scan.damaged or (scan.torn_bytes and not newest):
            raise Damaged(
                f"{name}: the record at byte {scan.end} is damaged and later ones are intact; "
                f"{ADVICE}"
            )
        begun = newest and name == Segment(self._number + 1).name
        if not scan.records and not (begun and records.may_be_begun(data, self._batch + 1)):
            raise Damaged(f"{name}: does not begin like a journal; {ADVICE}")
        return scan, len(data)

    def _require_whole(self, name: str, size: int) -> None:
        """Raise :class:`Damaged` when the segment that the head names was cut short."""
        head = self._head
        if head is not None and name == Segment(head.segment).name and size < head.size:
            raise Damaged(
                f"{name}: {size} bytes, made with {head.size}: the newest segment was cut short, "
                f"entries and votes may be missing; {ADVICE}"
            )

    def _require_head(self) -> None:
        """Raise :class:`Damaged` when there was a head and it is missing."""
        if self._head is not None or not self._had_head:
            return
        begun = Head(self.identity.storage_id, self._number, self._reserved)
        if not journal_head.is_prepared(self._storage, begun):
            raise Damaged(
                f"{journal_head.NAME}: is missing, and so may be the newest segments with entries "
                f"and votes; {ADVICE}"
            )

    def _require_newest(self) -> None:
        """Raise :class:`Damaged` when the segment that the head names is not there, or empty."""
        head, found = self._head, self._number
        if head is None:
            return
        if found < head.segment:
            there = f"the last one is {Segment(found).name}" if found else "there is none"
            raise Damaged(
                f"{Segment(head.segment).name}: the newest segment is missing or empty, {there}; "
                f"entries and votes are missing; {ADVICE}"
            )
        if head.storage_id != self.identity.storage_id:
            raise Damaged(
                f"{journal_head.NAME}: of a directory with birth {head.storage_id}, this one has "
                f"{self.identity.storage_id}; {ADVICE}"
            )

    def _keep_head(self) -> None:
        """Make the head file name the newest whole segment, unless it does already."""
        head = Head(self.identity.storage_id, self._number, self._reserved)
        if self._head is not None and self._head.segment == head.segment:
            return
        try:
            if not journal_head.is_prepared(self._storage, head):
                journal_head.prepare(self._storage, head)
        except OSError as error:
            if error.errno not in NO_ROOM:
                raise
            return  # a full disk: the next segment brings a head
        journal_head.put_in_place(self._storage)

    @property
    def _number(self) -> int:
        return self.segments[-1].number if self.segments else 0

    def _begin_with(self, name: str, scan: Scan) -> None:
        fields = _header_fields(name, scan)
        identity = self.identity
        if (fields["cluster"], fields["node"]) != (identity.cluster, identity.node):
            raise LocalError(
                f"{name}: belongs to node {fields['node']!r} of cluster {fields['cluster']!r}, "
                f"expected {identity.node!r} of {identity.cluster!r}; nothing was changed. Start "
                f"it with --id {fields['node']} --cluster {fields['cluster']}, or in another "
                f"--data-dir"
            )
        segment = Segment(fields["segment"])
        if segment.name != name:
            raise Damaged(f"{name}: is segment {segment.number} by its header; {ADVICE}")
        if self.segments:
            follows = (self._number + 1, self._chain, identity.storage_id)
            if (segment.number, fields["chain"], fields["birth"]) != follows:
                raise Damaged(f"{name}: does not follow the segment before; {ADVICE}")
        self.identity = Identity(fields["cluster"], fields["node"], fields["birth"])
        self.segments.append(segment)
        self._had_head = "head" in fields
        self.vote = fields["term"], fields["voted_for"]

    def _replay(self, name: str, scan: Scan, replay: Callable[[Record], None]) -> None:
        segment = self.segments[-1]
        for end, record in scan.records[1:]:
            try:
                if record.kind not in (
                    RecordKind.ENTRY,
                    RecordKind.TRUNCATE,
                    RecordKind.VOTE,
                    RecordKind.RESET,
                ):
                    raise Unsupported(
                        f"{name}: record of kind {record.kind} at byte {end}, which this version "
                        f"does not know; nothing was changed"
                    )
                self._note(Body(RecordKind(record.kind), bytes(record.body)), segment)
                replay(record)
            except (ValueError, LookupError, struct.error) as error:
                raise Damaged(f"{name}: the record ending at byte {end}: {error}") from error
        self._offset, self._chain = scan.end, scan.chain
        self._batch = scan.records[-1][1].batch

    # -- filling ---------------------------------------------------------------------------------

    def begin(self, bodies: list[Body]) -> Batch:
        """Pack ``bodies`` into the next batch to write. Call :meth:`ended` for it before beginning
        another."""
        end = self._offset
        for body in bodies:
            end += len(body.data) + RECORD_OVERHEAD_BYTES
        if self.segments and self._is_reserved(end):
            data, chain = records.pack_batch(bodies, self._batch + 1, self._chain)
            return self._batch_of(self.segments[-1], 0, self._offset, data, chain, bodies)
        segment = Segment(self._number + 1)
        rows = [self._header(segment), *bodies]
        data, chain = records.pack_batch(rows, self._batch + 1, 0)
        allocate = max(self._segment_bytes, len(data))
        return self._batch_of(segment, allocate, 0, data, chain, bodies)

    def _is_reserved(self, size: int) -> bool:
        """Whether the last segment has ``size`` bytes. A write behind its end may find a full disk,
        and a failed write stops the node."""
        return size <= self._reserved

    def _batch_of(
        self,
        segment: Segment,
        allocate: int,
        offset: int,
        data: bytes,
        chain: int,
        bodies: list[Body],
    ) -> Batch:
        storage_id = self.identity.storage_id
        return Batch(self._storage, segment, allocate, offset, data, chain, bodies, storage_id)

    def _header(self, segment: Segment) -> Body:
        return records.header(
            {
                "cluster": self.identity.cluster,
                "node": self.identity.node,
                "birth": self.identity.storage_id,
                "segment": segment.number,
                "chain": self._chain,
                "term": self.vote[0],
                "voted_for": self.vote[1],
                "head": True,
            }
        )

    def ended(self, batch: Batch) -> None:
        """Advance the write position past ``batch``, which has become durable."""
        if batch.allocate:
            self.segments.append(batch.segment)
            self._reserved = batch.allocate
        self._offset, self._chain = batch.offset + len(batch.data), batch.chain
        self._batch += 1
        for body in batch.bodies:
            self._note(body, batch.segment)

    def _note(self, body: Body, segment: Segment) -> None:
        if body.kind in records.WITH_ENTRY:
            segment.last_index = max(segment.last_index, records.read_index_of(body))
        elif body.kind is RecordKind.VOTE:
            self.vote = records.read_vote(memoryview(body.data))

    def forget_before(self, index: int) -> list[str]:
        """Give up the segments without entries from ``index`` on, except the last one.

        Returns their names, to be deleted. One that remains is harmless: the next start finds it
        again.
        """
        names = []
        while len(self.segments) > 1 and self.segments[0].last_index < index:
            names.append(self.segments.pop(0).name)
        return names


def _header_fields(name: str, scan: Scan) -> dict[str, Any]:
    record = scan.records[0][1]
    try:
        fields = records.read_header(record.body) if record.kind == RecordKind.HEADER else {}
    except ValueError:
        fields = {}
    if "format" not in fields:
        raise Damaged(f"{name}: does not begin like a journal; nothing was changed")
    if fields["format"] != records.FORMAT:
        raise Unsupported(
            f"{name}: journal of format {fields['format']}, this version reads {records.FORMAT}; "
            f"nothing was changed"
        )
    for key, kinds in _HEADER_TYPES.items():
        if type(fields.get(key, ...)) not in kinds:
            raise Damaged(f"{name}: its header has no proper {key!r}; nothing was changed")
    return fields
