"""Bootstraps a new cluster with the files of an old one: from a backup, or from one node's data.

Rules
-----
* The new cluster has another name. So members of the old and the new one refuse each other,
  whatever addresses they have. Its directories get storage ids of their own at the first start.
  They begin with a snapshot of term 0, like the first entry of any log.
* It takes over the files and the logical time. Leases, request sessions and changes are left out:
  what the old cluster promised about them after this state is not known here.
* The new cluster never reuses a number that the old one may have given to a client (a place in the
  log, a request session). It begins in a later *era*. So a late write in an old session gets
  ``session_expired`` and is never taken for another one. A watch from an old place gets
  ``compacted`` and lists anew; otherwise it would miss entries of the new cluster below that place.
* All members begin with the same state. The era follows from the old index and the new name, not
  from chance, so each machine can make its own directory.
"""

from __future__ import annotations

import zlib

from msgspec import Struct

from tracker_raft.errors import Damaged, LocalError, Unsupported
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import INDEX_MAX
from tracker_raft.raft.engine.engine import INERT, REGULAR
from tracker_raft.raft.log.directory import Storage
from tracker_raft.raft.log.segments import Identity
from tracker_raft.raft.snapshot import file
from tracker_raft.raft.snapshot.file import Snapshot
from tracker_raft.raft.startup.load import recover
from tracker_raft.raft.startup.verify import ReadOnly, identity_of

ERA_BITS = 36
"""The size of an *era*, a range of log indexes that a restored cluster skips, as a power of two.
2**36 entries are two years at a thousand a second. The old cluster may have continued that long
after the restored state."""
ERAS_SKIPPED = 128
"""The number of eras (ranges of log indexes) among which a restored cluster's name chooses. Two
clusters made from one state begin in the same era with a chance of one in this number."""


def next_era(index: int, cluster: str) -> int:
    """The index at which a new cluster of this name begins, from a state at ``index``. Raises
    :class:`Damaged` when none is left: no cluster gets that far by itself."""
    skipped = zlib.crc32(cluster.encode()) % ERAS_SKIPPED
    bootstrap = ((index >> ERA_BITS) + 2 + skipped) << ERA_BITS
    if bootstrap > INDEX_MAX:
        raise Damaged(f"a state at entry {index}: no index is left behind it; nothing was made")
    return bootstrap


def bootstrap(storage: Storage, machine: TrackerMachine, cluster: str) -> Snapshot:
    """Write the first state of a member of a new cluster into an empty directory. Raises
    ``OSError``."""
    new = machine.for_new_cluster(next_era(machine.applied, cluster))
    return file.write(storage, new, cluster, term=0)


class LastState(Struct, frozen=True):
    """All that one node's directory holds, with its whole log applied."""

    identity: Identity
    machine: TrackerMachine
    index: int
    """The index of the log's last entry."""
    term: int
    """The term of the log's last entry."""
    current_term: int
    """The highest term the node has seen."""
    snapshot: int
    """The index of the snapshot, or 0 without one. Entries up to it are known to be committed. The
    directory does not say whether later ones were."""

    @property
    def uncertain(self) -> int:
        """The number of entries that are not known to be committed."""
        return self.index - max(self.snapshot, 1)

    def better_than(self, other: LastState) -> bool:
        """Whether this log would win an election against the other (Raft paper, 5.4.1)."""
        return (self.term, self.index) > (other.term, other.index)


def last_state(storage: Storage) -> LastState:
    """Read a directory that no process uses, and change nothing.

    All entries of the log are applied. Some may never have been acknowledged, but leaving them out
    could lose acknowledged ones. Raises :class:`~tracker_raft.errors.Damaged`,
    :class:`Unsupported`, :class:`LocalError`, ``OSError``.
    """
    identity = identity_of(storage)
    if identity is None:
        raise LocalError("no node ever ran in it: there is neither a journal nor a snapshot")
    recovered = recover(ReadOnly(storage), identity)
    machine, journal = recovered.machine, recovered.journal
    if not len(journal):
        raise LocalError("nothing was ever written there whole; there is nothing to recover")
    for command, index, _ in journal[:]:
        if index <= machine.applied:
            continue
        if command[0] in INERT:
            machine.skip(index)
            continue
        if command[0] != REGULAR:
            raise Unsupported(f"entry {index} is of kind {command[0]}: a newer version wrote it")
        applied = machine.apply(index, command[1:])
        if applied.stop is not None:
            raise Unsupported(applied.stop)
    _, index, term = journal[-1]
    snapshot = 0 if recovered.snapshot is None else recovered.snapshot.index
    return LastState(
        identity, machine, int(index), int(term), int(journal.getCurrentTerm()), snapshot
    )
