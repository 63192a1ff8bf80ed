"""Detects a replica whose state differs from the others', by comparing state hashes all the time.

Every replica notes its hash at every :data:`CHECK_EVERY`-th entry and sends it to the others. A
replica whose hash differs from one that a majority of the members agrees on has diverged: it must
stop before it answers anybody else. Where no majority agrees nobody can tell who is right; that is
logged, and nobody stops.
"""

from __future__ import annotations

import logging
from collections import Counter

from tracker_raft.config import NodeConfig
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.engine.engine import Engine
from tracker_raft.raft.interfaces import Links
from tracker_raft.raft.membership.members import Membership

log = logging.getLogger(__name__)

CHECK_EVERY = 64
CHECKS_KEPT = 32
HASH_CHARS = 64
"""The length of a state hash, in characters."""


class FatalReplicaError(Exception):
    """The tracker's process must end, because going on could break Raft's guarantees."""


class StateHashes:
    """Compares the members' state hashes at the same log indexes, and keeps those of the newest
    :data:`CHECKS_KEPT` indexes. Pure."""

    def __init__(self, node: str, members: int) -> None:
        self._node = node
        self._members = members
        self._voters: frozenset[str] | None = None
        """The nodes whose hashes count toward a majority. None means that all count."""
        self._checks: dict[int, dict[str, str]] = {}
        self._reported = 0

    def set_voters(self, voters: frozenset[str]) -> None:
        """Count only the hashes of ``voters`` from now on, whether or not this node is among
        them."""
        self._members, self._voters = max(1, len(voters)), voters

    def applied(self, index: int, state_hash: str) -> str | None:
        """Record this replica's hash at ``index``. Return why the replica must stop, or None."""
        return self.received(self._node, index, state_hash)

    def received(self, node: str, index: int, state_hash: str) -> str | None:
        """Record the hash of ``node`` at ``index``. Return why this replica must stop, or None."""
        hashes = self._checks.setdefault(index, {})
        hashes[node] = state_hash
        while len(self._checks) > CHECKS_KEPT:
            del self._checks[min(self._checks)]
        own = hashes.get(self._node)
        if own is None:
            return None
        counted = [h for n, h in hashes.items() if self._voters is None or n in self._voters]
        if not counted:
            return None
        common, votes = Counter(counted).most_common(1)[0]
        if votes > self._members / 2 and common != own:
            return (
                f"state hash {own[:16]} at entry {index}, but {votes} of {self._members} members "
                f"have {common[:16]}: this replica has diverged and must be rebuilt from a snapshot"
            )
        return None

    def dispute(self, index: int) -> str | None:
        """Return a message that lists the members' hashes at ``index`` if they differ, else None.
        Each index is reported only once."""
        hashes = self._checks.get(index, {})
        if index <= self._reported or len(set(hashes.values())) < 2:
            return None
        self._reported = index
        listed = ", ".join(f"{node} {found[:16]}" for node, found in sorted(hashes.items()))
        return f"members differ in their state hash at entry {index}: {listed}"


class DivergenceCheck:
    """Exchanges state hashes with the other trackers."""

    def __init__(self, config: NodeConfig, engine: Engine, links: Links) -> None:
        self._hashes = StateHashes(config.node, len(config.members))
        self._engine = engine
        self._links = links

    def members_changed(self, membership: Membership) -> None:
        self._hashes.set_voters(frozenset(membership.in_force.voters))

    def applied(self, index: int, state_hash: str) -> None:
        """Send this replica's state hash at ``index`` to the other trackers, and compare it with
        theirs. It is called for every :data:`CHECK_EVERY`-th entry. Raises
        :class:`FatalReplicaError` when the replica must stop."""
        for node in self._links.connected:
            self._links.send(node, {"type": "state", "index": index, "hash": state_hash})
        self._judge(index, self._hashes.applied(index, state_hash))

    def received(self, node: str, message: Message) -> bool:
        """Handle a state hash from ``node``, or return False for any other message. Raises
        ``KeyError`` or ``ValueError`` for a malformed one, and :class:`FatalReplicaError` if this
        replica has diverged."""
        if message.get("type") != "state":
            return False
        index, state_hash = message["index"], message["hash"]
        if type(index) is not int or type(state_hash) is not str or len(state_hash) != HASH_CHARS:
            raise ValueError("index or hash")
        known = abs(index - self._engine.raftLastApplied) <= CHECKS_KEPT * CHECK_EVERY
        # An index out of reach must not push out what others sent.
        if self._links.is_member(node) and index % CHECK_EVERY == 0 and known:
            self._judge(index, self._hashes.received(node, index, state_hash))
        return True

    def _judge(self, index: int, reason: str | None) -> None:
        if reason is not None:
            raise FatalReplicaError(reason)
        if dispute := self._hashes.dispute(index):
            log.error("%s", dispute)
