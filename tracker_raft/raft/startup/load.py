"""Loads a node's snapshot and log at its start, and checks that they fit.

The log may end before the snapshot does: entries are applied once a majority has them, perhaps
before they are durable here, and the snapshot includes them. The log must not begin after the
snapshot: entries would be missing, and the node neither votes nor leads.
"""

from __future__ import annotations

from msgspec import Struct

from tracker_raft.errors import Damaged, LocalError
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.raft.log.directory import Storage
from tracker_raft.raft.log.head import ADVICE
from tracker_raft.raft.log.journal import NO_OP, SEGMENT_BYTES, SegmentJournal
from tracker_raft.raft.log.segments import Identity
from tracker_raft.raft.membership.configuration import Configuration, is_members, read_command
from tracker_raft.raft.membership.history import History, digest
from tracker_raft.raft.membership.members import IndexedConfiguration
from tracker_raft.raft.membership.stored_history import StoredHistory
from tracker_raft.raft.snapshot import file
from tracker_raft.raft.snapshot.file import Snapshot


class LoadedState(Struct, frozen=True):
    """The parts of a replica that come from disk."""

    machine: TrackerMachine
    journal: SegmentJournal
    snapshot: Snapshot | None
    stored_history: StoredHistory | None = None
    """The file for the directory's history. Without it, a replica stores none."""

    @property
    def members(self) -> IndexedConfiguration | None:
        """The snapshot's member list. It is None while the members still come from the settings."""
        return None if self.snapshot is None else self.snapshot.members

    def logged_members(self) -> Configuration | None:
        """Return the newest list of members in the log or the snapshot, if there is one."""
        start = self.members
        for command, index, _ in reversed(self.journal.entries):
            if is_members(command) and (start is None or index > start.index):
                return read_command(command)
        return None if start is None else start.configuration

    def has_writes(self) -> bool:
        """Whether the log proves that its cluster has committed an entry. A leader appends nothing
        but its no-op until then, and only the founding with a secret comes before that."""
        if self.snapshot is not None and self.snapshot.term:
            return True
        entries = self.journal.entries
        return any(one[0] != NO_OP for one in entries[2 if self._founding() else 1 :])

    def _founding(self) -> bytes:
        """Return the entry with which a secret has founded the cluster, if the log begins so."""
        entries = self.journal.entries
        return next((one[0] for one in entries[1:2] if one[1] == 2 and is_members(one[0])), b"")

    def history(self) -> History:
        """Return the history with which this directory starts."""
        if (stored := self.stored_history) is not None and stored.origin is not None:
            return History(stored.mark, firm=True)
        if self.snapshot is not None and not self.snapshot.term:  # all restore the same state
            restored = f"{self.journal.identity.cluster} {self.machine.state_hash}"
            return History(digest(restored.encode()), firm=True)
        if founding := self._founding():
            return History(digest(founding), firm=self.has_writes())
        if self.journal.last_index > 1:
            return History(firm=self.has_writes())
        return History(digest(self.journal.identity.storage_id.encode()))


def recover(
    storage: Storage, identity: Identity, *, segment_bytes: int = SEGMENT_BYTES
) -> LoadedState:
    """Load a node's directory, or begin in an empty one.

    Raises :class:`Damaged`, :class:`Unsupported` or :class:`LocalError`. Then nothing was changed,
    except that a torn tail may have been cut off.
    """
    try:
        found = file.load(storage, identity.cluster)
    except OSError as error:
        raise LocalError(f"{file.NAME} cannot be read: {error}") from error
    # Only a new cluster begins with a snapshot, of term 0. Any other was made from a log.
    logged = found[0].index if found is not None and found[0].term else 0
    journal = SegmentJournal(storage, identity, snapshot=logged, segment_bytes=segment_bytes)
    for command, index, _ in journal.entries:
        if not command:  # its checksum may be right: no release writes one
            raise Damaged(f"entry {index} of the log is empty; {ADVICE}")
    if found is None:
        if journal.first_index > 1:
            raise Damaged(
                f"the log begins at entry {journal.first_index} and there is no snapshot before "
                f"it; {ADVICE}"
            )
        return LoadedState(TrackerMachine(), journal, None)
    snapshot, machine = found
    if journal.first_index > snapshot.index:
        raise Damaged(
            f"the log begins at entry {journal.first_index}, the snapshot ends at "
            f"{snapshot.index}; {ADVICE}"
        )
    if journal.term_at(snapshot.index) != snapshot.term:
        journal.restart_at(snapshot.index, snapshot.term)
    return LoadedState(machine, journal, snapshot)
