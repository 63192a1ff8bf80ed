"""Finds the agents that are late with a kept version, from cluster version 9 on. Pure.

:mod:`tracker_raft.support.lateness` has the rule, and :mod:`.choice` chooses the spare. The agents
that are chosen for a version *race* until it has its copies.

Rules
-----
* An agent shows progress by reporting a rate or a copy, for any content. Its clock begins when it
  is chosen. One that restarts during its race is late at once.
* The only racer for a published version, as in a drain, is compared with the last large copy that
  any agent has finished.
* No spare begins while all racers are silent, because the fault is then the source's or the
  trackers'. None begins for a copy that has counted before, so a restart moves nothing.
* Spares share a budget: a few at once, then one for 20 finished copies or for ten minutes. A spare
  that wins costs nothing.
* An agent that is still late when its spare wins is marked. It ranks last for a time that doubles,
  or until it finishes a copy in time. Marks count for nothing if over a third of the agents have
  one.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from enum import IntEnum
from heapq import nsmallest
from itertools import takewhile
from typing import TYPE_CHECKING, Final

from tracker_raft.fleet.machine.agents.table import AgentRow
from tracker_raft.fleet.machine.copies.conditions import Deadlines, check_peer_and_number
from tracker_raft.fleet.machine.copies.demands import Demand
from tracker_raft.fleet.protocol.agents import FetchState
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.fields import check_int, split_reference
from tracker_raft.support.lateness import (
    BEAT_S,
    PATIENCE_BYTES,
    PATIENCE_S,
    is_slow,
    patience_s,
    time_for,
)

if TYPE_CHECKING:
    from tracker_raft.fleet.machine.copies.state import CopyState

PATIENCE_MS: Final = round(PATIENCE_S * 1000)
OLDER_PATIENCES: Final = 4
"""Agents before release 0.8.0 report seldom, and not while they hash."""
SPARE_MS: Final = 600_000
"""The cost of a spare, as the time in which the budget regains it."""
BURST, COPIES_PER_SPARE = 4, 20
MARK_MS, DOUBLINGS_MAX = 300_000, 5
SIBLING_PERCENT: Final = 25
"""How far a sibling must be before its time is estimated."""
FASTEST_BYTES_S: Final = 1e9
"""A sibling that was faster than this had most of the files already."""
LOOKED_AT_MAX: Final = 32


class Racer(IntEnum):
    """The state of an agent for which a spare has begun."""

    LATE = 1
    RECOVERED = 2
    BEATEN = 3


class Spares:
    def __init__(self, digest: Digest, state: CopyState) -> None:
        self.now_ms = 0
        self._state = state
        self._awaited, self._marked = Deadlines("awaited", digest), Deadlines("late", digest)
        self._times = KeyedRows[int]("times_late", digest)
        self._began = KeyedRows[int]("races", digest)
        self._took = KeyedRows[int]("race_times", digest)
        self._racers = KeyedRows[int]("late_racers", digest)
        self._usual = KeyedRows[int]("copy_rate", digest)
        self._budget = KeyedRows[int]("spares", digest)

    # -- for the choice ---------------------------------------------------------------------------

    def lacks(self, demand: Demand, peer: str) -> bool:
        return peer not in demand.holding or self._state.checks.owes(demand, peer)

    def ranks_last(self, demand: Demand, peer: str, *, holds: bool) -> bool:
        if not demand.is_kept or (holds and not self._state.checks.owes(demand, peer)):
            return False
        return bool(self._racers.get(demand.name, peer)) or self.marked_until_ms(peer) > 0

    def is_unproved(self, demand: Demand, peer: str) -> bool:
        """Whether a holder cannot beat a late agent yet, because it has not hashed its copy."""
        return self._state.checks.owes(demand, peer) and bool(self._of(demand))

    def marked_until_ms(self, peer: str) -> int:
        """Return the end of an agent's mark, or 0 if it has none that counts."""
        return self._marked.get(peer) if 3 * len(self._marked) <= len(self._state.agents) else 0

    def expect(self, demand: Demand) -> None:
        """Start the clocks of a demand's racers, unless they run."""
        if not (self._state.features.spares and demand.is_kept):
            return
        for peer in self._racing(demand):
            if not self._awaited.get(peer) and not self._racers.get(demand.name, peer):
                self._awaited.put(peer, self._end_of_patience(peer, math.inf))
            if peer not in demand.holding and self._began.get(demand.name) is None:
                self._began.put((demand.name,), self.now_ms)

    def decide(self, demand: Demand) -> bool:
        """Mark the late agents of a demand that has its copies without them. Return whether there
        are any."""
        late = [p for p, one in self._of(demand) if one == Racer.LATE and self.lacks(demand, p)]
        for peer in late:
            self._racers.put((demand.name, peer), Racer.BEATEN.value)
            self._charge(-SPARE_MS)
            if not self._marked.get(peer):
                times = self._times.get(peer) or 0
                self._marked.put(peer, self.now_ms + (MARK_MS << times))
                self._times.put((peer,), min(times + 1, DOUBLINGS_MAX))
        return bool(late)

    # -- what happens -----------------------------------------------------------------------------

    def reported(self, before: AgentRow, agent: AgentRow) -> list[bytes]:
        """Take an agent's report, and return the contents that need a spare now."""
        fetches = [one for one in agent.about.reports if one.state == FetchState.FETCHING]
        moves = self._state.checks.is_able(agent.peer) or agent.reports != before.reports
        if not (moves and any(o.rate_bytes_s for o in fetches)):
            return []
        self.progressed(agent.peer, sum(one.rate_bytes_s for one in fetches))
        due, of_content = list[bytes](), self._state.demands.of_content
        for demand in (one for said in fetches for one in of_content(said.content) if one.is_kept):
            self.expect(demand)
            for one in filter(None, map(self._state.agents.live, self._racing(demand))):
                if self._is_slow(demand, one):
                    due += self._fall_late(demand, one.peer)
                elif one is agent and self._racers.get(demand.name, one.peer) == Racer.LATE:
                    self._racers.put((demand.name, one.peer), Racer.RECOVERED.value)
        return due

    def progressed(self, peer: str, bytes_s: float = math.inf) -> None:
        owes = self._state.features.spares and any(self._owed_by(peer))
        self._awaited.put(peer, self._end_of_patience(peer, bytes_s) if owes else None)

    def gained(self, demand: Demand, peer: str) -> None:
        """Note that a chosen agent's copy has begun to count."""
        if demand.is_kept and (began_ms := self._began.get(demand.name)) is not None:
            if self._took.get(demand.name) is None and peer != demand.apart:
                self._took.put((demand.name,), self.now_ms - began_ms)
                bytes_s = demand.size * 1000 / max(self.now_ms - began_ms, 1)
                if demand.size >= PATIENCE_BYTES:
                    self._usual.put((), max(round(bytes_s), 1))
                for other in filter(self._awaited.get, self._racing(demand)):
                    end_ms = self._end_of_patience(other, bytes_s)
                    self._awaited.put(other, min(self._awaited.get(other), end_ms))
            spent_s, took_ms = (self.now_ms - began_ms) / 1000, self._took.get(demand.name)
            is_slower = took_ms is not None and is_slow(spent_s, took_ms / 1000)
            if not self._racers.get(demand.name, peer) and not is_slower:
                self.forget(peer)
            self._charge(-SPARE_MS // COPIES_PER_SPARE)
            self._end_race(demand)

    def checked(self, contents: Iterable[bytes]) -> None:
        for demand in (one for each in contents for one in self._state.demands.of_content(each)):
            if demand.is_kept:
                self._end_race(demand)

    def dismissed(self, demand: Demand, peer: str) -> None:
        if demand.is_kept:
            self._racers.put((demand.name, peer), None)
            self._end_race(demand)

    def forget(self, peer: str) -> None:
        self._marked.put(peer, None)
        self._times.put((peer,), None)

    @property
    def due_ms(self) -> int | None:
        return min(filter(None, (self._awaited.due_ms, self._marked.due_ms)), default=None)

    def expire(self) -> tuple[list[bytes], bool]:
        """Return the contents that need a spare now, and whether a mark has ended."""
        due = [one for peer in self._awaited.expire(self.now_ms) for one in self._stopped(peer)]
        return due, bool(self._marked.expire(self.now_ms))

    def restarted(self, peer: str) -> list[bytes]:
        """Return the contents that need a spare because an agent has restarted."""
        return self._stopped(peer) if self._awaited.get(peer) else []

    def _stopped(self, peer: str) -> list[bytes]:
        due = list[bytes]()
        for demand in nsmallest(LOOKED_AT_MAX, self._owed_by(peer), key=lambda one: one.key):
            if peer in self._racing(demand) and self._has_working_sibling(demand, peer):
                due += self._fall_late(demand, peer)
        return due

    # -- the measure ------------------------------------------------------------------------------

    def _owed_by(self, peer: str) -> Iterable[Demand]:
        yield from self._state.demands.lacked_by(peer)
        yield from self._state.checks.owed_by(peer)

    def _racing(self, demand: Demand) -> list[str]:
        state = self._state
        lacking = (one for one in sorted(demand.chosen) if self.lacks(demand, one))
        agents = filter(None, (state.agents.live(o) for o in lacking if o not in demand.marks))
        return [o.peer for o in agents if not state.failures.has(o, state.next_content(demand, o))]

    def _end_of_patience(self, peer: str, bytes_s: float) -> int:
        patiences = 1 if self._state.checks.is_able(peer) else OLDER_PATIENCES
        return self.now_ms + round(patiences * patience_s(bytes_s) * 1000)

    def _has_working_sibling(self, demand: Demand, peer: str) -> bool:
        """Whether another racer has finished or has just shown progress, or there is none."""
        others = [one for one in self._racing(demand) if one != peer]
        is_fresh = (self._awaited.get(one) > self.now_ms + BEAT_S * 1000 for one in others)
        return not others or self._took.get(demand.name) is not None or any(is_fresh)

    def _is_slow(self, demand: Demand, agent: AgentRow) -> bool:
        """Both the agent's share so far and its present rate must say so. The first counts the time
        in its queue, and the second misses a piece that is on its way."""
        began_ms, said = self._began.get(demand.name), agent.reports.get(demand.content)
        if began_ms is None or said is None or self.now_ms < began_ms + PATIENCE_MS:
            return False
        spent_s, rest = (self.now_ms - began_ms) / 1000, (100 - said.percent) / 100
        rate = sum(one.rate_bytes_s for one in agent.about.reports)
        rest_s = min(spent_s * rest * 100 / (said.percent + 1), time_for(demand.size * rest, rate))
        return is_slow(rest_s, self._sibling_s(demand, spent_s))

    def _sibling_s(self, demand: Demand, spent_s: float) -> float:
        """Return the time that the best racer needs for its whole copy."""
        agents = filter(
            None, (self._state.agents.live(o) for o in demand.chosen if o != demand.apart)
        )
        reports = filter(None, (one.reports.get(demand.content) for one in agents))
        percent = max((one.percent for one in reports), default=0)
        whole_s = spent_s * 100 / percent if percent >= SIBLING_PERCENT else math.inf
        if (took_ms := self._took.get(demand.name)) is not None:
            whole_s = took_ms / 1000
        elif not demand.is_staged and len(self._racing(demand)) == 1:
            whole_s = time_for(demand.size, self._usual.get() or 0)
        return max(whole_s, demand.size / FASTEST_BYTES_S)

    # -- the budget -------------------------------------------------------------------------------

    def _fall_late(self, demand: Demand, peer: str) -> list[bytes]:
        """Let a spare begin if it may, and then return its content."""
        state, before = self._state, self._racers.get(demand.name, peer)
        if before == Racer.RECOVERED:
            self._racers.put((demand.name, peer), Racer.LATE.value)
        if before or self.marked_until_ms(peer) or len(self._of(demand)) >= demand.copies:
            return []
        has_source = demand.is_staged or state.swarm.is_seeded(demand.content)
        is_needed = not demand.is_covered_by(state.checks.confirmed(demand))
        can_pay = (self._budget.get() or 0) <= self.now_ms + (BURST - 1) * SPARE_MS
        if not (has_source and is_needed and can_pay and len(state.agents) > len(demand.chosen)):
            return []
        self._charge(SPARE_MS)
        self._racers.put((demand.name, peer), Racer.LATE.value)
        return [demand.content]

    def _charge(self, cost_ms: int) -> None:
        """The budget is the time at which it is full again."""
        full_ms = max(self._budget.get() or 0, self.now_ms) + cost_ms
        self._budget.put((), full_ms if full_ms > self.now_ms else None)

    def _of(self, demand: Demand) -> list[tuple[str, int]]:
        rows = (row for _, row in self._racers.after((demand.name,)))
        own = takewhile(lambda row: row[0] == demand.name, rows) if demand.is_kept else ()
        return [(peer, racer) for _, peer, racer in own]

    def _end_race(self, demand: Demand) -> None:
        if not any(self.lacks(demand, one) for one in demand.chosen):
            self._began.put((demand.name,), None)
            self._took.put((demand.name,), None)
            for peer, _ in self._of(demand):
                self._racers.put((demand.name, peer), None)

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``awaited`` and ``late`` (peer, until_ms), ``times_late``
        (peer, count), ``races`` (NAME@vN, began_ms), ``race_times`` (NAME@vN, took_ms),
        ``late_racers`` (NAME@vN, peer, :class:`Racer`), ``copy_rate`` (bytes_s) and ``spares``
        (full_ms)."""
        return (
            *(one.table() for one in (self._awaited, self._marked)),
            self._times.table(_check_times),
            *(one.table(_check_race) for one in (self._began, self._took)),
            self._racers.table(_check_racer),
            *(
                one.table(lambda value: row_checks.numbers(value))
                for one in (self._usual, self._budget)
            ),
        )


def _check_times(peer: str, times: int) -> None:
    check_peer_and_number(peer, check_int("times", times, 1, DOUBLINGS_MAX))


def _check_race(versioned: str, time_ms: int) -> None:
    split_reference(versioned)
    row_checks.numbers(time_ms)


def _check_racer(versioned: str, peer: str, racer: int) -> None:
    split_reference(versioned)
    check_peer_and_number(peer, check_int("racer", racer, min(Racer), max(Racer)))
