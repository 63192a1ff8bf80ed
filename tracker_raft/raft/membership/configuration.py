"""The configuration: who the members are, as one log entry says it. Pure.

An entry names *all* members, never a difference. So the newest one is the whole truth, and undoing
it means reading the one before. In the log::

    0x10 | {"v": 1, "members": [{"node", "incarnation", "birth", "raft", "endpoint", "votes"}...],
            "retired": [[node, incarnation, birth]...]}

A member belongs to one directory, known by its storage id (``birth``, see
:mod:`tracker_raft.raft.membership.known_identities`). A node that was removed and added again is a
new member with a higher incarnation. A member votes, or it is a learner: it is sent the log and
does not count. *Retired* members were removed; they are listed so that their nodes can be notified.

Rules
-----
* Each change adds or removes at most one voter. So any majority before it and any majority after it
  have a member in common (Raft thesis, 4.1).
* Founding members have incarnation 1. Their storage ids are empty until the first change: the
  leader that makes it fills in the ones it knows.
* An address is a setting of its node. Only a linked node's own word replaces the address in the
  log: an absent node may have moved, and another leader may have logged that.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Collection, Iterable
from copy import replace
from typing import Any

import msgpack
from msgspec import Struct

from tracker_raft.errors import BadRequest, LimitReached, NotFound, Unsupported

KIND = b"\x10"
"""First byte of a configuration entry. The library's own kinds are 0 to 3."""
VERSION = 1
CLUSTER_MEMBERS_MAX = 15
"""The most members that a cluster may have. A client remembers 16 trackers."""
RETIRED_MAX = 64
"""The most removed members that a configuration lists. Those removed earlier are still refused, but
are not told of their removal."""


class NodeFacts(Struct, frozen=True):
    """The storage id and addresses that a node reported about itself. Unknown ones are empty."""

    storage_id: str = ""
    raft: str = ""
    endpoint: str = ""
    present: bool = True
    """Whether the node is linked now, as the intended member. Otherwise these facts are from its
    last report."""
    joining: bool = False
    """Whether the node waited to join when it was linked."""


class ClusterMember(Struct, frozen=True):
    """One member of the cluster."""

    node: str
    incarnation: int
    storage_id: str
    """The storage id of the member's data directory. It is empty for a founding member that nobody
    has met yet."""
    raft: str
    """The ``host:port`` at which other trackers reach the member."""
    endpoint: str
    """The ``host:port`` at which clients reach the member. It is empty while unknown."""
    votes: bool

    def is_of(self, storage_id: str) -> bool:
        """Whether the directory with that storage id may be this member."""
        return self.storage_id in ("", storage_id)

    def completed(self, fact: NodeFacts) -> ClusterMember:
        """Return this member with its storage id and addresses filled in from what its node
        reported."""
        raft, endpoint = self.raft or fact.raft, self.endpoint or fact.endpoint
        if fact.present:
            raft, endpoint = fact.raft or raft, fact.endpoint or endpoint
        storage_id = self.storage_id or fact.storage_id
        if (storage_id, raft, endpoint) == (self.storage_id, self.raft, self.endpoint):
            return self  # each client that connects asks for all of them
        return replace(self, storage_id=storage_id, raft=raft, endpoint=endpoint)


class Configuration(Struct, frozen=True):
    """The list of all members of a cluster, sorted by node id."""

    members: tuple[ClusterMember, ...] = ()
    retired: tuple[tuple[str, int, str], ...] = ()
    """The removed members as ``(node, incarnation, storage id)``, oldest first."""

    @property
    def voters(self) -> tuple[str, ...]:
        return tuple(member.node for member in self.members if member.votes)

    @property
    def learners(self) -> tuple[str, ...]:
        return tuple(member.node for member in self.members if not member.votes)

    @property
    def nodes(self) -> tuple[str, ...]:
        return tuple(member.node for member in self.members)

    def member(self, node: str) -> ClusterMember | None:
        return next((member for member in self.members if member.node == node), None)

    def is_retired(self, node: str, storage_id: str, *, founding: bool = False) -> bool:
        """Return whether ``node`` with ``storage_id`` was a member and was removed. ``founding``
        says that it may be a founding member whose storage id nobody knew."""
        storage_ids = (storage_id, "") if founding else (storage_id,)
        return any(was == node and born in storage_ids for was, _, born in self.retired)

    # -- changes: each returns another one -------------------------------------------------------

    def with_learner(self, node: str, storage_id: str, raft: str, endpoint: str) -> Configuration:
        """Return this configuration with ``node`` added as a learner. Raises :class:`BadRequest` if
        the id is in use, and :class:`LimitReached` if the cluster is full."""
        taken = self.member(node)
        if taken is not None:
            raise BadRequest(
                f"node {node!r} is a member already (incarnation {taken.incarnation}), at "
                f"{taken.raft}; nothing was done. Remove it first, or give the new one another id"
            )
        if len(self.members) >= CLUSTER_MEMBERS_MAX:
            raise LimitReached(
                f"there are {len(self.members)} members, limit {CLUSTER_MEMBERS_MAX}"
            )
        before = max((number for was, number, _ in self.retired if was == node), default=0)
        return self._with(ClusterMember(node, before + 1, storage_id, raft, endpoint, votes=False))

    def with_voter(self, node: str) -> Configuration:
        """Return this configuration with the learner ``node`` made a voter. Raises
        :class:`NotFound` if it is no member."""
        return self._with(replace(self._member(node), votes=True))

    def without(self, node: str) -> Configuration:
        """Return this configuration with ``node`` removed. Raises :class:`NotFound` if it is no
        member."""
        gone = self._member(node)
        members = tuple(member for member in self.members if member is not gone)
        retired = (*self.retired, (gone.node, gone.incarnation, gone.storage_id))
        return Configuration(members, retired[-RETIRED_MAX:])

    def completed(self, facts: Callable[[str], NodeFacts]) -> Configuration:
        """Return this configuration with the members' storage ids and addresses filled in from
        ``facts``. A known storage id stays. An address stays until its node is linked and reports
        another one."""
        return replace(
            self, members=tuple(member.completed(facts(member.node)) for member in self.members)
        )

    def _member(self, node: str) -> ClusterMember:
        member = self.member(node)
        if member is None:
            raise NotFound(f"node {node!r} is no member; the members are {', '.join(self.nodes)}")
        return member

    def _with(self, new: ClusterMember) -> Configuration:
        members = [member for member in self.members if member.node != new.node]
        return replace(self, members=tuple(sorted([*members, new], key=lambda member: member.node)))

    # -- bytes -----------------------------------------------------------------------------------

    def to_wire(self) -> dict[str, Any]:
        members = [
            {
                "node": member.node,
                "incarnation": member.incarnation,
                "birth": member.storage_id,
                "raft": member.raft,
                "endpoint": member.endpoint,
                "votes": member.votes,
            }
            for member in self.members
        ]
        return {"v": VERSION, "members": members, "retired": [list(one) for one in self.retired]}

    @classmethod
    def from_wire(cls, message: Any) -> Configuration:
        """Decode a configuration. Raises :class:`Unsupported` for a newer format, and
        :class:`BadRequest` for a malformed one."""
        try:
            version = message["v"]
            if type(version) is int and version > VERSION:
                raise Unsupported(f"members of format {version}, this version reads {VERSION}")
            members = tuple(_read_member(row) for row in message["members"])
            retired = tuple((str(n), int(i), str(b)) for n, i, b in message["retired"])
        except (KeyError, TypeError, ValueError) as error:
            raise BadRequest(f"not a list of members: {error!r}") from None
        return cls(tuple(sorted(members, key=lambda member: member.node)), retired)

    def command(self) -> bytes:
        """Encode this configuration as the command of a log entry."""
        packed: bytes = msgpack.packb(self.to_wire())
        return KIND + packed


def _read_member(row: Any) -> ClusterMember:
    texts = [row[key] for key in ("node", "birth", "raft", "endpoint")]
    if not all(type(text) is str and len(text) <= 300 for text in texts):
        raise ValueError("a member whose node, birth, raft or endpoint is no text")
    if type(row["incarnation"]) is not int or type(row["votes"]) is not bool:
        raise ValueError("a member without incarnation or votes")
    node, storage_id, raft, endpoint = texts
    return ClusterMember(node, row["incarnation"], storage_id, raft, endpoint, row["votes"])


FINGERPRINT = "sha256:"


def fingerprint(storage_id: str) -> str:
    """Return a public hash of a storage id, which is enough to recognise it but not to pose as its
    node."""
    return FINGERPRINT + hashlib.sha256(storage_id.encode()).hexdigest()[:32]


def is_members(command: bytes) -> bool:
    return command[:1] == KIND


def read_command(command: bytes) -> Configuration:
    """Decode the configuration in a log entry. Raises :class:`Unsupported` or :class:`BadRequest`.
    The node must then stop, because it no longer knows who the voters are."""
    try:
        message = msgpack.unpackb(command[1:])
    except (ValueError, msgpack.UnpackException) as error:
        raise BadRequest(f"an entry of members that cannot be read: {error}") from None
    return Configuration.from_wire(message)


def bootstrap_configuration(nodes: Iterable[tuple[str, str]]) -> Configuration:
    """The configuration of a new cluster: ``(node, raft address)`` of each, all of them voters."""
    members = [ClusterMember(node, 1, "", raft, "", votes=True) for node, raft in nodes]
    return Configuration(tuple(sorted(members, key=lambda member: member.node)))


def is_majority(live: Collection[str], voters: Collection[str]) -> bool:
    return 2 * len(set(live) & set(voters)) > len(voters)
