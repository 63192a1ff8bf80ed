"""A configuration as it is shown to other nodes: without storage ids, but proved by them. Pure.

A node that missed changes only knows an old configuration, and anybody may claim to have a newer
one. So the list is *sealed*. Each member, present or removed, comes with a code that only its
storage id can make (:mod:`tracker_raft.raft.membership.known_identities`), and that is valid for
this list alone. Nobody learns a storage id from it. A node that knows some of the storage ids, from
its own configuration, can check that those members vouch for the list, as if each had sent it
itself. :meth:`~tracker_raft.raft.membership.members.Membership.shown` decides how many are enough.

::

    members   {"index": i, "settled": true, "list": [[node, incarnation, raft, endpoint, votes]...],
               "retired": [[node, incarnation]...], "seals": [bytes...]}

``seals`` has one code for each of ``list``, then of ``retired``: the first 16 bytes of the
HMAC-SHA256 of the cluster's name and everything else, keyed with the storage id. It is empty where
the storage id was never known. ``settled``: the list is known to be committed.
"""

from __future__ import annotations

import hmac
from typing import Any

import msgpack
from msgspec import Struct

from tracker_raft.config import NODE_ID, Address
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.entries import INDEX_MAX
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.membership.configuration import (
    CLUSTER_MEMBERS_MAX,
    RETIRED_MAX,
    ClusterMember,
    Configuration,
)

SEAL_BYTES = 16
BYTES_MAX = 64 * 1024
"""The largest frame that carries a sealed member list. 15 members with long addresses and 64
removed ones take 14 KiB."""
TEXT_MAX = 300


class Attested(Struct, frozen=True):
    """A sealed member list that another node sent. All storage ids in ``configuration`` are
    empty."""

    index: int
    settled: bool
    configuration: Configuration
    seals: tuple[bytes, ...]
    body: bytes

    def names(self, node: str, storage_id: str) -> bool:
        """Whether the list has the directory of ``node`` with that storage id, as a member or as
        one that was removed."""
        return self.member(node, storage_id) is not None or self._retires(node, storage_id)

    def member(self, node: str, storage_id: str) -> ClusterMember | None:
        """Return the member ``node`` if its seal matches ``storage_id``, else None."""
        for member, seal in zip(self.configuration.members, self.seals, strict=False):
            if member.node == node and self._fits(storage_id, seal):
                return member
        return None

    def retires(self, node: str, storage_id: str, *, founding: bool) -> bool:
        """Return whether the list says that ``node`` with ``storage_id`` was removed. ``founding``
        says that it may be a founding member that was removed before anybody knew its storage
        id."""
        if self.member(node, storage_id) is not None:
            return False
        unknown = founding and any(
            was == node and not seal for (was, _, _), seal in self._retired()
        )
        return unknown or self._retires(node, storage_id)

    def _retires(self, node: str, storage_id: str) -> bool:
        return any(
            was == node and self._fits(storage_id, seal) for (was, _, _), seal in self._retired()
        )

    def _retired(self) -> list[tuple[tuple[str, int, str], bytes]]:
        return list(
            zip(
                self.configuration.retired,
                self.seals[len(self.configuration.members) :],
                strict=True,
            )
        )

    def _fits(self, storage_id: str, seal: bytes) -> bool:
        return bool(storage_id and seal) and hmac.compare_digest(seal, _seal(storage_id, self.body))


def attest(cluster: str, index: int, configuration: Configuration, *, settled: bool) -> Message:
    """Return the sealed message that shows other nodes ``configuration``, which is the log entry at
    ``index``."""
    rows = [[s.node, s.incarnation, s.raft, s.endpoint, s.votes] for s in configuration.members]
    retired = [[node, incarnation] for node, incarnation, _ in configuration.retired]
    body = _body(cluster, index, settled, rows, retired)
    storage_ids = [
        *(s.storage_id for s in configuration.members),
        *(storage_id for _, _, storage_id in configuration.retired),
    ]
    return {
        "type": "members",
        "index": index,
        "settled": settled,
        "list": rows,
        "retired": retired,
        "seals": [_seal(storage_id, body) if storage_id else b"" for storage_id in storage_ids],
    }


def read(cluster: str, message: Message) -> Attested:
    """Decode a sealed member list. Raises :class:`BadRequest` for a malformed message."""
    index, settled = message.get("index"), message.get("settled")
    rows, retired, seals = (message.get(key) for key in ("list", "retired", "seals"))
    if type(index) is not int or not 1 <= index <= INDEX_MAX or type(settled) is not bool:
        raise BadRequest("members without an index, or settled")
    if not isinstance(rows, tuple | list) or not 1 <= len(rows) <= CLUSTER_MEMBERS_MAX:
        raise BadRequest(f"a list that is not of 1 to {CLUSTER_MEMBERS_MAX} members")
    if not isinstance(retired, tuple | list) or len(retired) > RETIRED_MAX:
        raise BadRequest(f"a list that is not of up to {RETIRED_MAX} that were removed")
    members = tuple(map(_member, rows))
    gone = tuple(map(_gone, retired))
    if len({member.node for member in members}) != len(members) or not any(
        member.votes for member in members
    ):
        raise BadRequest("a member that stands twice in the list, or nobody who votes")
    if not isinstance(seals, tuple | list) or len(seals) != len(members) + len(gone):
        raise BadRequest("seals that are not one for each")
    if not all(type(seal) is bytes and len(seal) in (0, SEAL_BYTES) for seal in seals):
        raise BadRequest("a malformed seal")
    body = _body(cluster, index, settled, rows, retired)
    return Attested(index, settled, Configuration(members, gone), tuple(seals), body)


def _seal(storage_id: str, body: bytes) -> bytes:
    return hmac.digest(storage_id.encode("utf-8", "surrogatepass"), body, "sha256")[:SEAL_BYTES]


def _body(cluster: str, index: int, settled: bool, rows: Any, retired: Any) -> bytes:
    packed: bytes = msgpack.packb((cluster, index, settled, rows, retired))
    return packed


def _is_node(node: object) -> bool:
    return type(node) is str and NODE_ID.fullmatch(node) is not None


def _is_number(value: object) -> bool:
    return type(value) is int and 1 <= value <= INDEX_MAX


def _is_place(text: object) -> bool:
    if type(text) is not str or len(text) > TEXT_MAX:
        return False
    try:
        return not text or bool(Address.logged(text))
    except BadRequest:
        return False


def _member(row: Any) -> ClusterMember:
    match row:
        case (node, number, raft, endpoint, votes) if (
            _is_node(node)
            and _is_number(number)
            and _is_place(raft)
            and _is_place(endpoint)
            and type(votes) is bool
        ):
            return ClusterMember(node, number, "", raft, endpoint, votes)
    raise BadRequest("a member that is not [node, incarnation, raft, endpoint, votes]")


def _gone(row: Any) -> tuple[str, int, str]:
    match row:
        case (node, number) if _is_node(node) and _is_number(number):
            return node, number, ""
    raise BadRequest("one that was removed, and is not [node, incarnation]")
