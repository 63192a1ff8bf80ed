"""Checks a node's directory offline: would the node start with it? Changes nothing."""

from __future__ import annotations

from dataclasses import dataclass

from tracker_raft.errors import P2PError
from tracker_raft.raft.log import head, records
from tracker_raft.raft.log.directory import Storage
from tracker_raft.raft.log.segments import PREFIX, Identity
from tracker_raft.raft.snapshot import file
from tracker_raft.raft.startup.load import recover
from tracker_raft.raft.startup.stored_members import StoredMembers


@dataclass(frozen=True, slots=True)
class Findings:
    """The result of verifying a data directory. ``problem`` says why a node would not start with
    it, or is None."""

    cluster: str = ""
    node: str = ""
    segments: int = 0
    first_index: int = 0
    last_index: int = 0
    term: int = 0
    snapshot: int = 0
    """Index of the snapshot, 0 for none."""
    bytes_torn: int = 0
    """Bytes that were being written when the machine stopped. They were never acknowledged, and a
    start cuts them off."""
    headless: bool = False
    """Whether the directory lacks the file that names its newest segment, so that a loss of that
    segment would not show. A release before 0.2.0 wrote it, and no later one has opened it yet."""
    problem: str | None = None


class ReadOnly:
    """A view of a storage that passes reads on and ignores all writes."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage

    def names(self) -> list[str]:
        return self._storage.names()

    def read(self, name: str) -> bytes:
        return self._storage.read(name)

    def read_part(self, name: str, offset: int, size: int) -> bytes:
        return self._storage.read_part(name, offset, size)

    def allocate(self, name: str, size: int) -> None: ...
    def write(self, name: str, offset: int, data: bytes) -> None: ...
    def sync(self, name: str) -> None: ...
    def truncate(self, name: str, size: int) -> None: ...
    def rename(self, old: str, new: str) -> None: ...
    def delete(self, name: str) -> None: ...
    def sync_names(self) -> None: ...
    def close(self) -> None: ...


def verify(storage: Storage) -> Findings:
    """Check everything that a start would. Raises ``OSError`` when the directory cannot be read."""
    names = [name for name in storage.names() if name.startswith(PREFIX)]
    identity = identity_of(storage)
    if identity is None and head.NAME in storage.names():
        identity = Identity("", "", "")  # the problem is reported below
    if identity is None:
        return Findings(problem="no journal: this is not the directory of a node that ever ran")
    try:
        found = recover(ReadOnly(storage), identity)
        StoredMembers(ReadOnly(storage), found)
    except P2PError as error:
        return Findings(identity.cluster, identity.node, len(names), problem=str(error))
    journal, snapshot = found.journal, found.snapshot
    return Findings(
        cluster=identity.cluster,
        node=identity.node,
        segments=len(names),
        first_index=journal.first_index,
        last_index=journal.last_index,
        term=journal.getCurrentTerm(),
        snapshot=0 if snapshot is None else snapshot.index,
        bytes_torn=journal.bytes_cut,
        headless=journal.headless,
    )


def identity_of(storage: Storage) -> Identity | None:
    """Return the cluster, node and storage id that a data directory names, or None if no node ever
    ran in it.

    Until the first batch of the log is whole, only a snapshot says anything: the cluster. Without
    one, all fields are empty.
    """
    names = [name for name in storage.names() if name.startswith(PREFIX)]
    if names and (found := _read_identity(storage, names[0])) is not None:
        return found
    if file.NAME in storage.names():
        return Identity(file.cluster_of(storage), "", "")
    return Identity("", "", "") if names else None


def _read_identity(storage: Storage, name: str) -> Identity | None:
    scan = records.scan(memoryview(storage.read(name)), batch=0)
    if not scan.records:
        return None
    try:
        fields = records.read_header(scan.records[0][1].body)
        return Identity(str(fields["cluster"]), str(fields["node"]), str(fields["birth"]))
    except ValueError, KeyError:
        return None
