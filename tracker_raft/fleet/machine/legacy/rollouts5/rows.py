"""Defines the rows that record turns under cluster version 5, and indexes them for one reference.
Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from typing import Final, NamedTuple

from sortedcontainers import SortedList

from tracker_raft.fleet.machine.rollouts.limits import Limit
from tracker_raft.fleet.protocol.agents import check_host
from tracker_raft.fleet.protocol.turns import ReportTurn, SwitchState, TurnStep
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.table import Row

QUEUED: Final = SwitchState.QUEUED.value
SWITCHING: Final = SwitchState.SWITCHING.value
RETURNING: Final = SwitchState.RETURNING.value
FAILED: Final = SwitchState.FAILED.value
PACE_ID_BYTES: Final = 8

Version = tuple[int, bytes]
"""The number and the content id of a version."""
Rank = tuple[int, str]
"""A position in a queue, and the peer that has it."""
_NOBODY: Final[Rank] = (0, "")


class TurnRow(NamedTuple):
    """A row of ``turns``: one agent that is queued, switches or has failed."""

    name: str
    peer: str
    version: int
    content: bytes
    host: str
    state: str
    order: int
    """The host's position among the queued hosts of its reference, or among the failures. 0 means
    that it retries, and goes first."""
    paces: bytes = b""
    """The ids of the ``--at-once`` limits that the host waits for or counts against, sorted and
    concatenated."""
    asks: int = 0
    """The number of times that the host was queued. Each time changes its assignments, so the agent
    also notices the next invitation to ask."""
    message: str = ""
    previous: int = 0
    is_cleared: bool = False
    """Whether a retry or another version has cleared the failure while the host is still rolling
    back."""
    serial: int = 0
    """The sequence number of the last report from the agent's current process."""

    @property
    def target(self) -> Version:
        return self.version, self.content

    @property
    def rank(self) -> Rank:
        return self.order, self.peer

    @property
    def pace_ids(self) -> list[bytes]:
        starts = range(0, len(self.paces), PACE_ID_BYTES)
        return [self.paces[at : at + PACE_ID_BYTES] for at in starts]

    @property
    def has_turn(self) -> bool:
        return self.state in (SWITCHING, RETURNING)

    @property
    def is_failure(self) -> bool:
        return self.state in (RETURNING, FAILED) and not self.is_cleared

    def abandoned(self) -> TurnRow | None:
        """Return the row that remains when the agent is gone. Only a failure remains."""
        return self._replace(state=FAILED, paces=b"", serial=0) if self.is_failure else None

    def cleared(self) -> TurnRow | None:
        """Return the row that remains when the rollout begins again. Only a running turn
        remains."""
        if self.state == RETURNING:
            return self._replace(is_cleared=True)
        return self if self.state == SWITCHING else None


class Line:
    """The queued, switching and failed hosts of one reference. Queued hosts and failures concern
    the ``present`` version."""

    def __init__(self, present: Version | None) -> None:
        self.present = present
        self.rows: dict[str, TurnRow] = {}
        self.queued: SortedList[Rank] = SortedList()
        self.failures: SortedList[Rank] = SortedList()
        self.switching = 0
        """The number of hosts that have a turn to switch."""
        self._taken: Counter[bytes] = Counter()
        """The number of hosts that have a turn, by the id of the limit that they count against."""
        self._queues: dict[bytes, SortedList[Rank]] = {}
        self._called: dict[bytes, Rank] = {}
        """The last queued host that each limit has room for, by the limit's id."""

    def add(self, row: TurnRow) -> None:
        self.rows[row.peer] = row
        if row.state == QUEUED:
            self.queued.add(row.rank)
            for pace in row.pace_ids:
                if pace not in self._queues:
                    self._queues[pace] = SortedList()
                self._queues[pace].add(row.rank)
        if row.is_failure:
            self.failures.add(row.rank)
        if row.has_turn:
            self.switching += 1
            self._taken.update(row.pace_ids)

    def remove(self, row: TurnRow) -> None:
        del self.rows[row.peer]
        if row.state == QUEUED:
            self.queued.remove(row.rank)
            for pace in row.pace_ids:
                self._queues[pace].remove(row.rank)
                if not self._queues[pace]:
                    del self._queues[pace]
        if row.is_failure:
            self.failures.remove(row.rank)
        if row.has_turn:
            self.switching -= 1
            self._taken -= Counter(row.pace_ids)

    def has_place(self, pace: bytes, limit: int, rank: Rank) -> bool:
        """Whether a place is free after all hosts that are queued before ``rank`` have theirs."""
        before: int = self._queues[pace].bisect_left(rank) if pace in self._queues else 0
        return not self.failures and self._taken[pace] + before < limit

    def waits_for(self, pace: bytes) -> bool:
        return pace in self._queues

    def call(self, limits: dict[bytes, int]) -> list[str]:
        """Return the queued hosts for which :meth:`has_place` has changed since the last call.
        ``limits`` gives the number of hosts for each limit that has a queue."""
        before, self._called, changed = self._called, {}, list[str]()
        for pace, limit in limits.items():
            queue = self._queues[pace]
            free = 0 if self.failures else min(limit - self._taken[pace], len(queue))
            self._called[pace] = queue[free - 1] if free > 0 else _NOBODY
            low, high = sorted((before.get(pace, _NOBODY), self._called[pace]))
            changed += [peer for _, peer in queue.irange(low, high, inclusive=(False, True))]
        return changed


def pace_id(pace: Limit) -> bytes:
    """Return a short id that tells a reference's limits apart. It hashes the selector, which may be
    long."""
    return blake2b(pace.on.encode(), digest_size=PACE_ID_BYTES).digest()


def next_order(ranks: SortedList[Rank]) -> int:
    order: int = ranks[-1][0] + 1 if ranks else 1
    return order


def carried(rows: Iterable[Row]) -> Iterator[Row]:
    """Return the rows that a restored cluster inherits: only failures. It has no leases, but its
    halts hold."""
    return filter(None, (TurnRow(*row).abandoned() for row in rows))


def check_turn(*fields: object) -> None:
    if len(fields) != len(TurnRow._fields):
        raise ValueError(f"a turn with {len(fields)} fields")
    row = TurnRow._make(fields)
    switch = row.peer, 1, row.name, row.version, row.content
    ReportTurn(*switch, TurnStep.ASK, row.message, row.previous, row.serial)
    check_host(row.host)
    SwitchState(row.state)
    row_checks.numbers(row.order, row.asks)
    row_checks.indices(row.order, row.asks)
    if type(row.paces) is not bytes or len(row.paces) % PACE_ID_BYTES:
        raise ValueError("a turn with invalid paces")
    if row.pace_ids != sorted({*row.pace_ids}):
        raise ValueError("a turn whose paces are not in order")
    if type(row.is_cleared) is not bool or (row.is_cleared and row.state != RETURNING):
        raise ValueError("a cleared turn whose host does not return")
