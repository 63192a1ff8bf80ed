"""Stores the soak (``--soak``) that each placement was given. Pure.

Like the limit, the soak belongs to the reference: the longest of its placements applies to all
hosts. The trackers only pass it on, and the agents wait.
"""

from __future__ import annotations

from copy import replace

from tracker_raft.fleet.machine.agents.rendezvous import PlacementKey
from tracker_raft.fleet.machine.rollouts.members import Members
from tracker_raft.fleet.protocol.placements import AddPlacement
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table, all_rows


class Soaks:
    def __init__(self, digest: Digest, members: Members) -> None:
        self._members = members
        self._rows = KeyedRows[int]("soaks", digest)

    def put(self, key: PlacementKey, soak_ms: int | None) -> None:
        self._rows.put(key, soak_ms)

    def of(self, name: str) -> int | None:
        """Return the soak of a reference in milliseconds, or None if it was given none."""
        if not self._rows:
            return None
        given = (self._rows.get(name, on) for on in self._members.selectors(name))
        return max((one for one in given if one is not None), default=None)

    def pass_on(self, name: str, soak_ms: int | None) -> None:
        """Give an ended placement's soak to the reference's others, if it was the last one."""
        if self.of(name) is None:
            for key in self._members.placements(name):
                self.put(key, soak_ms)

    def table(self) -> Table:
        """Describe the snapshot table ``soaks``: (name, on, milliseconds)."""
        return replace(self._rows.table(_check, self._load), carried=all_rows)

    def _load(self, name: str, on: str, soak_ms: int) -> None:
        if on not in self._members.selectors(name):
            raise ValueError("a soak without a placement")
        self.put((name, on), soak_ms)


def _check(name: str, on: str, soak_ms: int) -> None:
    if AddPlacement(name, on, soak_ms=soak_ms).soak_ms is None:
        raise ValueError("a soak without a time")
