"""The rollouts of a cluster, by the rules of its version. Pure.

This is the one place that chooses between the rules of cluster version 5 and the present ones, and
that moves the rows from one to the other.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from tracker_raft.machine.access.namespaces import NamespaceTable, View
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.placement.agents.rendezvous import PlacementKey
from tracker_raft.machine.placement.agents.table import AgentTable
from tracker_raft.machine.placement.copies.table import CopyTable
from tracker_raft.machine.placement.rollouts.limits import Limit, LimitTable
from tracker_raft.machine.placement.rollouts.members import Members
from tracker_raft.machine.placement.rollouts.replies import RolloutReplies
from tracker_raft.machine.placement.rollouts.rows import QUEUED, GoodRow, HostRow
from tracker_raft.machine.placement.rollouts.table import RolloutTable, Signals
from tracker_raft.machine.placement.rollouts.version5.rows import TurnRow
from tracker_raft.machine.placement.rollouts.version5.turns import TurnTable
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.rollouts import ReportRunning
from tracker_raft.protocol.turns import ReadSwitches, ReportTurn


class Rollouts:
    """All rollouts of the cluster, under the rules of its version. ``table`` takes all changes, and
    ``replies`` answers all reads. ``wake_placed`` is called with a reference whose agents may all
    have other assignments."""

    def __init__(
        self,
        digest: Digest,
        registry: Registry,
        namespaces: NamespaceTable,
        agents: AgentTable,
        copies: CopyTable,
        members: Members,
        wake: Callable[[str], None],
        wake_placed: Callable[[str], None],
    ) -> None:
        self.members = members
        self.limits = limits = LimitTable(digest, members.selectors)
        self._registry = registry
        self._copies = copies
        self.version5 = TurnTable(
            digest, registry, namespaces, agents, copies.holders, limits, members, wake
        )
        signals = Signals(wake, wake_placed, self._servers_changed)
        self.current = RolloutTable(
            digest, registry, namespaces, agents, copies.holders, limits, members, signals
        )
        """The rollouts under the current rules. The table is empty before cluster version 6."""
        self.current_replies = RolloutReplies(
            self.current, registry, agents, copies.failures, members
        )
        self.table: TurnTable | RolloutTable = self.version5
        self.replies: TurnTable | RolloutReplies = self.version5

    def tables(self) -> tuple[Table, ...]:
        former = self.limits.table(), self.version5.table()
        return *former, self.members.table(), *self.current.tables()

    def _servers_changed(self, name: str) -> None:
        has_copies = any(map(self.members.copies_of, self.members.placements(name)))
        if has_copies and self.current.is_limited(name):
            self._copies.servers_changed(self.current.now_ms)

    # -- cluster version 6 ------------------------------------------------------------------------

    @property
    def knows_hosts(self) -> bool:
        """Whether the trackers record what each host runs, as they do from cluster version 6 on."""
        return self.table is self.current

    def upgrade(self, references: Iterable[str], now_ms: int) -> None:
        """Move the rollouts of the placed ``references`` to the rules of cluster version 6."""
        if self.knows_hosts:
            return
        turns = self.version5.take_all()
        self.table, self.replies = self.current, self.current_replies
        self._copies.servers = self.current
        self._registry.used_by_rollouts = self.current.uses
        self.current.now_ms = now_ms
        for reference in (placed := sorted(references)):
            self.current.placements_changed(reference)
        if placed:  # else the state may be about to be loaded
            rows = [self._adopted(one, now_ms) for one in turns]
            self.current.adopt(rows, self._returned_to(turns))

    def _adopted(self, turn: TurnRow, now_ms: int) -> HostRow:
        """Convert a host's row from cluster version 5 to the current form. Version 5 does not know
        whether a rollback has worked; the agent may report that later."""
        holder = self._copies.holders.get(turn.peer)
        is_limited = bool(self.limits.of(turn.name))
        return HostRow(
            turn.name,
            turn.peer,
            turn.host,
            runs=turn.previous,
            is_down=turn.is_failure and not turn.has_turn and is_limited,
            state=turn.state,
            version=turn.version,
            content=turn.content,
            order=turn.order if turn.state == QUEUED else 0,
            asks=turn.asks,
            run=holder.run if holder is not None and turn.has_turn else 0,
            since_ms=now_ms if turn.has_turn else 0,
            verdict=turn.order if turn.is_failure else 0,
            message=turn.message,
            previous=turn.previous,
            is_cleared=turn.is_cleared,
            serial=turn.serial,
        )

    def _returned_to(self, turns: Iterable[TurnRow]) -> list[GoodRow]:
        """Derive the last good versions from rows of cluster version 5: use the version that a
        failed host rolled back to."""
        found = dict[str, GoodRow]()
        for turn in turns:
            for one in self._registry.versions_of(turn.name.partition("@")[0]):
                if turn.is_failure and one.version == turn.previous and one.content != turn.content:
                    found.setdefault(turn.name, GoodRow(turn.name, one.version, one.content))
        return [*found.values()]

    # -- limits -----------------------------------------------------------------------------------

    def before_removing_limit(self, key: PlacementKey) -> None:
        """Raise :class:`Conflict` if replacing this placement by one without a limit would end a
        halt."""
        others_keep_it = self.knows_hosts and len(self.limits.of(key[0])) > 1
        if self.limits.get(key) is not None and not others_keep_it:
            self.table.require_running(key[0])

    def placement_ended(self, limit: Limit | None) -> None:
        """Pass an ended placement's ``--at-once`` limit to the reference's other placements, if it
        was the last limit. The limit belongs to the reference."""
        if self.knows_hosts and limit is not None and not self.limits.of(limit.name):
            for _, on in self.members.placements(limit.name):
                self.limits.put(limit._replace(on=on))

    def limit_of(self, key: PlacementKey) -> Limit | None:
        """The limit that applies to the hosts of a placement."""
        if not self.knows_hosts or self.members.is_preheat(key):
            return self.limits.get(key)
        return self.current.all[key[0]].strictest()

    # -- operations and reads that both versions have ---------------------------------------------

    def report(self, said: ReportTurn | ReportRunning) -> dict[str, Any]:
        """Apply an agent's report on a switch, and return the state of its turn. Raises
        :class:`NotFound`, :class:`Conflict` or :class:`LimitReached`."""
        if isinstance(said, ReportRunning):
            is_granted = self.current.report(said)
        else:
            is_granted = self.table.report(said)
        turn = self.replies.hint(said.name, said.peer)
        if is_granted:
            turn["granted"] = True
        elif isinstance(said, ReportTurn) and self.current_replies.is_stale(said):
            turn["stale"] = True
        if "paced" in turn and self.replies.is_halted(said.name):
            turn["halted"] = True
        return {"turn": turn}

    def summaries(
        self, now_ms: int, names: Iterable[str] | None = None
    ) -> Iterator[dict[str, Any]]:
        """Yield the rollout summary of each reference in ``names``, sorted, as ``switches`` lists
        them. None means all references."""
        for name in sorted(self.replies.names() if names is None else names):
            if (summary := self.replies.summary(name, now_ms)) is not None:
                yield summary

    def page(self, wanted: ReadSwitches, sees: View | None, now_ms: int) -> dict[str, Any]:
        """Return the reply to ``switches``: one page of rollout summaries."""
        later = (one for one in self.replies.names() if one > wanted.after)
        names = sorted(one for one in later if sees is None or sees(one))
        rollouts = [*self.summaries(now_ms, names[: wanted.limit])]
        return {"rollouts": rollouts, "more": len(names) > len(rollouts)}
