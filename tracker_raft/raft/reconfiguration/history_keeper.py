"""Keeps this node's statement about its history current, and keeps strangers out of its log.

This is the shell around :mod:`tracker_raft.raft.membership.history`. The links refuse a node whose
history is firm and foreign. A node whose history is not firm yet stays linked, because it may
become a follower. But it can neither lead nor get the vote of a node with another, firm history.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from copy import replace

from tracker_raft.config import NodeConfig
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.engine.engine import Engine
from tracker_raft.raft.interfaces import Links
from tracker_raft.raft.log.journal import SegmentJournal
from tracker_raft.raft.membership.configuration import (
    CLUSTER_MEMBERS_MAX,
    bootstrap_configuration,
)
from tracker_raft.raft.membership.history import History, digest
from tracker_raft.raft.membership.identity import NodeHello
from tracker_raft.raft.membership.members import Membership
from tracker_raft.raft.membership.stored_history import StoredHistory

log = logging.getLogger(__name__)

MEMBERS_WAIT_S = 3.0
"""How long a tracker whose list names only itself waits for the members of an existing cluster,
before it founds one. They dial a missing member twice a second."""
AGAIN_S = 0.05


class HistoryKeeper:
    """States one replica's history, takes that of its first leader, and stores it. With a secret,
    it also founds the cluster. ``stored`` is None for a replica that stores no history."""

    def __init__(
        self,
        config: NodeConfig,
        membership: Membership,
        engine: Engine,
        journal: SegmentJournal,
        links: Links,
        stored: StoredHistory | None,
        now: Callable[[], float],
    ) -> None:
        self._node = config.node
        self._listed = config.members if config.by_secret and config.may_found else ()
        """The members with which this node would found a cluster."""
        self._now = now
        self._founds_at_s = now() + (MEMBERS_WAIT_S if len(self._listed) == 1 else 0.0)
        self._membership = membership
        self._engine = engine
        self._journal = journal
        self._links = links
        self._stored = stored
        self._first_commit = engine.raftCommitIndex
        self._strangers: set[str] = set()
        """The linked nodes whose history differs from this node's firm one."""
        self.is_open = stored is None or stored.origin is None
        """Whether the history is not stored yet, so that :meth:`step` has work."""
        self.is_wary = True
        """Whether the messages of leaders and candidates must pass :meth:`admits`."""
        self._state(membership.history)

    def members_changed(self, membership: Membership) -> None:
        self._state(membership.history)

    def link_up(self, node: str) -> None:
        if not self._state(self._membership.history):  # it may have changed since the hello
            self._tell(node)

    def called_by(self, hello: NodeHello) -> None:
        """Found no cluster if ``hello``, of a tracker with the same secret, shows that one exists
        and has grown beyond this node's list."""
        listed = [one.node for one in self._listed]
        if listed and self._membership.allowed().outdates_list(hello, listed):
            log.info("founds no cluster, because %s is a member of one", hello.node)
            self._listed = ()
            self._state(self._membership.history)

    def received(self, node: str, message: Message) -> bool:
        """Handle a new statement of ``node``, or return False for any other message. Raises
        :class:`BadRequest` for a malformed one."""
        if message.get("type") != "history":
            return False
        self._links.restated(node, History.from_wire(message))
        self._compare()
        return True

    def admits(self, node: str, message: Message) -> bool:
        """Return whether ``node`` may send this message of a leader or a candidate. A node without
        a firm history takes that of the leader here, before it takes any entry."""
        own, kind = self._membership.history, message["type"]
        if own.firm:
            return node not in self._strangers
        term, commit = message.get("term"), message.get("commit_index")
        is_current = type(term) is int and term >= self._engine.raftCurrentTerm
        if is_current and kind in ("append_entries", "snapshot_offer"):
            leader = self._links.history_of(node) or History()
            firm = leader.firm or kind == "snapshot_offer" or (type(commit) is int and commit > 1)
            if firm:
                self._settle(leader.mark)
            elif leader.mark != own.mark:
                self._state(replace(own, mark=leader.mark))
        return True

    def step(self) -> None:
        """Make the history firm at the first commit, or found the cluster if the time has come."""
        own = self._membership.history
        if self._engine.raftCommitIndex > self._first_commit:
            self._settle(own.mark)
        elif own.founds[:1] == (self._node,) and self._may_found(own.founds):
            self._found()

    def deadline_s(self) -> float | None:
        """When this node founds a cluster alone, if it still waits for that."""
        if len(self._membership.history.founds) != 1:
            return None
        return max(self._founds_at_s, self._now() + AGAIN_S)

    def _settle(self, mark: str) -> None:
        self.is_open = False
        if self._stored is not None and self._stored.origin is None:
            try:
                self._stored.keep(mark, self._membership.origin)
            except OSError as error:  # it then counts as a directory of an older release
                log.warning("the history of this tracker was not stored: %s", error)
        self._state(replace(self._membership.history, mark=mark, firm=True))

    # -- founding with a secret --------------------------------------------------------------------

    def _may_found(self, listed: tuple[str, ...]) -> bool:
        if self._now() < self._founds_at_s:
            return False
        others = (self._links.history_of(node) for node in listed if node != self._node)
        return all(other is not None and other.founds == listed for other in others)

    def _found(self) -> None:
        """Write the first entry, which lists the directories of all members.

        Only this node can then be elected, and the others get the entry from it. So there is no
        moment at which a part of them could found another cluster, even after a restart.
        """
        listed = bootstrap_configuration((one.node, str(one.raft)) for one in self._listed)
        command = listed.completed(self._links.identity).command()
        log.info("founds the cluster with %s", ", ".join(listed.nodes))
        self._engine.observe_term(term := self._engine.raftCurrentTerm + 1)
        self._journal.add(command, self._journal.last_index + 1, term)
        self._state(replace(self._membership.history, mark=digest(command)))

    # -- the statement -----------------------------------------------------------------------------

    def _state(self, history: History) -> bool:
        """Complete ``history``, and make it this node's statement. Return whether that is new."""
        membership = self._membership
        founders, founds = dict[str, str](), list[str]()
        if not membership.index:
            founders = {node: self._storage_id(node) for node in membership.in_force.nodes}
            founds = [] if history.firm else sorted(one.node for one in self._listed)
        known = [(node, digest(found.encode())) for node, found in founders.items() if found]
        new = replace(history, founders=tuple(known[:CLUSTER_MEMBERS_MAX]), founds=tuple(founds))
        is_new = new != membership.history
        if is_new:
            membership.history = new
            self._links.allow(membership.allowed())
            for node in self._links.connected:
                self._tell(node)
        self._compare()
        return is_new

    def _storage_id(self, node: str) -> str:
        own = self._journal.identity.storage_id
        return own if node == self._node else self._links.known_storage_id(node)

    def _tell(self, node: str) -> None:
        if self._links.history_of(node) is not None:  # an older release would close the link
            self._links.send(node, {"type": "history", **self._membership.history.to_wire()})
            self._links.flush()

    def _compare(self) -> None:
        own, links = self._membership.history, self._links
        stated = ((node, links.history_of(node)) for node in links.connected)
        self._strangers = {node for node, other in stated if other and own.differs(other)}
        self.is_wary = not own.firm or bool(self._strangers)
