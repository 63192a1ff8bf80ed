"""Operations on the trackers themselves: status, leadership, members, snapshots, log. Pure."""

from __future__ import annotations

from tracker_raft.config import NODE_ID, Address
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import (
    INTEGER_MAX,
    check_bool,
    check_content,
    check_int,
    check_text,
)
from tracker_raft.protocol.operation import (
    Operation,
    control,
)
from tracker_raft.protocol.roles import OPERATOR, READER


@control("status", role=OPERATOR, phrase=None)
class Status(Operation, frozen=True):
    """The status of this tracker. Reply: see ``docs/internals/protocol.md``."""


@control("stats", role=READER, phrase=None)
class ReadStats(Operation, frozen=True):
    """The cluster as this tracker sees it. Reply: ``{"json": text}`` with the document that
    ``docs/internals/stats.md`` describes.
    Readers and publishers get only what ``rollout`` and ``agents``
    show them."""


@control("ping", role=READER, phrase=None, anonymous=True)
class Ping(Operation, frozen=True):
    """Check that the tracker responds. Reply: ``{}``, at once, even under load."""

    is_heartbeat = True


@control("transfer_leadership", role=OPERATOR, phrase=None)
class TransferLeadership(Operation, frozen=True):
    """Ask the leader to transfer leadership to the tracker ``to``. None means the most up-to-date
    follower.

    Reply: ``{"leader": id}`` once that tracker leads; ``no_leader`` from a follower;
    ``unavailable`` when the transfer failed.
    """

    to: str | None = None

    def __post_init__(self) -> None:
        if self.to is not None and not NODE_ID.fullmatch(check_text("to", self.to, 63)):
            raise BadRequest(f"to is {self.to!r}, expected a node id")


@control("add_node", role=OPERATOR, phrase="added the tracker {detail}")
class AddNode(Operation, frozen=True):
    """Ask the leader to add a node that waits to join (``node --join``). The node is a learner
    until it has caught up, and then a voter.

    Reply: ``{"node", "incarnation", "index"}`` once that is logged; a repeated request gets the
    same. ``birth``, ``raft`` and ``endpoint`` are those in the node's ``status``.
    """

    node: str
    birth: str
    raft: str
    endpoint: str

    def __post_init__(self) -> None:
        _check_node(self.node)
        check_text("birth", self.birth, 64, empty=False)
        for text in (self.raft, self.endpoint):
            Address.parse(text)


@control("remove_node", role=OPERATOR, phrase="removed the tracker {detail}")
class RemoveNode(Operation, frozen=True):
    """Ask the leader to remove ``node`` from the cluster.

    Reply: ``{"node", "incarnation", "index"}`` once that is committed; a repeated request gets the
    same. A leader asked to remove itself transfers leadership and replies ``no_leader``: ask the
    new leader.
    """

    node: str

    def __post_init__(self) -> None:
        _check_node(self.node)


def _check_node(node: str) -> None:
    if not NODE_ID.fullmatch(check_text("node", node, 63)):
        raise BadRequest(f"node is {node!r}, expected a node id")


@control("snapshot", role=OPERATOR, phrase=None)
class TakeSnapshot(Operation, frozen=True):
    """Take a durable snapshot that includes entry ``index``; 0: all entries applied so far.

    Reply: ``{"index", "term", "bytes", "sha256"}``. With ``hold`` the file stays readable by
    :class:`SnapshotPart` for a while, even when a newer snapshot replaces it.
    """

    index: int = 0
    hold: bool = False

    def __post_init__(self) -> None:
        check_int("index", self.index, 0, INTEGER_MAX)
        check_bool("hold", self.hold)


@control("snapshot_part", role=OPERATOR, phrase=None)
class SnapshotPart(Operation, frozen=True):
    """Read a snapshot that this tracker holds. Reply: ``{"data": bytes}``, from ``offset`` on.

    ``not_found`` when it no longer holds the snapshot: take another one.
    """

    sha256: bytes
    offset: int

    def __post_init__(self) -> None:
        check_content("sha256", self.sha256)
        check_int("offset", self.offset, 0, INTEGER_MAX)


@control("log", role=OPERATOR, phrase=None)
class ReadLog(Operation, frozen=True):
    """The last ``limit`` entries of this tracker's log. Reply: ``docs/internals/protocol.md``."""

    limit: int = 100

    def __post_init__(self) -> None:
        check_int("limit", self.limit, 1, 1_000)
