"""Stores the concurrency limit (``--at-once``) that each placement was given. Pure.

The limits are a table beside the placements, so a placement without one has the row that it had
before cluster version 5. Snapshots call the table ``paces``.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from operator import itemgetter
from typing import Any, NamedTuple

from sortedcontainers import SortedDict

from tracker_raft.errors import Conflict
from tracker_raft.fleet.machine.agents.rendezvous import PlacementKey
from tracker_raft.fleet.protocol.placements import AddPlacement
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows


class Limit(NamedTuple):
    """The most hosts of one placement that may switch at a time, as ``hosts`` or as ``percent``.
    The other field is 0."""

    name: str
    on: str
    hosts: int
    percent: int

    @property
    def key(self) -> PlacementKey:
        return self.name, self.on

    def among(self, count: int) -> int:
        """How many of ``count`` hosts may switch at a time."""
        return self.hosts or max(1, count * self.percent // 100)


class LimitTable:
    """The ``--at-once`` limits of all placements. ``selectors`` returns the selectors on which a
    reference is placed."""

    def __init__(self, digest: Digest, selectors: Callable[[str], list[str]]) -> None:
        self._digest = digest
        self._selectors = selectors
        self._limits: SortedDict[PlacementKey, Limit] = SortedDict()
        self._by_name: dict[str, dict[str, Limit]] = {}
        """The limits by reference, and then by selector."""

    def __bool__(self) -> bool:
        return bool(self._by_name)

    def __contains__(self, name: str) -> bool:
        """Whether a placement of this reference has a limit."""
        return name in self._by_name

    def get(self, key: PlacementKey) -> Limit | None:
        limit: Limit | None = self._limits.get(key)
        return limit

    def of(self, name: str) -> Collection[Limit]:
        """The limits of the placements of a reference, in no order."""
        return self._by_name.get(name, {}).values()

    def put(self, limit: Limit) -> None:
        """Give a limit to a placement that has none."""
        self._limits[limit.key] = limit
        self._by_name.setdefault(limit.name, {})[limit.on] = limit
        self._digest.add("pace", *limit)

    def drop(self, key: PlacementKey) -> None:
        if (limit := self._limits.pop(key, None)) is None:
            return
        del self._by_name[limit.name][limit.on]
        if not self._by_name[limit.name]:
            del self._by_name[limit.name]
        self._digest.remove("pace", *limit)

    # -- snapshot ---------------------------------------------------------------------------------

    def table(self) -> Table:
        """Describe the snapshot table ``paces``: the fields of :class:`Limit`, in their order."""
        check = row_checks.each(_check_limit)
        return Table("paces", "pace", itemgetter(1, 2), self._after, check, self._load, all_rows)

    def _after(self, key: PlacementKey | None) -> Iterator[tuple[PlacementKey, Row]]:
        for found in self._limits.irange(key, inclusive=(False, True)):
            yield found, self._limits[found]

    def _load(self, rows: Iterable[Any]) -> None:
        for limit in map(Limit._make, rows):
            if limit.on not in self._selectors(limit.name) or limit.key in self._limits:
                raise ValueError("a pace without a placement of its own")
            self.put(limit)


def halted_keeps_limit(name: str, host: str) -> Conflict:
    return Conflict(
        f"the rollout of {name!r} has halted at {host}, and without its limit all hosts would "
        f"switch to the version that failed. Keep the limit, or first move to another version or "
        f"retry the rollout. Nothing was done"
    )


def _check_limit(name: str, on: str, hosts: int, percent: int) -> None:
    if not AddPlacement(name, on, at_once=hosts, at_once_percent=percent).is_paced:
        raise ValueError("a pace without a limit")
