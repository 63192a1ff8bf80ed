"""Goes over the demands after a change that may give other choices. Pure.

One change can affect all demands, but one log entry must not take long. So a pass runs in slices at
the end of entries, and its position is replicated. Without a change, no pass runs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Final, NamedTuple

from tracker_raft.fleet.machine.copies.demands import Demand, DemandTable
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.protocol.fields import check_int

SLICE_AGENTS: Final = 2_000
"""A slice ends once it has examined this many agents."""
SLICE_GAP_MS: Final = 100
UNMET, ALL = 1, 2
"""The scopes of a repair pass: only the unmet demands, or all demands."""
DEMAND_COST: Final = 10
"""The base cost of visiting one demand, in units of one examined agent."""


class _Pass(NamedTuple):
    """The replicated position of a running pass over the demands."""

    name: str
    on: str
    """The selector of the last demand that the pass has visited. With ``name`` it forms that
    demand's key."""
    scope: int
    next_scope: int
    """The scope of the pass that is queued behind this one, or 0 if there is none."""
    due_ms: int


class Passes:
    """Visits the demands in slices over several log entries. It runs one pass at a time, and queues
    at most one more."""

    def __init__(self, kind: str, digest: Digest, demands: DemandTable) -> None:
        self._kind = kind
        self._digest = digest
        self._demands = demands
        self._pass: _Pass | None = None

    @property
    def due_ms(self) -> int | None:
        return None if self._pass is None else self._pass.due_ms

    def begin(self, now_ms: int, scope: int = UNMET) -> None:
        """Start or queue a pass over the demands in ``scope``, after a change that may give other
        choices."""
        if not (self._demands.all if scope == ALL else self._demands.unmet):
            return
        running = self._pass
        if running is None:
            self._move(_Pass("", "", scope, 0, now_ms + SLICE_GAP_MS))
        elif running.name:
            self._move(running._replace(next_scope=max(running.next_scope, scope)))
        else:
            self._move(running._replace(scope=max(running.scope, scope)))

    def run(self, now_ms: int, visit: Callable[[Demand], int]) -> None:
        """Run a slice if it is due. ``visit`` gets each demand and returns the work for it."""
        running = self._pass
        if running is None or now_ms < running.due_ms:
            return
        keys = self._demands.all if running.scope == ALL else self._demands.unmet
        after = keys.irange(running[:2], inclusive=(False, True))
        work = 0
        for name, on in [*islice(after, SLICE_AGENTS // DEMAND_COST)]:
            work += visit(self._demands.all[name, on])
            if work >= SLICE_AGENTS:
                self._move(running._replace(name=name, on=on, due_ms=now_ms + SLICE_GAP_MS))
                return
        self._move(None)
        if running.next_scope:
            self.begin(now_ms, running.next_scope)

    def _move(self, to: _Pass | None) -> None:
        if self._pass is not None:
            self._digest.remove(self._kind, *self._pass)
        self._pass = to
        if to is not None:
            self._digest.add(self._kind, *to)

    def table(self) -> Table:
        """Describe the snapshot table that holds the running pass, if there is one."""
        check = row_checks.each(_check_pass)
        return Table(self._kind, self._kind, lambda _: 0, self._rows_after, check, self._load, None)

    def _rows_after(self, key: int | None) -> Iterator[tuple[int, Row]]:
        if key is None and self._pass is not None:
            yield 0, self._pass

    def _load(self, rows: Iterable[Any]) -> None:
        for row in rows:
            self._move(_Pass(*row))


def _check_pass(name: str, on: str, scope: int, next_scope: int, due_ms: int) -> None:
    if type(name) is not str or type(on) is not str:
        raise ValueError("a pass that is at no demand")
    check_int("scope", scope, UNMET, ALL)
    check_int("next_scope", next_scope, 0, ALL)
    row_checks.numbers(due_ms)
