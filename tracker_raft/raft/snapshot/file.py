"""The format of snapshots, on disk and on the wire. They are verified before they replace anything.

File (``snapshot``, :data:`FORMAT`)::

    u32 length | msgpack {"format", "cluster", "index", "term"[, "members": [index, {...}]]}
    the snapshot of the machine
    SHA-256 of all before

A snapshot is written under another name, synced, and renamed once it is whole. Only then may the
log be cut, and only an installed snapshot is acknowledged to a leader (the library's defects S3 and
S6). The machine gives it in slices while it continues to work; the writer's thread does the rest. A
follower that lags behind the log requests the snapshot part by part, each from the byte it has
reached. So a broken link costs only what was on its way.

``members`` is the newest configuration at or before ``index``, with its own index; it is left out
while there is none.

Messages::

    snapshot_offer  {"term", "index", "entry_term", "bytes", "sha256"}   leader to follower
    snapshot_get    {"sha256", "offset"}                                 follower to leader
    snapshot_part   {"sha256", "offset", "data"}                         leader to follower
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

import msgpack

from tracker_raft.errors import BadRequest, Damaged, LocalError, P2PError, Unsupported
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.raft.log.directory import Storage
from tracker_raft.raft.membership.configuration import Configuration
from tracker_raft.raft.membership.members import IndexedConfiguration

FORMAT = 1
NAME = "snapshot"
NAME_MAKING = "snapshot.making"
NAME_COMING = "snapshot.coming"
HASH_BYTES = 32
_LENGTH = struct.Struct(">I")
HEAD_BYTES_MAX = 64 * 1024


@dataclass(frozen=True, slots=True)
class Snapshot:
    """One durable snapshot: everything up to ``index``, an entry of ``term``."""

    index: int
    term: int
    size: int
    """The size of the snapshot file in bytes."""
    sha256: bytes
    """The file's last 32 bytes, which are the SHA-256 of all before them."""
    members: IndexedConfiguration | None = field(default=None, compare=False)
    """The member list as of the snapshot. It is None while the members still come from the
    settings."""


SnapshotDone = Callable[[Snapshot | None, P2PError | None], None]
"""A callback that is called once, with a durable snapshot or with the reason why there is none."""


class SnapshotWaiters:
    """Callers that wait for a snapshot which holds a certain entry."""

    def __init__(self) -> None:
        self._waiting: list[tuple[int, SnapshotDone]] = []

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def add(self, index: int, done: SnapshotDone) -> None:
        self._waiting.append((index, done))

    def notify(self, durable: Snapshot | None, error: P2PError | None = None) -> None:
        """Answer the callers whose entry is in the snapshot ``durable``. If there is an ``error``,
        fail all others with it."""
        waiting, self._waiting = self._waiting, []
        for index, done in waiting:
            if durable is not None and durable.index >= index:
                done(durable, None)
            elif error is not None:
                done(None, error)
            else:
                self._waiting.append((index, done))


def head(cluster: str, index: int, term: int, members: IndexedConfiguration | None = None) -> bytes:
    """Encode the header of a snapshot file."""
    said: dict[str, Any] = {"format": FORMAT, "cluster": cluster, "index": index, "term": term}
    if members is not None:
        said["members"] = [members.index, members.configuration.to_wire()]
    fields: bytes = msgpack.packb(said)
    return _LENGTH.pack(len(fields)) + fields


def read_head(data: memoryview, cluster: str) -> tuple[int, dict[str, Any]]:
    """Decode a snapshot's header, and return its end offset and its fields. Raises
    :class:`Damaged`, :class:`Unsupported`, or :class:`LocalError` if it is of another cluster."""
    try:
        (length,) = _LENGTH.unpack_from(data)
        end = _LENGTH.size + length
        if length > HEAD_BYTES_MAX:
            raise ValueError(f"a head of {length} bytes")
        fields: dict[str, Any] = msgpack.unpackb(data[_LENGTH.size : end])
        if fields["format"] != FORMAT:
            raise Unsupported(f"{NAME}: format {fields['format']!r}, this version reads {FORMAT}")
        found, numbers = fields["cluster"], (fields["index"], fields["term"])
        if not all(type(number) is int for number in numbers):
            raise ValueError(f"index and term {numbers}")
        _members(fields)
    except (struct.error, ValueError, TypeError, KeyError, msgpack.UnpackException) as error:
        raise Damaged(f"{NAME}: does not begin like a snapshot; nothing was changed") from error
    if found != cluster:
        raise LocalError(
            f"the data directory has a snapshot of cluster {found!r}, expected {cluster!r}; "
            f"nothing was changed. Start the tracker with --cluster {found}"
        )
    return end, fields


def _members(fields: dict[str, Any]) -> IndexedConfiguration | None:
    if "members" not in fields:
        return None
    index, members = fields["members"]
    if type(index) is not int or not 0 < index <= fields["index"]:
        raise ValueError(f"members of entry {index!r}")
    try:
        return IndexedConfiguration(index, Configuration.from_wire(members))
    except Unsupported:
        raise
    except BadRequest as error:
        raise ValueError(error.message) from None


def cluster_of(storage: Storage) -> str:
    """The cluster named in the snapshot; empty when the file does not begin like one."""
    data = storage.read_part(NAME, 0, _LENGTH.size + HEAD_BYTES_MAX)
    try:
        (length,) = _LENGTH.unpack_from(data)
        return str(msgpack.unpackb(data[_LENGTH.size : _LENGTH.size + length])["cluster"])
    except struct.error, ValueError, TypeError, KeyError, msgpack.UnpackException:
        return ""


def write(storage: Storage, machine: TrackerMachine, cluster: str, term: int) -> Snapshot:
    """Write the snapshot of a machine that is not in use; durable when this returns. Raises
    ``OSError``."""
    digest, offset = hashlib.sha256(), 0
    if NAME_MAKING in storage.names():
        storage.delete(NAME_MAKING)
    for block in (head(cluster, machine.applied, term), *machine.snapshot()):
        storage.write(NAME_MAKING, offset, block)
        digest.update(block)
        offset += len(block)
    storage.write(NAME_MAKING, offset, digest.digest())
    storage.sync(NAME_MAKING)
    storage.rename(NAME_MAKING, NAME)
    storage.sync_names()
    return Snapshot(machine.applied, term, offset + HASH_BYTES, digest.digest())


def load(storage: Storage, cluster: str) -> tuple[Snapshot, TrackerMachine] | None:
    """The durable snapshot and its machine; None when there is none.

    Its length and hash are verified, and then the machine's own checksums. Raises :class:`Damaged`,
    :class:`Unsupported`, :class:`LocalError`.
    """
    if NAME not in storage.names():
        return None
    data = memoryview(storage.read(NAME))
    sha256 = bytes(data[-HASH_BYTES:])
    if len(data) <= HASH_BYTES or hashlib.sha256(data[:-HASH_BYTES]).digest() != sha256:
        raise Damaged(
            f"{NAME}: {len(data)} bytes that do not have the hash they end with; the node must "
            f"neither vote nor lead without it. Nothing was changed"
        )
    start, fields = read_head(data, cluster)
    machine = TrackerMachine.restore([bytes(data[start:-HASH_BYTES])])
    if machine.applied != fields["index"]:
        raise Damaged(
            f"{NAME}: says index {fields['index']}, holds {machine.applied}; nothing was changed"
        )
    members = _members(fields)
    return Snapshot(fields["index"], fields["term"], len(data), sha256, members), machine


class IncomingSnapshot:
    """A snapshot that is being received. After an error it must be discarded."""

    def __init__(self, cluster: str, offer: Snapshot) -> None:
        self.offer = offer
        self.offset = 0
        """Bytes received: the next part begins here."""
        self._cluster = cluster
        self._hash = hashlib.sha256()
        self._restoring = TrackerMachine.loader()
        self._head = bytearray()
        self._tail = bytearray()
        self._in_body = False

    def feed(self, data: bytes) -> None:
        """Take the next part of the snapshot. Raises :class:`Damaged`, :class:`Unsupported`, or
        :class:`LocalError` if it is of another cluster."""
        if self.offset + len(data) > self.offer.size:
            raise Damaged(f"the snapshot offered with {self.offer.size} bytes goes on behind them")
        inside = data[: max(0, self.offer.size - HASH_BYTES - self.offset)]
        self._tail += data[len(inside) :]
        self._hash.update(inside)
        self.offset += len(data)
        if not self._in_body:
            self._head += inside
            inside = self._try_head()
        if inside:
            self._restoring.feed(inside)

    def _try_head(self) -> bytes:
        if len(self._head) < _LENGTH.size:
            return b""
        (length,) = _LENGTH.unpack_from(self._head)
        if length <= HEAD_BYTES_MAX and len(self._head) < _LENGTH.size + length:
            return b""
        end, fields = read_head(memoryview(bytes(self._head)), self._cluster)
        if (fields["index"], fields["term"]) != (self.offer.index, self.offer.term):
            raise Damaged("the snapshot that came is not the one that was offered")
        self.offer = replace(self.offer, members=_members(fields))
        self._in_body = True
        return bytes(self._head[end:])

    @property
    def complete(self) -> bool:
        return self.offset == self.offer.size

    def finish(self) -> TrackerMachine:
        """Return the restored state machine, once the snapshot is :attr:`complete`. Raises
        :class:`Damaged` if it fails verification."""
        if not self._hash.digest() == self._tail == self.offer.sha256:
            raise Damaged("the snapshot that came does not have the hash that was offered")
        machine = self._restoring.finish()
        if machine.applied != self.offer.index:
            raise Damaged(f"the snapshot offered for {self.offer.index} holds {machine.applied}")
        return machine


def parse_offer(message: dict[str, Any]) -> Snapshot:
    """Read a ``snapshot_offer``. Raises ``KeyError``, ``TypeError``, ``ValueError``."""
    sha256 = message["sha256"]
    if type(sha256) is not bytes or len(sha256) != HASH_BYTES:
        raise ValueError("sha256")
    numbers = [message["index"], message["entry_term"], message["bytes"]]
    if not all(type(number) is int and 0 <= number < 2**62 for number in numbers):
        raise ValueError("index, entry_term or bytes")
    return Snapshot(numbers[0], numbers[1], numbers[2], sha256)
