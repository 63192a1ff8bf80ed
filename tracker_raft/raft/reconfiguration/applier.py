"""Puts the configuration of the log into force, and shows it to other nodes.

This is the shell around :mod:`tracker_raft.raft.membership.members`. It is notified of each entry
that enters or leaves the log. Engine, elections, reads and links use a new configuration before
anything else happens. Every new link, and all links after a change, are shown the settled
configuration, and the one in force if that is not settled yet
(:mod:`tracker_raft.raft.membership.attested`). A configuration that others show here only lets more
nodes in, or proves that this node was removed, and only if it is vouched for
(:meth:`~membership.Membership.shown`).
"""

from __future__ import annotations

import logging
from typing import Protocol

from tracker_raft.config import NodeConfig
from tracker_raft.errors import Damaged, P2PError, Removed
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.engine.engine import Engine
from tracker_raft.raft.interfaces import Links
from tracker_raft.raft.log.journal import LogEntry, SegmentJournal
from tracker_raft.raft.membership import attested
from tracker_raft.raft.membership.attested import Attested
from tracker_raft.raft.membership.members import IndexedConfiguration, Membership
from tracker_raft.raft.reconfiguration.history_keeper import HistoryKeeper

log = logging.getLogger(__name__)


class MembershipListener(Protocol):
    """A part of the replica that must be notified when the cluster's members change."""

    def members_changed(self, membership: Membership) -> None:
        """Adopt the members that are now in force."""


class ConfigurationApplier:
    """Passes each change of the members from one replica's log to its engine, links and
    ``listeners``. The listeners are also called once at construction. ``history`` gets each step
    until it is stored."""

    def __init__(
        self,
        config: NodeConfig,
        membership: Membership,
        engine: Engine,
        journal: SegmentJournal,
        links: Links,
        listeners: tuple[MembershipListener, ...],
        history: HistoryKeeper | None = None,
    ) -> None:
        self._history = history
        self.membership = membership
        self._engine = engine
        self._links = links
        self._listeners = listeners
        self._cluster = config.cluster
        journal.added = self._added
        journal.cut = self._cut
        self._changed()

    # -- what the log says -----------------------------------------------------------------------

    def _added(self, entry: LogEntry) -> None:
        try:
            changed = self.membership.added(entry)
        except P2PError as error:
            raise Damaged(f"entry {entry[1]}: {error.message}; this node cannot go on") from error
        if changed:
            self._changed()

    def _cut(self, index: int) -> None:
        if self.membership.cut(index):
            log.warning("a change of the members is taken back: %r", self.membership)
            self._changed()

    def restarted(self, start: IndexedConfiguration | None) -> None:
        """Put the configuration ``start`` into force, because its snapshot replaced the log."""
        self.membership.restarted(start)
        self._changed()
        self._stop_if_removed()

    def wait_to_join(self, waits: bool) -> None:
        """Drop the voters of the settings, or take them again (:meth:`Membership.wait_to_join`)."""
        self._engine.step_down()
        self.membership.wait_to_join(waits)
        self._changed()

    def _changed(self) -> None:
        """Tell the engine, the listeners and the links which configuration is now in force."""
        membership = self.membership
        learners = set(membership.in_force.learners) - {membership.allowed().node}
        self._engine.set_members(membership.other_voters, learners)
        for listener in self._listeners:
            listener.members_changed(membership)
        self._links.allow(membership.allowed())
        if not membership.is_settled:
            for node in self._links.connected:
                self._show(node)

    def step(self) -> None:
        """Act on a configuration that has become committed. Every step that applied something calls
        this. Raises :class:`Removed` if this node is no member any more."""
        engine = self._engine
        if self._history is not None and self._history.is_open:
            self._history.step()
        if self.membership.committed(engine.raftCommitIndex, engine.raftLastApplied):
            log.info("members are settled: %r", self.membership)
            self._stop_if_removed()
            self._links.allow(self.membership.allowed())
            # A node may be linked with this one and not with a leader that moved: show it where.
            for node in self._links.connected:
                self._show(node)

    def _stop_if_removed(self) -> None:
        if reason := self.membership.removed:
            raise Removed(reason)

    # -- what members say ------------------------------------------------------------------------

    def link_up(self, node: str) -> None:
        self._show(node)

    def _show(self, node: str) -> None:
        """Send ``node`` the newest committed configuration, and the one in force if that is not
        committed yet."""
        membership = self.membership
        lists = [(membership.settled, True)]
        if not membership.is_settled:
            lists.append((membership.allowed().in_force, False))
        for placed, settled in lists:
            if placed.index:
                shown = attested.attest(
                    self._cluster, placed.index, placed.configuration, settled=settled
                )
                self._links.send(node, shown)
        self._links.flush()

    def received(self, node: str, message: Message) -> bool:
        """Handle a member list from ``node``, or return False for any other message. Raises
        :class:`BadRequest` for a malformed one, and :class:`Removed` if it proves this node's
        removal."""
        if message.get("type") != "members":
            return False
        self.shown(self.read(message))
        return True

    def read(self, message: Message) -> Attested:
        """Decode a sealed member list. Raises :class:`BadRequest` if it is malformed."""
        return attested.read(self._cluster, message)

    def shown(self, newer: Attested, *, asked: bool = False) -> bool:
        """Accept another node's member list if it is new and voters vouch for it, and return
        whether it was accepted. Raises :class:`Removed` if it proves this node's removal."""
        is_new = self.membership.shown(newer, self._links.known_storage_id, asked=asked)
        if is_new:
            log.debug(
                "members of entry %d are vouched for: %s", newer.index, newer.configuration.nodes
            )
            self._stop_if_removed()
            self._links.allow(self.membership.allowed())
        return is_new
