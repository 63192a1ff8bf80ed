"""Operations on the audit trail: who changed what. Pure."""

from __future__ import annotations

from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.access import Actor, check_actor
from tracker_raft.protocol.fields import (
    INTEGER_MAX,
    LABEL_BYTES_MAX,
    NAME_BYTES_MAX,
    brief,
    check_int,
    check_text,
)
from tracker_raft.protocol.operation import (
    Operation,
    internal,
    read,
)
from tracker_raft.protocol.roles import OPERATOR

NOTE_ID_BYTES: Final = 16


def check_note_id(value: object) -> None:
    if type(value) is not bytes or len(value) not in (0, NOTE_ID_BYTES):
        raise BadRequest(f"id is {brief(value)}, expected {NOTE_ID_BYTES} bytes")


@read("audit", role=OPERATOR)
class Audit(Operation, frozen=True):
    """Read the audit trail, which says who changed what, in the order of the log.

    Reply: ``{"changes": [{"index", "position", "ago_ms", "role", "user", "key", "host", "action",
    "name", "detail"}...], "next": [index, position] or nil}``. Read on from ``next``: a page may
    have no changes, if few match.
    """

    index: int = 0
    position: int = 0
    """The log position to read from."""
    user: str = ""
    """Selects the changes by the principal that has this name, or whose key id begins with this."""
    prefix: str = ""
    """Selects the changes to names that have this prefix."""
    within_ms: int = 0
    """The greatest age of the changes to list, in logical time. 0 lists all."""

    def __post_init__(self) -> None:
        check_int("index", self.index, 0, INTEGER_MAX)
        check_int("position", self.position, 0, INTEGER_MAX)
        check_text("user", self.user, LABEL_BYTES_MAX)
        check_text("prefix", self.prefix, NAME_BYTES_MAX)
        check_int("within_ms", self.within_ms, 0, INTEGER_MAX)


@internal("note_action", since=3, phrase=None)
class NoteAction(Operation, frozen=True):
    """Record in the audit trail that ``by`` did ``action``. Only trackers log this, for changes
    that are not operations of a request session. Reply: ``{}``. A repeat with the same ``id`` has
    no effect."""

    by: Actor
    action: str
    detail: str
    id: bytes = b""
    """An id of :data:`NOTE_ID_BYTES` random bytes that reveals repeats. A tracker sends the note
    again if a leader is lost."""

    def __post_init__(self) -> None:
        check_actor(self.by)
        check_text("action", self.action, LABEL_BYTES_MAX, empty=False)
        check_text("detail", self.detail, LABEL_BYTES_MAX)
        check_note_id(self.id)
