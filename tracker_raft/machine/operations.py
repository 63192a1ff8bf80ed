"""The operations in the log, and how they are decoded. Pure.

An unknown operation stops the node (:func:`unknown`), because skipping it would make this replica
diverge.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from tracker_raft.errors import BadRequest
from tracker_raft.machine.legacy import decoding
from tracker_raft.machine.other_parts import LaterFields
from tracker_raft.protocol.entries import (
    ROW,
    SIGNED_ROW,
    Body,
    Entry,
    LoggedOperation,
    operation_name,
)
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.operation_list import DECLARED, RENEW_MANY, WRITES
from tracker_raft.protocol.sessions import OpenSession
from tracker_raft.versions import (
    NEWEST,
    RAISE_VERSION,
    Features,
    beyond,
)

_LOGGED: Final = {op: cls for op, cls in DECLARED.items() if cls.declared.since is not None}
OUTSIDE_SESSIONS: Final = (
    OpenSession.op,
    RENEW_MANY,
    RAISE_VERSION,
    *(op for op, cls in _LOGGED.items() if cls not in WRITES),
)
"""The names of the logged operations that need no client session. This is a tuple, because it is
searched for values that may not be hashable."""
LOG_OPERATIONS: Final = frozenset({*_LOGGED, *OUTSIDE_SESSIONS})
"""Names of all operations in the log. Any other stops the node."""
ROW_OPERATIONS: Final = frozenset({Publish.op})
"""Names of the operations that may be arrays. Any other array stops the node."""
WIDE: Final = tuple(op for op, cls in _LOGGED.items() if cls.width is not Operation.width)
"""The names of the operations that may take several positions in an entry (:func:`width`)."""


def width(body: Body) -> int:
    """The number of positions that an operation takes in its entry: one for each possible
    change."""
    if isinstance(body, tuple) or body.get("op") not in WIDE:
        return 1
    return _LOGGED[body["op"]].width(body)


def names_of_maps(operations: Iterable[LoggedOperation]) -> set[str]:
    """Return the names of the operations that are maps. The others are publishes or invalid."""
    names = set()
    for _, _, _, body in operations:
        if isinstance(body, dict) and type(op := body.get("op")) is str:
            names.add(op)
    return names


def unknown(entry: Entry) -> str | None:
    """Why this release cannot apply ``entry``: an unknown operation, or a newer cluster version.
    None if it can.

    An operation whose ``op`` is not text is invalid in every release and is refused alone.
    """
    for _, _, _, body in entry.operations:
        op = operation_name(body)
        if type(op) is not str:
            continue
        if op not in (ROW_OPERATIONS if type(body) is tuple else LOG_OPERATIONS):
            return (
                f"operation {op!a} is not known to this version; "
                f"a newer version of this program wrote it"
            )
        if op == RAISE_VERSION and isinstance(body, dict):
            version = body.get("version")
            if type(version) is int and version > NEWEST:
                return beyond(version)
    return None


class Decoder:
    """Decodes logged operations. ``fleet`` knows the later fields of the fleet's."""

    def __init__(self, fleet: LaterFields) -> None:
        self._fleet = fleet

    def parse(self, body: Body, version: int) -> Operation:
        """Decode a declared operation, in a cluster at ``version``. Raises :class:`BadRequest`."""
        if isinstance(body, tuple):
            return _from_row(body)
        op = body.get("op")
        if type(op) is not str:
            raise BadRequest(f"op is {type(op).__name__}, expected text")
        if version < NEWEST:
            return decoding.decode(_LOGGED[op], body, Features(version), self._fleet)
        return _LOGGED[op].from_wire(body)


def _from_row(body: tuple[Any, ...]) -> Publish:
    if len(body) not in (ROW, SIGNED_ROW, 9, 10) or body[0] != Publish.op:
        raise BadRequest(f"an array of {len(body)} fields, expected a publish with 6, 7, 9 or 10")
    if len(body) == SIGNED_ROW:
        body = (*body[:ROW], "", "", False, body[ROW])
    return Publish(*body[1:])
