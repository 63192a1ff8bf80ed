"""Stores the rows of all rollouts, and keeps the digest and the indexes in step with them. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import starmap, takewhile
from operator import itemgetter
from typing import Any, Final

from sortedcontainers import SortedDict, SortedList

from tracker_raft.fleet.machine.rollouts.backlog import Backlog, check_backlog
from tracker_raft.fleet.machine.rollouts.releases import (
    History,
    ReleaseRow,
    carried_releases,
    check_release_row,
)
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import (
    GoodRow,
    HostRow,
    carried,
    carried_good,
    check_good_row,
    check_host_row,
)
from tracker_raft.fleet.protocol.releases import RELEASES_KEPT
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Table, all_rows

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
        self._replaced: Counter[str] = Counter()
        """The number of rows with a ``replaced_ms``, by host name."""
        self._releases: SortedDict[tuple[str, int], ReleaseRow] = SortedDict()
        self.restarting: dict[str, int] = {}
        """The references whose release waits for servers to restart, and until when."""
        self.awaiting: dict[str, int] = {}
        """The references that wait for their hosts after a restore, and until when."""
        self._timers: SortedList[tuple[int, str, str]] = SortedList()
        self.backlogs: SortedDict[str, Backlog] = SortedDict()
        self.dead: dict[str, set[str]] = {}
        """The peers whose rows remain from the ended placements of each reference."""

    @property
    def is_full(self) -> bool:
        """Whether the limit is reached on rows that only record a running version."""
        return len(self._hosts) - self.special >= PLAIN_MAX

    def of_peer(self, peer: str) -> list[HostRow]:
        """Return an agent's rows in all rollouts, sorted by reference."""
        names = sorted(self._by_peer.get(peer, ()))
        return self._living([self._hosts[name, peer] for name in names])

    def of_host(self, host: str) -> list[HostRow]:
        """The rows of all agents with this host name, in order."""
        return self._living([self._hosts[key] for key in sorted(self._by_host.get(host, ()))])

    def _living(self, rows: list[HostRow]) -> list[HostRow]:
        return [o for o in rows if o.peer not in self.dead.get(o.name, ())] if self.dead else rows

    def is_replaced(self, host: str) -> bool:
        """Whether a new agent has appeared beside one with this host name."""
        return host in self._replaced and any(one.replaced_ms for one in self.of_host(host))

    def peers_after(self, name: str, peer: str) -> Iterator[str]:
        """Yield in order the peers after ``peer`` that have a row of a reference, dead or not."""
        keys = self._hosts.irange((name, peer), inclusive=(False, True))
        return (key[1] for key in takewhile(lambda key: key[0] == name, keys))

    def next_due(self) -> HostRow | None:
        """The row with the earliest ``due_ms``."""
        row: HostRow | None = self._hosts[self._timers[0][1:]] if self._timers else None
        return row

    def put(self, rollout: Rollout, peer: str, row: HostRow | None) -> None:
        """Store an agent's row in a rollout. None removes the row."""
        name, before = rollout.name, rollout.rows.get(peer)
        if before is not None:
            rollout.remove(before)
        elif peer in self.dead.get(name, ()):
            self.drop_dead(name, peer)
        if row is not None:
            if row.epoch != (epoch := rollout.backlog.epoch):
                row = row.changed(epoch=epoch)
            rollout.add(row)
        self._replace(before, row)

    def _replace(self, before: HostRow | None, row: HostRow | None) -> None:
        """Store ``row`` in place of ``before``, which has the same key."""
        is_same_host = before is not None and row is not None and before.host == row.host
        if before is not None:
            name, peer, host = before[:3]
            self._digest.remove("rollout_host", *before.stored())
            self.special -= not before.is_plain
            if before.due_ms:
                self._timers.discard((before.due_ms, name, peer))
            if before.replaced_ms:
                self._replaced[host] -= 1
                if not self._replaced[host]:
                    del self._replaced[host]
            if not is_same_host:
                _discard(self._by_host, host, (name, peer))
            if row is None:
                del self._hosts[name, peer]
                _discard(self._by_peer, peer, name)
        if row is not None:
            name, peer, host = row[:3]
            self._digest.add("rollout_host", *row.stored())
            self.special += not row.is_plain
            self._hosts[name, peer] = row
            if row.due_ms and peer not in self.dead.get(name, ()):
                self._timers.add((row.due_ms, name, peer))
            if row.replaced_ms:
                self._replaced[host] += 1
            if not is_same_host:
                self._by_host.setdefault(host, set()).add((name, peer))
                self._by_peer.setdefault(peer, set()).add(name)

    # -- backlogs ---------------------------------------------------------------------------------

    def put_backlog(self, backlog: Backlog) -> None:
        if (before := self.backlogs.pop(backlog.name, None)) is not None:
            self._digest.remove("rollout_backlog", *before)
        if backlog != Backlog(backlog.name):
            self.backlogs[backlog.name] = backlog
            self._digest.add("rollout_backlog", *backlog)
        if (rollout := self._rollout_of(backlog.name)) is not None:
            rollout.follow(backlog)

    def end(self, rollout: Rollout) -> None:
        """Declare dead the remaining rows of a reference that is no longer placed."""
        name = rollout.name
        if rollout.rows:
            self.dead.setdefault(name, set()).update(rollout.rows)
            self._timers = SortedList(one for one in self._timers if one[1] != name)
        self.put_backlog(rollout.backlog.after_end() if name in self.dead else Backlog(name))

    def drop_dead(self, name: str, peer: str) -> None:
        self._replace(self._hosts[name, peer], None)
        _discard(self.dead, name, peer)

    def forget_if_ended(self, name: str) -> None:
        """Remove the backlog of a reference that has neither a placement nor a dead row."""
        if name not in self.dead and self._rollout_of(name) is None:
            self.put_backlog(Backlog(name))

    # -- good versions and releases ---------------------------------------------------------------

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
        """Describe the snapshot tables ``last_good``, ``rollout_backlogs``, ``rollout_hosts`` and
        ``releases``, which have the fields of their rows, in order."""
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
                kind="rollout_backlogs",
                item="rollout_backlog",
                key=itemgetter(1),
                after=lambda key: _after(self.backlogs, key),
                check=row_checks.each(check_backlog),
                load=self._load_backlogs,
                carried=all_rows,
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

    def _load_backlogs(self, rows: Iterable[Any]) -> None:
        for backlog in map(Backlog._make, rows):
            rollout = self._rollout_of(backlog.name)
            if backlog.name in self.backlogs or (rollout.rows if rollout else not backlog.ended):
                raise ValueError("a backlog that is repeated, late, or has no placement")
            self.put_backlog(backlog)

    def _load_hosts(self, rows: Iterable[Any]) -> None:
        for row in starmap(HostRow, rows):
            rollout, backlog = self._rollout_of(row.name), self.backlogs.get(row.name)
            is_dead = backlog is not None and row.epoch < backlog.ended
            if row[:2] in self._hosts or (rollout is None and not is_dead):
                raise ValueError("a host of a rollout that is repeated, or has no placement")
            if row.epoch > (0 if backlog is None else backlog.epoch):
                raise ValueError("a host of a rollout from a future epoch")
            if rollout is None or is_dead:
                self.dead.setdefault(row.name, set()).add(row.peer)
            else:
                rollout.add(row)
            self._replace(None, row)

    def _load_releases(self, rows: Iterable[Any]) -> None:
        for row in map(ReleaseRow._make, rows):
            rollout = self._rollout_of(row.name)
            if rollout is None or any(one.number >= row.number for one in rollout.history):
                raise ValueError("a release that is out of order, or has no placement")
            if len(rollout.history) >= RELEASES_KEPT:
                raise ValueError(f"more than {RELEASES_KEPT} releases of a reference")
            self.put_history(rollout, (*rollout.history, row))


def _discard(index: dict[str, set[Any]], under: str, value: object) -> None:
    index[under].remove(value)
    if not index[under]:
        del index[under]


def _after(rows: SortedDict[Any, Any], key: object) -> Iterator[tuple[Any, Any]]:
    for found in rows.irange(key, inclusive=(False, True)):
        yield found, rows[found]
