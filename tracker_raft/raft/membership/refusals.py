"""Why one tracker does not link with another, as the refusing side says it and as the refused side
hears it. Pure."""

from __future__ import annotations

from contextlib import suppress
from enum import StrEnum

from msgspec import Struct

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.membership.history import History

REASON_MAX = 500
KEEP_ONE = "If this lasts, give each the directory of the cluster that you want to keep"


class Cause(StrEnum):
    """The kinds of refusal that last until an operator acts."""

    NO_MEMBER = "no member"
    LOST_MEMORY = "lost memory"
    OTHER_LIST = "other list"
    OTHER_HISTORY = "other history"
    OTHER_NAME = "other name"
    OTHER_AUTHORITY = "other authority"
    REVOKED = "revoked"
    OTHER_USER = "other user"


class Refusal(Struct, frozen=True):
    """Why a node is not to be linked."""

    reason: str
    removed: bool = False
    """Whether the refused node was removed from the cluster, and must stop."""
    cause: Cause | None = None
    """The kind of the refusal, or None if it may pass by itself."""


class HeardRefusal(Struct, frozen=True):
    """A lasting refusal of this node, and what the refusing node said about itself."""

    cause: Cause
    reason: str
    firm: bool = False
    """Whether the refusing node has a history."""
    cluster: str = ""
    endpoint: str = ""

    @classmethod
    def of(cls, message: Message) -> HeardRefusal | None:
        """Decode a ``refused`` message. Return None if it names no cause that is known here."""
        firm = False
        with suppress(BadRequest):
            firm = History.from_wire(message.get("history")).firm
        cause = next((one for one in Cause if one == message.get("cause")), None)
        reason, cluster, endpoint = (
            plain(message.get(key, "")) for key in ("reason", "cluster", "endpoint")
        )
        return None if cause is None else cls(cause, reason, firm, cluster, endpoint)


def lost_memory(node: str) -> Refusal:
    """Return the refusal for a ``node`` that came back with a new data directory."""
    return Refusal(
        f"node {node!r} has lost its memory: its directory was made anew, and is not the one that "
        f"is known here. It must not vote. Mount its volume if that is missing; otherwise use "
        f"'replace-node', or remove it and add a new member. That needs a majority; without one, "
        f"use 'recover'",
        cause=Cause.LOST_MEMORY,
    )


def no_member(node: str, own: str, *, has_data: bool, own_has_data: bool) -> Refusal:
    """Return the refusal for a ``node`` that is in no list of members that ``own`` holds."""
    reason = f"node {node!r} is not a member; 'add-node' makes it one"
    if has_data and own_has_data:
        reason = f"node {node!r} is not a member as far as {own!r} knows, and has data. {KEEP_ONE}"
    elif has_data:
        reason = (
            f"node {node!r} is not a member in the settings of {own!r}, which has no data. Start "
            f"{own!r} with --join and the address of a present member, and use 'replace-node'"
        )
    return Refusal(reason, cause=Cause.NO_MEMBER)


def other_history(node: str, own: str) -> Refusal:
    """Return the refusal for a ``node`` whose log is a stranger to that of ``own``."""
    return Refusal(
        f"{node!r} and {own!r} have different histories: their directories belong to clusters that "
        f"were founded separately. Give each tracker the directory of the cluster that you want to "
        f"keep. One that has none needs an empty directory, and 'replace-node' or 'add-node'",
        cause=Cause.OTHER_HISTORY,
    )


def plain(text: object) -> str:
    """Return another node's text, shortened and without unprintable characters, for the log."""
    return "".join(c if c.isprintable() else "?" for c in str(text)[:REASON_MAX])
