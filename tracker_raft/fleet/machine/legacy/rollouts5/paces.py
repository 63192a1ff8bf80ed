"""Applies the limit of each placement to the hosts of that placement alone. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from tracker_raft.fleet.machine.agents.rendezvous import PlacementKey
from tracker_raft.fleet.machine.legacy.rollouts5.rows import pace_id
from tracker_raft.fleet.machine.rollouts.limits import Limit, LimitTable
from tracker_raft.fleet.machine.rollouts.members import Members, selector_of


class Paces:
    """Computes how many hosts of each placement may switch at a time, under cluster version 5."""

    def __init__(self, limits: LimitTable, members: Members) -> None:
        self._limits = limits
        self._members = members
        self._hosts: dict[PlacementKey, set[str]] = {}
        """A cache of the live hosts of each placement whose limit is a percentage."""

    def __bool__(self) -> bool:
        return bool(self._limits)

    def of(self, name: str) -> Iterable[Limit]:
        """Return the ``--at-once`` limits of a reference, in no order."""
        return self._limits.of(name)

    def ids_for(self, name: str, peer: str) -> set[bytes]:
        """Return the ids of a reference's ``--at-once`` limits that apply to an agent."""
        return {pace_id(pace) for pace in self.of(name) if self._members.is_in(pace.key, peer)}

    def limit(self, pace: Limit) -> int:
        """How many hosts may switch at a time."""
        if pace.hosts:
            return pace.hosts
        if pace.key not in self._hosts:
            self._hosts[pace.key] = {*self._members.of(pace.key)}
        count = len(self._hosts[pace.key])
        if copies := self._members.copies_of(pace.key):  # more are chosen while a copy moves
            count = min(count, copies)
        return pace.among(count)

    def total(self, name: str) -> int:
        """Return the most hosts that may switch at a time under all limits of a reference. A limit
        adds nothing if a wider placement has all its hosts."""
        labels = {pace: selector_of(pace.on).items() for pace in self.of(name)}
        wide = [labels[pace] for pace in labels if not self._members.copies_of(pace.key)]
        return sum(self.limit(pace) for pace in labels if not any(o < labels[pace] for o in wide))

    def recount(self, peer: str) -> list[str]:
        """Update the host counts after an agent's placements may have changed. Return the
        references whose limits may differ."""
        changed = list[str]()
        for key, hosts in self._hosts.items():
            if self._members.is_in(key, peer) != (peer in hosts):
                hosts.symmetric_difference_update((peer,))
                changed.append(key[0])
        return changed

    def placements_changed(self, name: str) -> None:
        self._hosts = {key: hosts for key, hosts in self._hosts.items() if key[0] != name}

    def rights_changed(self) -> None:
        self._hosts.clear()
