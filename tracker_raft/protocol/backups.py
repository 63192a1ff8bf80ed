"""The operations that record a backup. Pure."""

from __future__ import annotations

from tracker_raft.protocol.fields import INTEGER_MAX, check_int
from tracker_raft.protocol.operation import (
    AuditRows,
    Operation,
    Reply,
    write,
)
from tracker_raft.protocol.roles import OPERATOR


@write("begin_backup", since=9, role=OPERATOR, names=None, phrase=None)
class BeginBackup(Operation, frozen=True):
    """Announce a backup, so that the stores keep what its tags will need. Reply: ``{}``."""


@write("note_backup", since=3, role=OPERATOR, names=None, phrase="made a backup")
class NoteBackup(Operation, frozen=True):
    """Record that a client has a complete backup of this cluster, verified and on its disk.

    ``status`` then reports when the last one was made. Reply: ``{}``.
    """

    made_s: int
    """The Unix time of the backup, by the clock of the machine that made it. Logical time would
    stand still in a cluster without writes."""
    index: int = 0
    """The last log entry that the backup includes. 0 means the one before this operation."""

    def __post_init__(self) -> None:
        check_int("index", self.index, 0, INTEGER_MAX)
        check_int("made_s", self.made_s, 1, INTEGER_MAX)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, "", f"made_s = {self.made_s}"
