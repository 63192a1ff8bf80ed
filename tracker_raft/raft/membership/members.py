"""Follows the log to decide which member list is in force here, and which nodes may be linked.
Pure.

Rules (PySyncObj's defect S14)
------------------------------
* The newest configuration in the log is in force **as soon as it is appended**, committed or not.
  When it is truncated, the one before is in force again.
* At start it is the snapshot's, or that of the settings if there never was a change, then whatever
  the log has. Applying an entry changes nothing.
* A snapshot carries the configuration at its own index (:meth:`Membership.at`).
* The *settled* configuration is the newest one known to be committed. Only it proves to a node that
  it was removed.
* *Shown* configurations (:mod:`tracker_raft.raft.membership.attested`) are newer, and members vouch
  for them. They let nodes in and decide nothing. A node that lags behind needs them: its leader, or
  a candidate that needs its vote, may not be in its own log yet.

Whom a node believes (``docs/internals/architecture.md`` has the argument)
----------------------------------------------------------
* A node with another history is never linked (:mod:`tracker_raft.raft.membership.history`).
* A node is linked if its directory, by id and storage id, is a member in a configuration that this
  node holds: the one in force, the settled one, or a shown one that is *vouched for*. A longer log
  alone is no reason.
* Voters vouch for a shown configuration by sealing it with their storage ids. A majority of the
  voters in this node's own configuration must have done so, this node not counted. If there is only
  one other voter, that one is enough.
* Terms, appends and snapshots are accepted from the voters of those configurations. Votes and
  acknowledgements are counted only for members *in force* (:class:`TrustedNodes`).
* A node was removed when its own log says so, or a settled configuration that is vouched for.
* A node that waits to join has no configuration. It trusts the nodes that its settings name and
  that answer at their addresses there (:mod:`tracker_raft.raft.transport.links`). It accepts a
  configuration that has its own storage id and is sealed by one of them, or that is shown at such
  an address. With a secret it also votes for them, because they may be founding the cluster, and
  it treats a caller with a history as if its settings named that.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from copy import replace

from msgspec import Struct

from tracker_raft.config import NodeConfig
from tracker_raft.raft.log.journal import LogEntry, SegmentJournal
from tracker_raft.raft.membership.attested import Attested
from tracker_raft.raft.membership.configuration import (
    RETIRED_MAX,
    ClusterMember,
    Configuration,
    bootstrap_configuration,
    is_members,
    read_command,
)
from tracker_raft.raft.membership.history import History
from tracker_raft.raft.membership.identity import NodeHello
from tracker_raft.raft.membership.refusals import (
    Cause,
    Refusal,
    lost_memory,
    no_member,
    other_history,
)
from tracker_raft.raft.membership.stored_history import Origin
from tracker_raft.support.bounded import drop_oldest


class IndexedConfiguration(Struct, frozen=True):
    """A member list and the index of its log entry. Index 0 means that the list comes from the
    settings."""

    index: int
    configuration: Configuration


class AllowedNodes(Struct, frozen=True):
    """Which nodes may be linked at one moment."""

    node: str
    in_force: IndexedConfiguration
    settled: IndexedConfiguration
    shown: tuple[Attested, ...]
    """The newer member lists that other nodes sent and voters vouch for: the newest committed one,
    and one that is not known to be committed."""
    joining: bool
    """Whether this node is still waiting to become a member."""
    gone: tuple[ClusterMember, ...] = ()
    """Members that were removed and may not know it."""
    history: History = History()
    by_secret: bool = False

    @property
    def _placed(self) -> tuple[Configuration, Configuration]:
        return self.in_force.configuration, self.settled.configuration

    def member(self, node: str) -> ClusterMember | None:
        for configuration in (*self._placed, *(one.configuration for one in self.shown)):
            if (member := configuration.member(node)) is not None:
                return member
        return None

    def places(self, node: str) -> list[str]:
        """Return the Raft addresses of ``node`` in all configurations, newest first. A node that
        lags behind may find a leader that moved only through a configuration that another node
        showed it."""
        lists = (*(one.configuration for one in self.shown), *self._placed)
        members = (configuration.member(node) for configuration in lists)
        return [member.raft for member in members if member is not None]

    @property
    def others(self) -> tuple[ClusterMember, ...]:
        lists = (*self._placed, *(one.configuration for one in self.shown))
        nodes = {node for configuration in lists for node in configuration.nodes}
        members = (self.member(node) for node in sorted(nodes - {self.node}))
        return tuple(member for member in members if member is not None)

    def is_shown(self, node: str, storage_id: str) -> bool:
        """Return whether ``node`` with ``storage_id`` is a member in a newer configuration that
        another node showed."""
        return any(one.member(node, storage_id) is not None for one in self.shown)

    def outdates_list(self, hello: NodeHello, listed: Container[str]) -> bool:
        """Whether this node waits with a secret, and ``hello`` is of a cluster that exists although
        the node's list of members does not name the sender."""
        has_history = hello.history is not None and hello.history.firm
        is_unlisted = hello.node != self.node and hello.node not in listed
        return self.joining and self.by_secret and has_history and is_unlisted

    def judge(self, hello: NodeHello) -> Refusal | None:
        """Return why the node that sent ``hello`` must not be linked, or None. The caller still
        checks whether a founding member is the known one, and whom a node that waits to join
        trusts."""
        if hello.history is not None and self.history.is_foreign(hello.history):
            return other_history(hello.node, self.node)
        members = [
            s
            for configuration in self._placed
            if (s := configuration.member(hello.node)) is not None
        ]
        if any(s.is_of(hello.storage_id) for s in members) or self.is_shown(
            hello.node, hello.storage_id
        ):
            return self._judge_list(hello)
        settled = self.settled.configuration
        if settled.is_retired(hello.node, hello.storage_id, founding=not hello.joining):
            return Refusal(f"node {hello.node!r} was removed from the cluster", removed=True)
        if self.joining:
            return None
        if members:
            return lost_memory(hello.node)
        has_data = hello.history is not None and hello.history.firm
        return no_member(hello.node, self.node, has_data=has_data, own_has_data=self.history.firm)

    def _judge_list(self, hello: NodeHello) -> Refusal | None:
        """Return a refusal if this node and the sender were started with different members, and
        neither has a logged configuration."""
        if self.joining or hello.joining or self.in_force.index or hello.index:
            return None
        own = self.in_force.configuration.voters
        if hello.members == own:
            return None
        return Refusal(
            f"node {hello.node!r} was started with members {', '.join(hello.members)}, "
            f"{self.node!r} with {', '.join(own)}",
            cause=Cause.OTHER_LIST,
        )


class TrustedNodes:
    """The linked nodes that count as members, may campaign or may lead. It is rebuilt when any
    input changes.

    ``storage_ids`` has the storage id of each linked node, and ``met`` the remembered ones of the
    founding members.
    """

    def __init__(
        self, allowed: AllowedNodes, storage_ids: Mapping[str, str], met: Mapping[str, str]
    ) -> None:
        in_force, settled = allowed.in_force.configuration, allowed.settled.configuration

        def is_member(configuration: Configuration, node: str, *, votes: bool) -> bool:
            member = configuration.member(node)
            of = member is not None and (member.storage_id or met.get(node)) == storage_ids[node]
            return of and member is not None and (member.votes or not votes)

        def is_shown(node: str) -> bool:
            members = (one.member(node, storage_ids[node]) for one in allowed.shown)
            return any(member is not None and member.votes for member in members)

        self.members = {node for node in storage_ids if is_member(in_force, node, votes=False)}
        """Members in force: their votes and acknowledgements count."""
        founding = allowed.joining and allowed.by_secret
        self.candidates = {
            node
            for node in storage_ids
            if founding or is_member(in_force, node, votes=True) or is_shown(node)
        }
        """Voters in force, or in a shown configuration: they may request votes."""
        self.leaders = self.candidates | {
            node for node in storage_ids if allowed.joining or is_member(settled, node, votes=True)
        }
        """The linked nodes that may lead. They include a voter whose removal is not committed yet.
        A node that waits to join accepts any node that it is linked with."""


class Membership:
    """One node's view of the cluster's members. It is notified of each change of the log."""

    def __init__(
        self, config: NodeConfig, storage_id: str, start: IndexedConfiguration | None = None
    ) -> None:
        """Begin with the snapshot's configuration ``start``, or else with that of the settings.
        ``storage_id`` identifies this node's directory."""
        self._node = config.node
        self._storage_id = storage_id
        self._joining = config.joining
        self._by_secret = config.by_secret
        self.history = History()
        """This node's statement about its history."""
        listed = () if config.joining else config.founded or config.members
        self._founding = self._as_set = IndexedConfiguration(
            0, bootstrap_configuration((one.node, str(one.raft)) for one in listed)
        )
        self._placed = [start or self._founding]
        self._settled = self._placed[0]
        self._listed = tuple(one.node for one in config.members if one.node != config.node)
        self._shown: Attested | None = None
        """The newest committed configuration that another node showed, if it is newer than the
        committed one here."""
        self._open: Attested | None = None
        """The newest configuration that another node showed and that is not known to be
        committed."""
        self._gone: dict[tuple[str, int], ClusterMember] = {}

    def wait_to_join(self, waits: bool) -> None:
        """Give up the voters of the settings, because they are a cluster without this node, or take
        them again. The log must be empty."""
        self._joining = waits
        self._founding = IndexedConfiguration(0, Configuration()) if waits else self._as_set
        self.restarted(None)

    @property
    def origin(self) -> Origin:
        """How this node came to its cluster."""
        if self._joining:
            return Origin.JOINED
        return Origin.ALONE if len(self._founding.configuration.members) == 1 else Origin.FOUNDER

    # -- the log ---------------------------------------------------------------------------------

    def added(self, entry: LogEntry) -> bool:
        """Take note of an appended entry, and return whether it changed the configuration in
        force."""
        command, index, _ = entry
        if not is_members(command) or index <= self._placed[-1].index:
            return False
        self._placed.append(IndexedConfiguration(index, read_command(command)))
        return True

    def cut(self, index: int) -> bool:
        """Drop the configurations from ``index`` on, where the log was truncated. Return whether
        the configuration in force changed."""
        keep = [placed for placed in self._placed if placed.index < index] or self._placed[:1]
        changed, self._placed = len(keep) != len(self._placed), keep
        return changed

    def restarted(self, start: IndexedConfiguration | None) -> None:
        """Start again from the configuration ``start``, because a snapshot replaced the whole
        log."""
        self._placed = [start or self._founding]
        self._settled = self._placed[0]
        self._forget_shown()

    def committed(self, index: int, applied: int) -> bool:
        """Record that all entries up to ``index`` are committed. Return whether the newest
        committed configuration changed.

        Configurations before ``applied`` are forgotten: no snapshot needs them any more.
        """
        if len(self._placed) == 1 and self._settled is self._placed[0]:
            return False
        newest = self.at(index)
        changed = newest is not self._settled
        if changed:
            self._note_gone(index)
        self._settled = newest
        self._forget_shown()
        oldest = self.at(min(applied, index)).index
        self._placed = [placed for placed in self._placed if placed.index >= oldest]
        return changed

    def _note_gone(self, index: int) -> None:
        """Remember the members that were removed by the newly committed entries up to ``index``."""
        settled = [one for one in self._placed if self._settled.index < one.index <= index]
        for before, after in zip([self._settled, *settled], settled, strict=False):
            kept = {(member.node, member.incarnation) for member in after.configuration.members}
            for member in before.configuration.members:
                if (member.node, member.incarnation) not in kept:
                    self._gone[member.node, member.incarnation] = member
        drop_oldest(self._gone, RETIRED_MAX)

    # -- what others show ------------------------------------------------------------------------

    def shown(self, newer: Attested, met: Callable[[str], str], *, asked: bool = False) -> bool:
        """Keep a configuration that another node sent, if it is new and voters vouch for it. Return
        whether it was kept.

        ``met`` returns the storage id of a founding member, or of a node that answered at an
        address of the settings, or else an empty string. ``asked`` says that the configuration came
        from such an address.
        """
        newest = self._shown if newer.settled else self._open
        if newer.index <= max(self._settled.index, 0 if newest is None else newest.index):
            return False
        if not self._vouched(newer, met, asked=asked):
            return False
        if newer.settled:
            self._shown = newer
        else:
            self._open = newer
        return True

    def _vouched(self, newer: Attested, met: Callable[[str], str], *, asked: bool) -> bool:
        if self._joining and self.own(self.in_force) is None:
            mine = newer.names(self._node, self._storage_id)
            return mine and (asked or any(newer.names(node, met(node)) for node in self._listed))
        lists = (self._settled.configuration, self.in_force)
        return any(self._vouched_by(configuration, newer, met) for configuration in lists)

    def _vouched_by(
        self, configuration: Configuration, newer: Attested, met: Callable[[str], str]
    ) -> bool:
        others = [
            member for member in configuration.members if member.votes and member.node != self._node
        ]
        for_it = sum(
            newer.names(member.node, member.storage_id or met(member.node)) for member in others
        )
        majority = len(configuration.voters) // 2 + 1
        return for_it > 0 and for_it >= min(majority, len(others))

    def _forget_shown(self) -> None:
        """Forget the configurations from other nodes that this node's log has caught up with."""
        if self._shown is not None and self._shown.index <= self._settled.index:
            self._shown = None
        if self._open is not None and self._open.index <= self._settled.index:
            self._open = None

    # -- what follows ----------------------------------------------------------------------------

    @property
    def in_force(self) -> Configuration:
        return self._placed[-1].configuration

    @property
    def index(self) -> int:
        """The log index of the configuration in force."""
        return self._placed[-1].index

    @property
    def settled(self) -> IndexedConfiguration:
        return self._settled

    @property
    def is_settled(self) -> bool:
        """Whether the configuration in force is known to be committed."""
        return self._placed[-1] is self._settled

    def at(self, index: int) -> IndexedConfiguration:
        """Return the configuration as of entry ``index``, which must not be before the last applied
        entry."""
        return [placed for placed in self._placed if placed.index <= index or not placed.index][-1]

    def for_snapshot(self, index: int) -> IndexedConfiguration | None:
        """Return the configuration to store in a snapshot at ``index``, or None while it still
        comes from the settings."""
        placed = self.at(index)
        return placed if placed.index else None

    def own(self, configuration: Configuration) -> ClusterMember | None:
        """Return this node's entry in ``configuration``, or None if there is none for its data
        directory."""
        member = configuration.member(self._node)
        if member is None or (
            member.storage_id != self._storage_id and (member.storage_id or self._joining)
        ):
            return None
        return member

    @property
    def votes(self) -> bool:
        """Whether this node is a voter."""
        member = self.own(self.in_force)
        return member is not None and member.votes

    @property
    def other_voters(self) -> frozenset[str]:
        return frozenset(self.in_force.voters) - {self._node}

    @property
    def removed(self) -> str | None:
        """The message that says why this node must stop, if it was removed from the cluster.
        Otherwise None."""
        newer = self._shown
        if newer is not None and newer.retires(
            self._node, self._storage_id, founding=not self._joining
        ):
            return removal(self._node, f"entry {newer.index}, which the members vouch for")
        index, settled = self._settled.index, self._settled.configuration
        if self.own(settled) is not None:
            return None
        if not any(n == self._node and b == self._storage_id for n, _, b in settled.retired):
            return None
        return removal(self._node, f"entry {index}")

    def allowed(self) -> AllowedNodes:
        shown = tuple(one for one in (self._shown, self._open) if one is not None)
        joining = self._joining and self.own(self.in_force) is None
        # If the same node is a member again at the same address, the old directory does not run.
        again = {(member.node, member.raft) for member in self._settled.configuration.members}
        gone = tuple(s for s in self._gone.values() if (s.node, s.raft) not in again)
        return AllowedNodes(
            self._node,
            self._placed[-1],
            self._settled,
            shown,
            joining,
            gone,
            history=self.history,
            by_secret=self._by_secret,
        )

    def hello(self, me: NodeHello) -> NodeHello:
        """Return the hello ``me``, updated with this node's current view of the members."""
        joining = self._joining and self.own(self.in_force) is None
        return replace(me, members=self.in_force.voters, index=self.index, joining=joining)

    def __repr__(self) -> str:
        names = ",".join(s.node if s.votes else f"({s.node})" for s in self.in_force.members)
        return f"<Membership {names} of {self.index}{'' if self.is_settled else '?'}>"


def membership_at_start(
    config: NodeConfig, journal: SegmentJournal, start: IndexedConfiguration | None
) -> Membership:
    """The membership at the start of a node: from the snapshot, then from the whole log."""
    membership = Membership(config, journal.identity.storage_id, start)
    for entry in journal[:]:
        membership.added(entry)
    return membership


def removal(node: str, source: str) -> str:
    """Return the message with which a removed node stops. ``source`` names the evidence of its
    removal."""
    return (
        f"node {node!r} was removed from the cluster (says {source}). To bring it back, start it "
        f"in an empty directory, and give --join a new join token. With the cluster's secret, or "
        f"without an identity, it needs no token: start it in an empty directory, and use "
        f"'add-node', or 'replace-node' if its id is a member again"
    )
