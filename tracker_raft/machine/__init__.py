"""The replicated state machine: log entries in, replies out. Pure, total, deterministic.

In the order to read it:

* :mod:`tracker_machine`: the rules, apply and query; :mod:`applied`: the result of an entry
* :mod:`operations`: the operations in the log; :mod:`handlers` run writes and reads on the
  :mod:`tables`
* the tables by subject: :mod:`names`, :mod:`swarm`, :mod:`placement`, :mod:`access`, :mod:`pushes`,
  :mod:`sessions` (each write runs once) and :mod:`settings`; :mod:`part`: what they have in common
* :mod:`snapshot`: snapshots and the state hash

Nothing here uses a clock, randomness, sockets or files.
"""

from tracker_raft.machine.applied import Applied, Outcome
from tracker_raft.machine.names.record import bound
from tracker_raft.machine.operations import LOG_OPERATIONS, ROW_OPERATIONS
from tracker_raft.machine.snapshot.cursor import SnapshotCursor
from tracker_raft.machine.snapshot.loader import SnapshotLoader
from tracker_raft.machine.tracker_machine import TrackerMachine

__all__ = [
    "LOG_OPERATIONS",
    "ROW_OPERATIONS",
    "Applied",
    "Outcome",
    "SnapshotCursor",
    "SnapshotLoader",
    "TrackerMachine",
    "bound",
]
