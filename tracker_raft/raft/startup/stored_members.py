"""Decides how a tracker starts when its options and its directory disagree.

What a directory has stored outranks the options. The options say who the voters are only until the
directory has a history. After that they only give addresses:

* A founder stays a founder, also with a join token.
* A tracker that has joined stays one, also without its token.
* An empty tracker that may not found a cluster waits to be added.
* A tracker that is its cluster's only voter refuses a longer list, because the listed trackers
  would found a cluster without its log. With a secret they wait to be added, so it starts.
"""

from __future__ import annotations

import logging
from copy import replace
from pathlib import Path

from tracker_raft.config import Member, NodeConfig
from tracker_raft.errors import LocalError
from tracker_raft.raft.log.directory import Storage
from tracker_raft.raft.membership.configuration import Configuration
from tracker_raft.raft.membership.known_identities import KnownIdentities
from tracker_raft.raft.membership.stored_history import Origin, StoredHistory
from tracker_raft.raft.startup.load import LoadedState

log = logging.getLogger(__name__)


class StoredMembers:
    """What one directory has stored about its cluster."""

    def __init__(self, storage: Storage, loaded: LoadedState) -> None:
        """Read the files beside the journal. Raises :class:`Damaged`, :class:`Unsupported` or
        :class:`LocalError`."""
        self._loaded = loaded
        self._identity = identity = loaded.journal.identity
        self.known = KnownIdentities(storage)
        self.history = StoredHistory(storage, identity.storage_id)
        self.logged: Configuration | None = loaded.logged_members()
        """The newest list of members in the log."""
        self.is_used = self.history.origin is not None or loaded.has_writes()
        """Whether the directory has taken part in a cluster. A restored one has not, until it
        runs."""
        self.origin = self.history.origin or (self._inferred() if self.is_used else None)
        """How the directory came to its cluster, or None if that is not known."""

    def _inferred(self) -> Origin | None:
        """Return the origin of a directory that an older release has used."""
        if self.known.storage_ids:
            return Origin.FOUNDER
        if self.logged is not None:
            return Origin.JOINED
        has_led = self._loaded.journal.getVotedForNodeId() == self._identity.node
        return Origin.ALONE if has_led else None

    @property
    def is_alone(self) -> bool:
        """Whether the stored voters are only this tracker."""
        if self.logged is None:
            return self.origin is Origin.ALONE
        return self.logged.voters == (self._identity.node,) and self._is_placed

    @property
    def _is_placed(self) -> bool:
        """Whether the log lists this directory, as a member or as one that was removed."""
        node, storage_id, logged = self._identity.node, self._identity.storage_id, self.logged
        if logged is None:
            return False
        own = logged.member(node)
        return (own is not None and own.is_of(storage_id)) or logged.is_retired(node, storage_id)

    def applied_to(self, config: NodeConfig) -> NodeConfig:
        """Return ``config`` as the directory demands it. Raises :class:`LocalError` for options
        that would lose its data."""
        if not self.is_used:
            is_empty = self._loaded.snapshot is None
            waits = config.joining or (is_empty and (config.by_secret or not config.may_found))
            return replace(config, joining=True) if waits else self._as_founder(config)
        self._check_options(config)
        is_founder = self.origin is Origin.FOUNDER
        has_list = len(config.members) > 1
        if self.origin is Origin.ALONE:
            own = tuple(one for one in config.members if one.node == config.node)
            return replace(config, joining=False, founded=own)
        if (is_founder and (self.known.founding or has_list)) or (
            self.origin is None and has_list and not (config.joining or config.by_secret)
        ):
            return self._as_founder(config)
        if not (self._is_placed or has_list or config.joining):
            raise LocalError(
                f"{config.node} belongs to a cluster of other trackers, and its log does not say "
                f"yet where they are; nothing was started. Start it with --join or --member, as "
                f"before"
            )
        return replace(config, joining=True)

    def _check_options(self, config: NodeConfig) -> None:
        listed = {one.node for one in config.members}
        founders = {Member.parse(one).node for one in self.known.founding}
        stored = set(self.logged.nodes if self.logged else founders or [config.node])
        if config.joining:
            if config.join_answered and self.is_alone and self.logged is None:
                raise founded_its_own(config.data_dir)
            return
        retired = {node for node, _, _ in self.logged.retired} if self.logged else set()
        new = listed - stored - retired - founders
        if self.is_alone and new and not config.by_secret:
            raise LocalError(
                f"{config.node} is the only voter of its cluster, and --member also lists "
                f"{', '.join(sorted(new))}; nothing was started. A longer list adds no voter: the "
                f"others would found a second cluster, without this one's data. Start it as "
                f"before, without them. Then start each of the others with an empty directory and "
                f"--join, and add it with 'add-node'. Or, if {config.data_dir} is of another "
                f"cluster, put the right directory back"
            )
        is_known = self.logged is not None or founders or self.is_alone
        is_as_founded = listed in (founders, {config.node}) and not config.by_secret
        if is_known and listed != stored and not is_as_founded:
            log.warning(
                "started with the members %s, but the cluster has %s. The list changes no voter: "
                "'add-node' and 'remove-node' do, or add_node() and remove_node() of a client",
                ", ".join(sorted(listed)),
                ", ".join(sorted(stored)),
            )

    def _as_founder(self, config: NodeConfig) -> NodeConfig:
        """Return ``config`` with the founders that the directory was first linked with. Their first
        addresses are kept too, to detect members that have moved."""
        known = self.known
        if not known.founding:
            known.founding = tuple(f"{one.node}={one.raft}" for one in config.members)
            return replace(config, joining=False)
        founded = tuple(map(Member.parse, known.founding))
        founders = {member.node: member for member in founded}
        if config.node not in founders:
            raise LocalError(
                f"node {config.node!r} is not among the founding members {', '.join(founders)} of "
                f"this directory; nothing was started"
            )
        members = {**founders, **{member.node: member for member in config.members}}
        if not self.is_used and founders.keys() != {one.node for one in config.members}:
            log.warning(
                "started with other members than at first, so they stay %s. To found a cluster "
                "with other members, empty the directories",
                ", ".join(founders),
            )
        return replace(config, joining=False, members=tuple(members.values()), founded=founded)


def founded_its_own(data_dir: Path) -> LocalError:
    """Return the error for a used tracker that is told to join another cluster."""
    return LocalError(
        f"{data_dir} has the data of another cluster than that of --join; nothing was "
        f"started. A tracker that first starts without --join creates its own cluster. Start it as "
        f"before to keep that data. To join instead, move {data_dir} aside and start again"
    )
