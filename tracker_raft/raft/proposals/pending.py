"""An operation that waits for its answer, or a batch of them from another tracker. Pure."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import Any

from tracker_raft.errors import OutcomeUnknown, P2PError
from tracker_raft.protocol import wire
from tracker_raft.protocol.entries import request_of
from tracker_raft.protocol.envelope import request_id
from tracker_raft.raft.proposals.admission import AdmissionControl
from tracker_raft.support.boundary import Boundary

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


def opened(reply: Reply) -> dict[str, Any]:
    """Return a reply as a map, decoding it if it is packed."""
    return {"ok": wire.decode(reply)} if isinstance(reply, bytes) else reply


def error_reply(error: P2PError, packed: bytes) -> dict[str, Any]:
    """The reply that refuses an operation. ``request`` is its id, for the log of this tracker."""
    session, seq = request_of(packed)
    return {**error.to_wire(), "request": request_id(session, seq)} if seq else error.to_wire()


def _ignore(reply: Reply, at: Position) -> None:
    """Do nothing. This replaces the callback of an operation that was answered."""


def _ignore_batch(replies: Sequence[Reply], index: int, positions: Sequence[At]) -> None:
    """Do nothing. This replaces the callback of a batch that was answered."""


class PendingOperation:
    """One operation that is not answered yet."""

    __slots__ = (
        "_admission",
        "_boundary",
        "_done",
        "answered",
        "deadline_s",
        "handed_on",
        "op",
        "packed",
        "since_s",
        "unknown",
        "work",
    )
    count = 1
    """The number of operations in ``packed``."""
    remote = False
    """Whether the operation came from another tracker, which retries by itself."""

    def __init__(
        self,
        packed: bytes,
        deadline_s: float,
        done: Any,
        admission: AdmissionControl,
        op: str,
        boundary: Boundary,
        since_s: float = math.inf,
    ) -> None:
        """Hold an operation until ``done`` gets its answer. ``since_s`` is when this tracker
        received it. Infinity means that it is never logged as slow."""
        self.packed = packed
        self.deadline_s = deadline_s
        self.since_s = since_s
        self.op = op
        self.work = len(packed)
        """What the operation takes of an entry (:mod:`tracker_raft.protocol.costs`)."""
        self.handed_on = False
        self.unknown = False
        """Whether an attempt was proposed or forwarded and then lost, so that the operation may
        have run."""
        self.answered = False
        self._done = done
        self._admission = admission
        self._boundary = boundary

    def answer(self, reply: Reply, at: Position) -> None:
        """Give the answer, unless there was one before."""
        if self.answered:
            return
        self.answered = True
        self._admission.answered(1, logged=at[0] > 0)
        if self.unknown and error_of(reply) in ("session_expired", "unsupported"):
            # An earlier attempt may have run, before the session expired or in another entry.
            text = opened(reply)["message"]
            reply = error_reply(OutcomeUnknown(f"an attempt was lost, then: {text}"), self.packed)
        # This object stays queued until its deadline: it lets go of what it held.
        done, self._done, self.packed = self._done, _ignore, b""
        try:
            done(reply, at)
        except Exception as error:  # noqa: BLE001 the boundary: the replica's step goes on
            self._boundary.met("answer", error)

    def settle(
        self, replies: Sequence[Reply], index: int, positions: Sequence[At], first: int
    ) -> None:
        """Answer this operation with ``replies[first]``, now that entry ``index`` was applied."""
        at = positions[first]
        self.answer(replies[first], at if isinstance(at, tuple) else (index, at))

    def refuse(self, error: P2PError) -> None:
        if not self.answered:
            self.answer(error_reply(error, self.packed), NOWHERE)


class PendingBatch(PendingOperation):
    """Operations of another tracker that are logged and answered together. They cost as much as one
    operation: the other tracker keeps track of each."""

    __slots__ = ("count",)
    remote = True

    def __init__(
        self,
        packed: bytes,
        count: int,
        deadline_s: float,
        done: BatchCallback,
        admission: AdmissionControl,
        op: str,
        boundary: Boundary,
        since_s: float = math.inf,
    ) -> None:
        super().__init__(packed, deadline_s, done, admission, op, boundary, since_s)
        self.count: int = count

    def refuse(self, error: P2PError) -> None:
        self.answer(error.to_wire(), NOWHERE)

    def answer(self, reply: Reply, at: Position) -> None:
        """Give the same ``reply`` to all operations of the batch."""
        self._give([reply] * self.count, at[0], [at[1]] * self.count)

    def settle(
        self, replies: Sequence[Reply], index: int, positions: Sequence[At], first: int
    ) -> None:
        end = first + self.count
        self._give(replies[first:end], index, positions[first:end])

    def _give(self, replies: Sequence[Reply], index: int, positions: Sequence[At]) -> None:
        if self.answered:
            return
        self.answered = True
        self._admission.answered(self.count, logged=index > 0)
        done, self._done, self.packed = self._done, _ignore_batch, b""
        self._boundary.guard("forwarded", done, replies, index, positions)


def error_of(reply: Reply) -> str | None:
    """Return the error code of a reply, or None if it is no error."""
    return None if isinstance(reply, bytes) else reply.get("error")
