"""An operation that waits for its answer, and the forms of that answer. Pure."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from msgspec import Struct

from tracker_raft.errors import P2PError
from tracker_raft.protocol import wire
from tracker_raft.protocol.entries import request_of
from tracker_raft.protocol.envelope import request_id

HERE: Final = ""
"""Stands for the leader's id where this node itself has taken on a write or a read as leader."""

Reply = dict[str, Any] | bytes
"""The reply to an operation: ``{"ok": ...}`` or ``{"error": ...}``. A reply of the log may be the
packed value of its ``ok``, which travels from the leader to the client's frame without being
decoded."""
Position = tuple[int, int]
NOWHERE: Position = (0, 0)
"""The position of a reply that came from no log entry: a refusal of this tracker."""
ReplyCallback = Callable[[Reply, Position], None]
"""A callback that gets the one reply to an operation, and the operation's position in the log."""
At = int | Position
"""The position of an operation in its entry; or the place where it ran before, in another entry."""
BatchCallback = Callable[[Sequence[Reply], int, Sequence[At]], None]
"""A callback that gets the replies to all operations of a batch, the index of their entry and their
positions in it."""


class Pending(Struct, eq=False):
    """An operation that is not answered yet, or several that another tracker has forwarded.

    Forwarded operations are logged and answered together. So they cost as much as one operation:
    the other tracker keeps track of each.
    """

    packed: bytes
    op: str
    work: int
    """What it takes of an entry (:mod:`tracker_raft.protocol.costs`)."""
    done: Callable[..., None]
    """A :data:`BatchCallback` if it is ``remote``, and otherwise a :data:`ReplyCallback`."""
    deadline_s: float
    since_s: float
    """When this tracker received it. Infinity means that it is never logged as slow."""
    count: int = 1
    """The number of operations in ``packed``."""
    remote: bool = False
    """Whether it came from another tracker, which retries by itself."""
    handed_on: bool = False
    unknown: bool = False
    """Whether an attempt was proposed or forwarded and then lost, so that it may have run."""
    answered: bool = False


def opened(reply: Reply) -> dict[str, Any]:
    """Return a reply as a map, decoding it if it is packed."""
    return {"ok": wire.decode(reply)} if isinstance(reply, bytes) else reply


def error_reply(error: P2PError, packed: bytes) -> dict[str, Any]:
    """The reply that refuses an operation. ``request`` is its id, for the log of this tracker."""
    session, seq = request_of(packed)
    return {**error.to_wire(), "request": request_id(session, seq)} if seq else error.to_wire()


def error_of(reply: Reply) -> str | None:
    """Return the error code of a reply, or None if it is no error."""
    return None if isinstance(reply, bytes) else reply.get("error")
