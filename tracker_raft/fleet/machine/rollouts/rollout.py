"""Holds the rollout of one reference, and decides which hosts may begin to switch. Pure.

A release must never take more servers out of service than its limit allows. So a healthy host may
begin only while the hosts that switch and the hosts that are down leave room for it. A host that
is down has nothing to lose: it needs no room. Where no healthy server may judge a new version
(:attr:`Rollout.has_judges`), such a host tries it first.

The way back must stay open beside a sick host. So the hosts that are down do not count while the
reference names a version that has been rolled out before.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection
from typing import Final, NamedTuple

from sortedcontainers import SortedList

from tracker_raft.fleet.machine.rollouts.backlog import Backlog
from tracker_raft.fleet.machine.rollouts.limits import Limit, LimitTable
from tracker_raft.fleet.machine.rollouts.members import Members
from tracker_raft.fleet.machine.rollouts.releases import (
    COMPLETE,
    History,
    ReleaseRow,
    latest_of,
    may_pass,
    ways_back,
)
from tracker_raft.fleet.machine.rollouts.rows import (
    FAILED,
    IDLE,
    PARKED,
    QUEUED,
    GoodRow,
    HostRow,
    Version,
)
from tracker_raft.fleet.protocol.copies import ready_mark
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.protocol.records import FileRecord
from tracker_raft.versions import Features

Rank = tuple[int, str]
"""A position in a queue, and the peer that has it."""
_NOBODY: Final[Rank] = (0, "")
BY_MARK: Final = -1
"""Stands for the version of a host whose ready mark says what it runs."""


class Successors(NamedTuple):
    """The members of one placement, and how many of them are in service."""

    stamp: object
    """Changes with the agents, placements and ready marks from which they were counted."""
    members: Collection[str]
    serving: int


class Rollout:
    """The rollout of one reference: its target version, the state of each host, and which hosts may
    switch. :class:`~.table.RolloutTable` changes it, and keeps ``target`` up to date."""

    def __init__(self, name: str, features: Features, limits: LimitTable, members: Members) -> None:
        self.name = name
        self.bare = name.partition("@")[0]
        """The name without its tag or version."""
        self.features = features
        self.lost = 0
        """The number of hosts that have served, are down, and have no successor."""
        self.starting: Counter[Version] = Counter()
        """How many hosts switch to each version as their first one."""
        self.working = 0
        """The number of servers that run a version, and are neither down, absent nor skipped."""
        self.present: set[str] = set()
        """The servers of which a limit is a percentage: all but those that have left by
        themselves."""
        self.silent: Counter[Version] = Counter()
        """How many of the busy hosts that switch to each version have lost their agent."""
        self.history: History = ()
        self.servers = 0
        """The number of hosts with a switch command, also those that are gone and may come back."""
        self.target: FileRecord | None = None
        """The version that the reference names."""
        self.mark = b""
        """The hash that an agent reports once its host runs the target version."""
        self.unlike: frozenset[int] = frozenset()
        """The versions that have the files of the target, and other metadata."""
        self.good: GoodRow | None = None
        self.rows: dict[str, HostRow] = {}
        self.special: set[str] = set()
        """The peers whose rows record more than a running version, such as queued, switching or
        failed hosts."""
        self.queue: SortedList[Rank] = SortedList()
        """The healthy hosts that wait for a turn."""
        self.verdicts: SortedList[Rank] = SortedList()
        self.down: set[str] = set()
        """The hosts that are down and not skipped."""
        self.leaving: set[str] = set()
        self.waiting: set[str] = set()
        """The hosts that serve a version and are queued (:attr:`HostRow.only_waits`)."""
        self.lagging: set[str] = set()
        """The queued hosts that keep their places when the reference moves."""
        self.turns: set[str] = set()
        self.failed: set[str] = set()
        """The hosts with a failure that a retry would clear."""
        self.absent: set[str] = set()
        self.up: set[str] = set()
        """The hosts that run a version and are not down."""
        self.idle_on: defaultdict[int, set[str]] = defaultdict(set)
        """The healthy hosts that wait for nothing, by the version that they run."""
        self.began_in: defaultdict[int, set[str]] = defaultdict(set)
        """The hosts that may replace a lost one, by the release in which they began to serve."""
        self.loaded: Counter[tuple[int, int]] = Counter()
        """How many servers that are neither down, absent nor skipped have each pair of ``runs`` and
        ``passed``."""
        self.backlog = Backlog(name)
        self.outdated: set[str] = set()
        """The hosts whose rows have yet to follow a move or a retry."""
        self.successors: dict[str, Successors] = {}
        """A cache for each selector with a number of copies. It only saves work."""
        self.good_from: tuple[object, ...] = ()
        """The facts from which ``good`` was last derived. This only saves work."""
        self.states: Counter[str] = Counter()
        self.versions: Counter[int] = Counter()
        """How many hosts run each version, or switch to it."""
        self.lacking: list[str] = []
        """A cache of members that did not run the target when last checked. It only saves work, and
        may differ between replicas."""
        self.busy = 0
        """The number of hosts that have a turn to switch, and were in service before it."""
        self._limits = limits
        self._members = members
        self._called = _NOBODY
        self._proven: tuple[History, int] = (), 0

    # -- indexes ----------------------------------------------------------------------------------

    def aim_at(self, target: FileRecord | None, unlike: frozenset[int]) -> None:
        self.target, self.unlike = target, unlike
        self.mark = b"" if target is None else ready_mark(self.name, target)

    def add(self, row: HostRow) -> None:
        peer, is_queued = row.peer, row.state == QUEUED
        self.rows[peer] = row
        self._count(row, 1)
        if self.backlog.missed_move(row) or self.backlog.missed_retry(row):
            self.outdated.add(peer)
        elif row.has_failed:
            self.failed.add(peer)
            if row.verdict:
                self.verdicts.add((row.verdict, peer))
        if is_queued and not (row.is_down or row.is_absent or self._has_lapsed(row)):
            self.queue.add((row.order, peer))
        for peers in self._sets_of(row):
            peers.add(peer)

    def remove(self, row: HostRow) -> None:
        peer = row.peer
        del self.rows[peer]
        self._count(row, -1)
        if row.state == QUEUED:
            self.queue.discard((row.order, peer))
        if row.verdict:
            self.verdicts.discard((row.verdict, peer))
        for peers in (self.outdated, self.failed, *self._sets_of(row)):
            peers.discard(peer)
        for index, key in (self.idle_on, row.runs), (self.began_in, row.began_in):
            if not index.get(key, True):
                del index[key]

    def _sets_of(self, row: HostRow) -> list[set[str]]:
        """Return the indexes in which a row belongs, whatever its epoch."""
        found, is_absent, is_down = list[set[str]](), row.is_absent, row.is_down
        if not row.is_plain:
            found.append(self.special)
            if row.has_turn:
                found.append(self.turns)
            if row.only_waits:
                found.append(self.waiting)
            if row.state == QUEUED and row.is_lagging:
                found.append(self.lagging)
            if is_down and not row.is_skipped:
                found.append(self.down)
            if row.is_leaving:
                found.append(self.leaving)
        if row.has_command and (not is_absent or (is_down and not row.has_successor)):
            found.append(self.present)
        if row.runs and not is_down:
            found.append(self.up)
        if is_absent:
            found.append(self.absent)
        elif row.state == IDLE and not (is_down or row.verdict):
            found.append(self.idle_on[row.runs if row.is_exact else BY_MARK])
        if row.began_in:
            found.append(self.began_in[row.began_in])
        return found

    def _has_lapsed(self, row: HostRow) -> bool:
        """Whether a move has ended the state that a row still shows."""
        if not self.backlog.missed_move(row):
            return False
        return not (row.has_turn or (row.state == QUEUED and row.is_lagging))

    def follow(self, backlog: Backlog) -> None:
        """Take a changed backlog, and update the indexes for the rows that it outdates."""
        before, self.backlog = self.backlog, backlog
        if backlog.moved > before.moved:
            self.outdated = {*self.special}
            kept = [rank for rank in self.queue if rank[1] in self.lagging] if self.lagging else []
            self.queue = SortedList(kept)
            self.states[QUEUED], self.states[FAILED], self.states[PARKED] = len(self.lagging), 0, 0
        elif backlog.retried > before.retried:
            self.outdated |= self.failed | self.absent
        else:
            return
        self.failed.clear()
        self.verdicts.clear()

    def unsettled(self) -> set[str]:
        """Return the hosts whose rows depend on the state of the whole rollout. Outdated rows are
        left out, because they are reviewed anyway."""
        peers = self.special - self.waiting - self.outdated
        if not self.features.bounded_entries:
            return peers
        version = self.target.version if self.target else 0
        rows = map(self.rows.__getitem__, peers - (self.turns - self.failed))
        return {
            row.peer
            for row in rows
            if not (row.state == QUEUED and row.version == version and row.is_untroubled)
        }

    def _count(self, row: HostRow, change: int) -> None:
        if row.state != IDLE and not self._has_lapsed(row):
            self.states[row.state] += change
        if self.successors:
            self.successors = {
                o: s for o, s in self.successors.items() if row.peer not in s.members
            }
        if row.has_command and not (row.is_down or row.is_absent or row.is_skipped):
            self.loaded[key := (row.runs, row.passed)] += change
            if not self.loaded[key]:
                self.loaded.pop(key)
        self.servers += change * row.has_command
        self.versions[row.runs] += change
        if row.has_turn:
            self.versions[row.version] += change
            if not (row.is_down or row.is_absent):
                self.busy += change
                if row.due_ms and not _is_new(row):
                    self.silent[row.target] += change
                    self.silent = +self.silent
            if _is_new(row):
                self.starting[row.target] += change
                self.starting = +self.starting
        if row.runs and not row.is_skipped:
            self.lost += change * (row.is_down and not row.has_successor)
            self.working += change * (row.has_command and not (row.is_down or row.is_absent))
        for version in (row.runs, row.version):
            if not self.versions.get(version, True):
                self.versions.pop(version)

    # -- the versions -----------------------------------------------------------------------------

    @property
    def release(self) -> ReleaseRow | None:
        """The history entry for the version that the reference names now, if there is one."""
        return self.history[-1] if self.history and self.target is not None else None

    @property
    def is_open(self) -> bool:
        """Whether the release is unfinished, or the target is not the last good version."""
        target, good = self.target, self.good
        if self.release is not None and self.release.state != COMPLETE:
            return True
        if target is None or good is None:
            return target is not None
        return not self.is_target((good.version, good.content)) or target.pointer != good.pointer

    def is_target(self, version: Version) -> bool:
        return self.target is not None and version == (self.target.version, self.target.content)

    def is_good(self, version: Version) -> bool:
        """Return whether a version is the last good one, or has been published again with its
        files."""
        if self.is_target(version):
            return self.repeats_good
        return self.good is not None and version[1] == self.good.content

    def _repeats(self, version: int, content: bytes) -> bool:
        """Whether the target has the files and the metadata of this version. Switch commands read
        the metadata, so a version can fail by that alone."""
        target = self.target
        return target is not None and target.content == content and version not in self.unlike

    @property
    def repeats_good(self) -> bool:
        """Whether the target is the last good version, or publishes it again."""
        return self.good is not None and self._repeats(self.good.version, self.good.content)

    @property
    def goes_back(self) -> bool:
        """Whether the target repeats the last good version, or the one before."""
        if self.good is None:
            return False
        return self.repeats_good or self._repeats(self.good.before, self.good.before_content)

    @property
    def is_rollback(self) -> bool:
        """Whether the release goes back, so that it needs no proof and waits for no missing
        server."""
        if not self.features.server_presence or self.release is None:
            return False
        return self.release.is_back and (self.goes_back or self.good is None)

    @property
    def proved(self) -> int:
        """The last version that servers have proved and nobody has undone, or 0. Without servers,
        the last good version may be a later one."""
        if not self.servers:
            if self._proven[0] is not self.history:
                proven = (one.version for one in ways_back(self.history) if one.is_proven)
                self._proven = self.history, next(proven, 0)
            return self._proven[1]
        if self.target is not None and (self.goes_back or self.is_rollback):
            return self.target.version
        return 0 if self.good is None else self.good.version

    @property
    def to_keep(self) -> bytes:
        """The content of the last good version while hosts must keep it beside the target."""
        if not self.features.releases or self.good is None or self.repeats_good:
            return b""
        return self.good.content

    def falls_back(self, row: HostRow | None) -> bool:
        """Whether a member with this row should take the last good version instead of the target.

        A host that runs nothing must not wait for a rollout that may never go on.
        """
        if row is not None and self._begins_with_good(row):
            return True
        if not self.is_stalled or (row is not None and row.runs):
            return False
        return self.is_halted or row is None or not row.is_down

    def _begins_with_good(self, row: HostRow) -> bool:
        """Whether a host without a version must run the last good one before it tries the
        target."""
        waits = row.is_absent or (row.presence == Presence.WAITING and not row.is_down)
        return waits and not row.runs and self.good is not None and not self.goes_back

    def is_due(self, row: HostRow, version: Version) -> bool:
        """Return whether the host with this row may ask to switch to ``version``."""
        return self.is_forward(row, version) or self.is_fallback(row, version)

    def is_forward(self, row: HostRow, version: Version) -> bool:
        """Whether a version is the target, or lies on a lagging host's way to it. A switch to such
        a version needs room under the limit."""
        if self.is_target(version):
            return True
        if not row.is_lagging or self.release is None or self.is_fallback(row, version):
            return False
        return version[0] > row.runs and may_pass(self.history, version[0])

    def is_fallback(self, row: HostRow, version: Version) -> bool:
        good = self.good
        return good is not None and version == good[1:3] and self.falls_back(row)

    # -- the limit --------------------------------------------------------------------------------

    @property
    def is_limited(self) -> bool:
        return self.name in self._limits

    @property
    def is_halted(self) -> bool:
        """Whether a failure on the target has stopped the rollout. That needs a limit."""
        return bool(self.verdicts) and self.is_limited

    @property
    def is_held(self) -> bool:
        """Whether turns wait for the next slices (:mod:`.backlog`)."""
        return self.backlog.holds or bool(self.backlog.retried and self.outdated)

    @property
    def is_stalled(self) -> bool:
        """Whether a new version may have to wait for an operator."""
        return self.is_halted or (bool(self.down) and self.is_limited and not self.goes_back)

    def strictest(self) -> Limit | None:
        """Return the reference's ``--at-once`` limit, which is the lowest among its placements."""
        limits = self._limits.of(self.name)
        return min(limits, key=lambda one: (self._hosts(one), one), default=None)

    def _hosts(self, limit: Limit) -> int:
        if limit.hosts:
            return limit.hosts
        count = self._members.count(self.name)
        if self.features.server_presence and self.servers:
            count = min(count, len(self.present) - self._members.count_gone(self.present))
        return limit.among(count)

    @property
    def limit(self) -> int:
        """The number of servers that may be out of service at once, where 0 means no limit."""
        return min(map(self._hosts, self._limits.of(self.name)), default=0)

    @property
    def has_judges(self) -> bool:
        """Whether a working server may try the target, so that hosts that are down have no say."""
        if not self.features.serving_hosts or self.good is None:
            return False
        return self.working > 0 and self.lost < self.limit

    def _is_safe(self, version: Version) -> bool:
        """Whether any number of new hosts may load this version at once."""
        return self.features.serving_hosts and self.is_good(version)

    @property
    def left_behind(self) -> int:
        """How many busy hosts fell silent on a version from which the release goes back."""
        others = (n for version, n in self.silent.items() if not self.is_target(version))
        return sum(others) if self.is_rollback else 0

    def room(self) -> int:
        """Return how many more healthy hosts may begin to switch to the target, in a rollout with a
        limit."""
        if self.is_halted or self.is_held:
            return 0
        busy = self.busy - sum(n for version, n in self.starting.items() if self._is_safe(version))
        busy -= self.left_behind
        if self.goes_back or self.is_rollback:
            return max(self.limit - busy, 0)
        if self.has_judges:
            return max(self.limit - busy - self.lost, 0)
        rows = [self.rows[peer] for peer in self.down]
        first = [row.peer for row in rows if not row.is_absent]
        empty = sum(row.is_absent and row.runs > 0 and not row.has_successor for row in rows)
        room = self.limit - busy - len(first) - empty
        if room <= 0 or any(self._members.is_member(self.name, peer) for peer in first):
            return 0
        return room

    def may_begin(self, row: HostRow) -> bool:
        """Return whether the queued host with this row would get its turn now."""
        if not self.is_forward(row, row.target):
            return True
        if row.is_absent:
            return self._needs_no_trial(row)
        if not self.is_limited:
            return True
        if row.is_down or (_is_new(row) and self._is_safe(row.target)):
            return not self.is_halted
        ahead: int = self.queue.bisect_left((row.order, row.peer))
        return ahead < self.room()

    def _needs_no_trial(self, row: HostRow) -> bool:
        """Whether a host may take its version without a server. One proof is enough while it lags,
        because no release may complete then."""
        release = latest_of(self.history, row.version) if row.is_lagging else None
        is_proven = release is not None and release.is_proven and not release.host
        return row.version == self.proved or is_proven

    def next_order(self) -> int:
        return _after(self.queue)

    def next_verdict(self) -> int:
        return _after(self.verdicts)

    def newly_called(self) -> list[str]:
        """Return the queued hosts that have gained or lost the right to begin since the last
        call."""
        room = min(self.room(), len(self.queue)) if self.queue else 0
        before, self._called = self._called, self.queue[room - 1] if room else _NOBODY
        low, high = sorted((before, self._called))
        return [peer for _, peer in self.queue.irange(low, high, inclusive=(False, True))]


def _is_new(row: HostRow) -> bool:
    return row.is_exact and not (row.runs or row.is_down or row.is_absent)


def _after(ranks: SortedList[Rank]) -> int:
    order: int = ranks[-1][0] + 1 if ranks else 1
    return order
