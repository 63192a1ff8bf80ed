"""The rows of the table of turns, and the indexes of those of one reference. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from typing import Final, NamedTuple

from sortedcontainers import SortedList

from tracker_raft.machine.placement.rollouts.limits import Limit
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.table import Row
from tracker_raft.protocol.agents import check_host
from tracker_raft.protocol.turns import ReportTurn, SwitchState, TurnStep

QUEUED: Final = SwitchState.QUEUED.value
SWITCHING: Final = SwitchState.SWITCHING.value
RETURNING: Final = SwitchState.RETURNING.value
FAILED: Final = SwitchState.FAILED.value
PACE_ID_BYTES: Final = 8

Version = tuple[int, bytes]
"""Number and content."""
Rank = tuple[int, str]
"""Order and peer."""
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
    """Among the queued rows of its reference, or among the failures. 0: it tries again, first."""
    paces: bytes = b""
    """The ids of the paces that it waits for or counts against, in order and joined."""
    asks: int = 0
    """Times it was queued. Each changes its assignments, so the next "ask now" is a change too."""
    message: str = ""
    previous: int = 0
    is_cleared: bool = False
    """The host still returns, but a retry or another version has cleared its failure."""
    serial: int = 0
    """Of the agent's last report in its present run."""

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
        """What is left of it without its agent."""
        return self._replace(state=FAILED, paces=b"", serial=0) if self.is_failure else None

    def cleared(self) -> TurnRow | None:
        """What is left of it when its rollout begins again."""
        if self.state == RETURNING:
            return self._replace(is_cleared=True)
        return self if self.state == SWITCHING else None


class Line:
    """The rows of one reference. Queued rows and failures are for the ``present`` version."""

    def __init__(self, present: Version | None) -> None:
        self.present = present
        self.rows: dict[str, TurnRow] = {}
        self.queued: SortedList[Rank] = SortedList()
        self.failures: SortedList[Rank] = SortedList()
        self.switching = 0
        """Hosts that have a turn."""
        self._taken: Counter[bytes] = Counter()
        """The same by pace."""
        self._queues: dict[bytes, SortedList[Rank]] = {}
        self._called: dict[bytes, Rank] = {}
        """For each pace, the last queued host for which it has a free place."""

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
        """The queued hosts for which :meth:`has_place` has changed since the last call. ``limits``:
        of each pace that has a queue."""
        before, self._called, changed = self._called, {}, list[str]()
        for pace, limit in limits.items():
            queue = self._queues[pace]
            free = 0 if self.failures else min(limit - self._taken[pace], len(queue))
            self._called[pace] = queue[free - 1] if free > 0 else _NOBODY
            low, high = sorted((before.get(pace, _NOBODY), self._called[pace]))
            changed += [peer for _, peer in queue.irange(low, high, inclusive=(False, True))]
        return changed


def pace_id(pace: Limit) -> bytes:
    """Tells the paces of a reference apart in the rows. A selector may be long."""
    return blake2b(pace.on.encode(), digest_size=PACE_ID_BYTES).digest()


def next_order(ranks: SortedList[Rank]) -> int:
    order: int = ranks[-1][0] + 1 if ranks else 1
    return order


def carried(rows: Iterable[Row]) -> Iterator[Row]:
    """A cluster that is restored from a backup has no leases, but its halts hold."""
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
