"""Stores the rows of all rollouts, and keeps the digest and the indexes in step with them. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import starmap
from operator import itemgetter
from typing import Any, Final

from sortedcontainers import SortedDict, SortedList

from tracker_raft.machine.placement.rollouts.releases import (
    History,
    ReleaseRow,
    carried_releases,
    check_release_row,
)
from tracker_raft.machine.placement.rollouts.rollout import Rollout
from tracker_raft.machine.placement.rollouts.rows import (
    GoodRow,
    HostRow,
    carried,
    carried_good,
    check_good_row,
    check_host_row,
)
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.releases import RELEASES_KEPT

PLAIN_MAX: Final = 200_000
"""The most rows that only record which version a host runs. The trackers do not record that for
further hosts."""


class StoredRows:
    """Stores the hosts, last good versions and releases of all rollouts. ``rollout_of`` returns the
    rollout of a placed reference, for a row that is loaded."""

    def __init__(self, digest: Digest, rollout_of: Callable[[str], Rollout | None]) -> None:
        self.special = 0
        """The number of host rows that record more than a running version."""
        self._digest = digest
        self._rollout_of = rollout_of
        self._hosts: SortedDict[tuple[str, str], HostRow] = SortedDict()
        self._good: SortedDict[str, GoodRow] = SortedDict()
        self._by_peer: dict[str, set[str]] = {}
        self._by_host: dict[str, set[tuple[str, str]]] = {}
        self._releases: SortedDict[tuple[str, int], ReleaseRow] = SortedDict()
        self.restarting: dict[str, int] = {}
        """The references whose release waits for servers to restart, and until when."""
        self.awaiting: dict[str, int] = {}
        """The references that wait for their hosts after a restore, and until when."""
        self._timers: SortedList[tuple[int, str, str]] = SortedList()

    @property
    def is_full(self) -> bool:
        """Whether the limit is reached on rows that only record a running version."""
        return len(self._hosts) - self.special >= PLAIN_MAX

    def of_peer(self, peer: str) -> list[HostRow]:
        """Return an agent's rows in all rollouts, sorted by reference."""
        return [self._hosts[name, peer] for name in sorted(self._by_peer.get(peer, ()))]

    def of_host(self, host: str) -> list[HostRow]:
        """The rows of all agents with this host name, in order."""
        return [self._hosts[key] for key in sorted(self._by_host.get(host, ()))]

    def next_due(self) -> HostRow | None:
        """The row with the earliest ``due_ms``."""
        row: HostRow | None = self._hosts[self._timers[0][1:]] if self._timers else None
        return row

    def put(self, rollout: Rollout, peer: str, row: HostRow | None) -> None:
        """Store an agent's row in a rollout. None removes the row."""
        name = rollout.name
        if (before := rollout.rows.get(peer)) is not None:
            rollout.remove(before)
            self._digest.remove("rollout_host", *before.stored())
            self._by_host[before.host].remove((name, peer))
            if not self._by_host[before.host]:
                del self._by_host[before.host]
            self._timers.discard((before.due_ms, name, peer))
            self.special -= not before.is_plain
        if row is not None:
            rollout.add(row)
            self._digest.add("rollout_host", *row.stored())
            self._by_host.setdefault(row.host, set()).add((name, peer))
            self._hosts[name, peer] = row
            self._by_peer.setdefault(peer, set()).add(name)
            if row.due_ms:
                self._timers.add((row.due_ms, name, peer))
            self.special += not row.is_plain
        elif before is not None:
            del self._hosts[name, peer]
            self._by_peer[peer].remove(name)
            if not self._by_peer[peer]:
                del self._by_peer[peer]

    def put_good(self, rollout: Rollout, good: GoodRow | None) -> None:
        """Store a rollout's last good version. None removes it."""
        if rollout.good is not None:
            self._digest.remove("last_good", *self._good.pop(rollout.name))
        if good is not None:
            self._good[rollout.name] = good
            self._digest.add("last_good", *good)
        rollout.good = good
        self.awaiting.pop(rollout.name, None)
        if good is not None and good.awaits_ms:
            self.awaiting[rollout.name] = good.awaits_ms

    def put_history(self, rollout: Rollout, history: History) -> None:
        if history == rollout.history:
            return
        before, after = set(rollout.history), set(history)
        for row in before - after:
            self._digest.remove("release", *self._releases.pop(row[:2]))
        for row in after - before:
            self._releases[row[:2]] = row
            self._digest.add("release", *row)
        rollout.history = history
        self.restarting.pop(rollout.name, None)
        if history and history[-1].awaits_ms:
            self.restarting[rollout.name] = history[-1].awaits_ms

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``last_good``, ``rollout_hosts`` and ``releases``, which
        have the fields of their rows, in order."""
        return (
            Table(
                kind="last_good",
                item="last_good",
                key=itemgetter(1),
                after=lambda key: _after(self._good, key),
                check=row_checks.each(check_good_row),
                load=self._load_good,
                carried=carried_good,
            ),
            Table(
                kind="rollout_hosts",
                item="rollout_host",
                key=itemgetter(1, 2),
                after=lambda key: ((at, row.stored()) for at, row in _after(self._hosts, key)),
                check=row_checks.each(check_host_row),
                load=self._load_hosts,
                carried=carried,
            ),
            Table(
                kind="releases",
                item="release",
                key=itemgetter(1, 2),
                after=lambda key: _after(self._releases, key),
                check=row_checks.each(check_release_row),
                load=self._load_releases,
                carried=carried_releases,
            ),
        )

    def _load_good(self, rows: Iterable[Any]) -> None:
        for good in map(GoodRow._make, rows):
            if (rollout := self._rollout_of(good.name)) is None or rollout.good is not None:
                raise ValueError("a last good version that is repeated, or has no placement")
            self.put_good(rollout, good)

    def _load_hosts(self, rows: Iterable[Any]) -> None:
        for row in starmap(HostRow, rows):
            if (rollout := self._rollout_of(row.name)) is None or row.peer in rollout.rows:
                raise ValueError("a host of a rollout that is repeated, or has no placement")
            self.put(rollout, row.peer, row)

    def _load_releases(self, rows: Iterable[Any]) -> None:
        for row in map(ReleaseRow._make, rows):
            rollout = self._rollout_of(row.name)
            if rollout is None or any(one.number >= row.number for one in rollout.history):
                raise ValueError("a release that is out of order, or has no placement")
            if len(rollout.history) >= RELEASES_KEPT:
                raise ValueError(f"more than {RELEASES_KEPT} releases of a reference")
            self.put_history(rollout, (*rollout.history, row))


def _after(rows: SortedDict[Any, Any], key: object) -> Iterator[tuple[Any, Any]]:
    for found in rows.irange(key, inclusive=(False, True)):
        yield found, rows[found]
