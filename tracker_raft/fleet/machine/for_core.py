"""Passes the calls of the core's rules on to the fleet's tables. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence, Sized

from tracker_raft.fleet.machine.placements import PlacementTable
from tracker_raft.fleet.machine.pushes import PushTable
from tracker_raft.fleet.machine.rooms import rooms_for
from tracker_raft.machine.names.record import Version
from tracker_raft.protocol.namespaces import namespace_of


class FleetTables:
    """Implements :class:`tracker_raft.machine.other_parts.Fleet`, which describes each member."""

    def __init__(self, placements: PlacementTable, pushes: PushTable) -> None:
        self._placements = placements
        self._rollouts = placements.rollouts.current
        self._pushes = pushes
        self.written_by = self._rollouts.written_by  # every write calls it
        self.agents: Sized = placements.agent_rows
        self.placed: Sized = self._rollouts.all
        self.dependents: Sequence[Sized] = placements.dependents
        self.by_name: Sequence[Sized] = pushes.by_name

    @property
    def has_news(self) -> bool:
        return self._placements.has_changed

    def leases_ending(self, after_ms: int, until_ms: int) -> Iterable[tuple[int, str, int]]:
        return self._placements.progress.ending(after_ms, until_ms)

    def rooms_for(self, name: str, newest: Sequence[Version], peers: Iterable[str]) -> list[int]:
        return rooms_for(self._placements, name, newest, peers)

    def require_unfinished(self, reference: str, release: int) -> None:
        self._rollouts.require_unfinished(reference, release)

    def renew(self, peers: Iterable[object], now_ms: int) -> None:
        self._placements.renew(peers, now_ms)

    def name_removed(self, name: str) -> None:
        self._pushes.forget(name)

    def key_revoked(self) -> None:
        self._rollouts.hosts_retired()

    def publishers_changed(self, namespace: str) -> None:
        """Notify agents that the placed names in ``namespace`` have changed. Their records carry
        the time of the namespace's publisher list."""
        placed = (row.name.partition("@")[0] for row in self._placements.rows())
        self._placements.names_changed(one for one in placed if namespace_of(one) == namespace)
