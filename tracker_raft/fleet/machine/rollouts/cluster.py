"""The rollouts of a cluster, by the rules of its version. Pure.

This is the one place that chooses between the rules of cluster version 5 and the present ones.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from tracker_raft.fleet.machine.agents.rendezvous import PlacementKey
from tracker_raft.fleet.machine.agents.table import AgentTable
from tracker_raft.fleet.machine.copies.table import CopyTable
from tracker_raft.fleet.machine.legacy import uses8
from tracker_raft.fleet.machine.legacy.rollouts5.turns import TurnTable
from tracker_raft.fleet.machine.pushed_versions import PushedVersions
from tracker_raft.fleet.machine.rollouts.limits import Limit, LimitTable
from tracker_raft.fleet.machine.rollouts.members import Members
from tracker_raft.fleet.machine.rollouts.releases import History
from tracker_raft.fleet.machine.rollouts.replies import RolloutReplies
from tracker_raft.fleet.machine.rollouts.soaks import Soaks
from tracker_raft.fleet.machine.rollouts.table import RolloutTable, Signals
from tracker_raft.fleet.protocol.rollouts import ReportRunning
from tracker_raft.fleet.protocol.turns import ReadSwitches, ReportTurn
from tracker_raft.machine.access.namespaces import NamespaceTable, View
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.names.retention import Uses
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.versions import Features


class Rollouts:
    """All rollouts of the cluster, under the rules of its version. ``table`` takes all changes, and
    ``replies`` answers all reads. ``wake_placed`` is called with a reference whose agents may all
    have other assignments."""

    def __init__(
        self,
        digest: Digest,
        features: Features,
        registry: Registry,
        pushed: PushedVersions,
        namespaces: NamespaceTable,
        agents: AgentTable,
        copies: CopyTable,
        members: Members,
        wake: Callable[[Iterable[str]], None],
        wake_placed: Callable[[str], None],
    ) -> None:
        self.members = members
        self.limits = limits = LimitTable(digest, members.selectors)
        self.soaks = Soaks(digest, members)
        self._features = features
        self._registry = registry
        self._copies = copies
        self.version5 = TurnTable(
            digest,
            registry,
            namespaces,
            agents,
            copies.holders,
            limits,
            members,
            lambda o: wake([o]),
        )
        signals = Signals(wake, wake_placed, self._servers_changed)
        self.current = RolloutTable(
            digest,
            features,
            registry,
            pushed,
            namespaces,
            agents,
            copies.holders,
            limits,
            members,
            signals,
        )
        """The rollouts under the current rules. The table is empty before cluster version 6."""
        self.current_replies = RolloutReplies(
            self.current, registry, agents, copies.failures, members, self.soaks
        )
        copies.servers, copies.eviction8.rollouts_of = self.current, self.current.of_name
        pushed.used_by_rollouts = self.uses
        pushed.rows.append(self.current.all)

    @property
    def table(self) -> TurnTable | RolloutTable:
        return self.current if self._features.host_records else self.version5

    @property
    def replies(self) -> TurnTable | RolloutReplies:
        return self.current_replies if self._features.host_records else self.version5

    def releases_of(self, reference: str) -> History:
        rollout = self.current.all.get(reference)
        return () if rollout is None else rollout.history

    def uses(self, name: str) -> Uses:
        """Return the versions of ``name`` that its rollouts keep from retention."""
        if not self._features.reasons:
            return uses8.uses(name, self.current, self._registry, self._features)
        return self.current.uses(name)

    def tables(self) -> tuple[Table, ...]:
        former = self.limits.table(), self.version5.table()
        return *former, self.members.table(), *self.current.tables(), self.soaks.table()

    def _servers_changed(self, name: str) -> None:
        has_copies = any(map(self.members.copies_of, self.members.placements(name)))
        if has_copies and self.current.is_limited(name):
            self._copies.servers_changed(self.current.now_ms)

    # -- limits -----------------------------------------------------------------------------------

    def before_removing_limit(self, key: PlacementKey) -> None:
        """Raise :class:`Conflict` if replacing this placement by one without a limit would end a
        halt."""
        others_keep_it = self._features.reference_limits and len(self.limits.of(key[0])) > 1
        if self.limits.get(key) is not None and not others_keep_it:
            self.table.require_running(key[0])

    def placement_ended(self, limit: Limit | None) -> None:
        """Pass an ended placement's ``--at-once`` limit to the reference's other placements, if it
        was the last limit. The limit belongs to the reference."""
        if self._features.reference_limits and limit is not None and not self.limits.of(limit.name):
            for _, on in self.members.placements(limit.name):
                self.limits.put(limit._replace(on=on))

    def limit_of(self, key: PlacementKey) -> Limit | None:
        """The limit that applies to the hosts of a placement."""
        if not self._features.reference_limits or self.members.is_preheat(key):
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
