"""One change of a file, as a watch reports it. Pure.

An operation makes one change or none, so its log position ``(index, position)`` identifies the
change on every tracker.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Literal, TypeAlias, cast

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import check_int
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.checks import INTEGER_MAX, check_text

ChangeKind: TypeAlias = Literal[
    "published", "replaced", "version_removed", "removed", "tagged", "untagged"
]
"""The values of :attr:`Change.kind`. Ignore any other, because a newer tracker may send it."""

PUBLISHED: Final = "published"
REPLACED: Final = "replaced"
VERSION_REMOVED: Final = "version_removed"
REMOVED: Final = "removed"
TAGGED: Final = "tagged"
UNTAGGED: Final = "untagged"
KINDS = (PUBLISHED, REPLACED, VERSION_REMOVED, REMOVED, TAGGED, UNTAGGED)

KIND_BYTES_MAX = 64
"""The greatest length of the fields ``kind`` and ``tag`` of a change."""

Place = tuple[int, int]
"""A position in the log: the index of an entry, and the position of an operation in that entry. A
watch that starts at a place includes it."""

NOWHERE: Place = (0, 0)
"""The log position given in a reply that reflects no log entry."""


def place_of(value: object) -> Place:
    """Decode a log position, which is a pair of an entry's index and a position in it. Raises
    :class:`BadRequest`."""
    if not isinstance(value, (tuple, list)) or len(value) != 2:
        raise BadRequest(f"a place is {type(value).__name__}, expected index and position")
    index, position = value
    return (
        check_int("index", index, 0, INTEGER_MAX),
        check_int("position", position, 0, INTEGER_MAX),
    )


@dataclass(frozen=True, slots=True)
class Change(AsJson):
    """The effect of one operation on one name.

    Attributes:
        index: The index of the log entry that has the operation. It is the same on every tracker.
        position: The position of the operation in that entry, which can hold several.
        kind: What happened. ``published``: a new name got its first version. ``replaced``: a name
            got its next version. ``version_removed``: one of several versions was removed.
            ``removed``: the name was removed. ``tagged``: :attr:`tag` now refers to this version.
            ``untagged``: the tag was removed. Removing a version removes its tags.
        file: The record of the version that was published, removed, tagged or untagged. If all
            versions were removed together, it is that of the newest.
        newest: The number of the name's newest version after the change, or 0 if the name was
            removed.
        dropped: The number of the version that was dropped because the name had more versions than
            are kept, or 0 for none. If several were dropped, this is the newest.
        tag: The tag, for ``tagged`` and ``untagged``. It is empty for the other kinds.
        also_dropped: The other versions dropped, oldest first. There are some after the retention
            policy was lowered.
    """

    index: int
    position: int
    kind: ChangeKind
    file: FileRecord
    newest: int
    dropped: int
    tag: str = ""
    also_dropped: tuple[int, ...] = ()

    @property
    def place(self) -> Place:
        """The position of the change in the log: its ``index`` and ``position``."""
        return self.index, self.position

    @property
    def next(self) -> Place:
        """Where a watch continues after this change."""
        return self.index, self.position + 1

    def to_wire(self) -> dict[str, Any]:
        message: dict[str, Any] = {
            "at": (self.index, self.position),
            "kind": self.kind,
            "file": self.file.to_wire(),
            "newest": self.newest,
            "dropped": self.dropped,
        }
        if self.tag:
            message["tag"] = self.tag
        if self.also_dropped:
            message["also_dropped"] = self.also_dropped
        return message

    @classmethod
    def from_wire(cls, message: Mapping[str, Any]) -> Change:
        """Decode a change from a reply, or raise :class:`BadRequest`. Unknown kinds are accepted,
        because newer trackers may send them."""
        try:
            index, position = place_of(message["at"])
            also = message.get("also_dropped", ())
            if not isinstance(also, (tuple, list)):
                raise BadRequest(f"also_dropped is {type(also).__name__}, expected a list")
            return cls(
                index,
                position,
                cast(ChangeKind, check_text("kind", message["kind"], KIND_BYTES_MAX, empty=False)),
                FileRecord.from_wire(message["file"]),
                check_int("newest", message["newest"], 0, INTEGER_MAX),
                check_int("dropped", message["dropped"], 0, INTEGER_MAX),
                check_text("tag", message.get("tag", ""), KIND_BYTES_MAX),
                tuple(check_int("also_dropped", one, 1, INTEGER_MAX) for one in also),
            )
        except (AttributeError, KeyError, TypeError) as error:
            raise BadRequest(f"change cannot be read: {error!r}") from None
