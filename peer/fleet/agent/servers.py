"""Gives the workers of one placed reference their orders, and says what they show. Pure.

All workers of a reference are its *server*. :mod:`peer.fleet.agent.trial` judges its switches.

Rules
-----
* A server without workers is *absent*, however they have left. That says nothing about a version.
  After a start of the agent it is unknown for a while, and takes no turn.
* A short gap between two workers is no absence. A switch that may prove a version waits it out.
* A server is *lost* if a switch has cost it a worker, and none has a version. It counts as down
  until one serves again.
* Between switches, it is also down while a worker has refused or hangs, and in a crash loop.
* A worker without a version begins with the one that its host runs. Once its program has loaded
  the version of a switch, it begins with that instead, and the switch does not wait for it.
* The first workers are *held* for a while if their host is about to get a better version.
* A parent gets a new version only when one of its serving children has loaded it, or all have
  left. So a version that kills or hangs them spares the process that replaces them.
* The end of a forked child whose parent is a worker is no death, unless that child serves.
* Each load has the time limit. A worker that has exceeded it *hangs*. Until it answers, nothing
  waits for it again.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from enum import Enum
from typing import Final

from peer.fleet.agent.crash_loops import CrashLoops
from peer.fleet.agent.switch_commands import NO_SERVER, Evidence, Sight, Terms
from peer.fleet.agent.switching import Start, is_same
from peer.fleet.agent.trial import SOAK_S, Trial
from peer.fleet.agent.worker import AWAY_S, Worker
from peer.fleet.agent_socket.events import Order
from tracker_raft.fleet.protocol.presence import Presence, ServerReport, programs_text
from tracker_raft.protocol.records import FileRecord

GAP_S: Final = 2.0
"""The trackers hear nothing of a shorter gap between two workers."""
HOLD_S: Final = 8.0
"""How long workers are held while no fetch runs. After 10 s they would choose for themselves."""


class Mark(Enum):
    """What the next run of the agent must know of a server."""

    PRESENT = b""
    ABSENT = b"absent"
    LOST = b"lost"
    RETIRED = b"retired"


class Server:
    """The workers of one reference, which have ``limit_s`` for a load. Times are monotonic.
    ``has_shell`` says whether a shell command stands for another server beside them."""

    def __init__(
        self,
        limit_s: float,
        now_s: float,
        mark: Mark = Mark.ABSENT,
        has_shell: Callable[[], bool] = lambda: False,
    ) -> None:
        self._limit_s, self.is_retired, self.has_shell = limit_s, mark is Mark.RETIRED, has_shell
        self.workers: dict[str, Worker] = {}
        self.running: FileRecord | None = None
        self.left: dict[str, float] = {}
        """When each program has left. Reports name it until the second switch after that."""
        self._trial: Trial | None = None
        self._crashes = CrashLoops(self.workers.values(), has_shell)
        self._is_expected = self._has_served = mark is Mark.PRESENT
        self._absent_s = now_s + AWAY_S * self._is_expected
        self._hurt_s = now_s if mark is Mark.LOST else None
        self._orders, self._switched_s, self._named_s = 0, now_s, -math.inf
        self._bare_s = now_s
        """When the server has begun, or last lost a worker that had a version."""
        self._gap_ends_s = -math.inf
        """Until when the successor of the last worker that left may be on its way."""
        self._start, self._held_s = Start.AT_ONCE, now_s
        self._spared: dict[str, Worker] = {}
        """The parents that wait for a child to try the version of the switch, by id."""

    # -- what happens -----------------------------------------------------------------------------

    def admit(self, worker: Worker, now_s: float, start: Start = Start.AT_ONCE) -> None:
        """Give a worker its first order, and another one once the host has a version for it."""
        if is_new := worker.id not in self.workers:
            if self._is_absent(now_s):
                self._has_served, self._bare_s = False, now_s
            if not self.workers:
                self._hold(start, now_s)
            self.workers[worker.id], worker.joined_s = worker, now_s
            self.is_retired = self._is_expected = False
            self.left.pop(worker.program, None)
            self._crashes.joined(worker)
        if now_s < self._held_s:
            worker.order = Order(worker.id)
        elif is_new or (worker.order.record is None and self.running is not None):
            is_tried = self._trial is not None and worker.program in self._trial.programs
            is_late = is_tried and worker.is_bare and not worker.parent
            self._order(worker, now_s, is_awaited=not is_late)

    def _hold(self, start: Start, now_s: float) -> None:
        if self._crashes.on(self.running, now_s):
            start &= Start.WITH_FIX
        else:
            start &= Start.WITH_PROVED if self._hurt_s is None else Start.AT_ONCE
        self._start, self._held_s = start, now_s + HOLD_S * bool(start and self._trial is None)

    def hold_on(self, now_s: float) -> None:
        """Go on holding the workers, because their version is on its way."""
        if self._waits(now_s):
            self._held_s = now_s + HOLD_S

    def _waits(self, now_s: float) -> bool:
        return bool(self.workers) and self._start is Start.WITH_PROVED and now_s < self._held_s

    def _order(self, worker: Worker, now_s: float, *, is_awaited: bool = True) -> None:
        trial = self._trial
        self._orders, record = self._orders + 1, self.running if trial is None else trial.record
        is_back = trial is not None and trial.terms.is_back
        is_unfit = is_back or self._crashes.is_suspect(self.running, worker, now_s)
        first = self.running if is_awaited and not is_unfit else record
        worker.first = worker.first or first or record
        worker.order = Order(worker.id, self._orders, record, trial is not None, first)
        worker.verdict, worker.is_awaited = None, is_awaited
        if worker.loads is None and record is not None:
            is_bare = worker.is_bare and worker.loaded is None
            loads = 2 if is_bare and first is not None and not is_same(first, record) else 1
            worker.loads = record.version, now_s + loads * self._limit_s
        elif worker.loads and now_s < worker.loads[1]:
            version, due_s = worker.loads  # it ends that load first
            worker.loads = version, min(due_s, now_s + self._limit_s) + self._limit_s
        worker.wake()

    def report(self, worker: Worker, number: int, failure: str, now_s: float) -> None:
        if worker.order.number != number:
            return
        if self._trial is not None and worker.id not in self._spared:
            self._trial.answered(worker, failure, now_s)
        worker.verdict, worker.loads = failure, None
        self._has_served |= not failure
        if not failure and not is_same(worker.loaded, worker.order.record):
            worker.loaded, worker.loaded_s = worker.order.record, now_s
        self._order_parent(worker, now_s)

    def _order_parent(self, child: Worker, now_s: float) -> None:
        if child.serves and self._trial is not None and not self._trial.failure:
            for one in [*self._spared.values()]:
                if one.process == child.parent:
                    self._order(self._spared.pop(one.id), now_s)

    def lose(self, worker: Worker, now_s: float, *, has_closed: bool, gap_s: float = GAP_S) -> None:
        """Without a worker, the server is absent after ``gap_s``."""
        self._recover(now_s)
        if self.workers.pop(worker.id, None) is None:
            return
        self._spared.pop(worker.id, None)
        self._bare_s = now_s if worker.loaded else self._bare_s
        self._absent_s, others = now_s + gap_s, self.workers.values()
        self._gap_ends_s = now_s + GAP_S
        if all(one.program != worker.program for one in others):
            self.left[worker.program] = now_s
        for child in (one for one in others if has_closed and one.parent == worker.process):
            child.is_left_over = True
        is_helper = not worker.serves and any(one.process == worker.parent for one in others)
        has_died = not (has_closed or is_helper or worker.is_left_over)
        self._crashes.left(worker, now_s, has_died=has_died, in_turn=self._trial is not None)
        if (trial := self._trial) is not None:
            is_suspect = self._crashes.is_suspect(worker.version, worker, now_s)
            trial.lost(worker, now_s, has_died=has_died, had_suspect=is_suspect)
            siblings = (one for one in others if one.serves and one.parent == worker.parent)
            if all(one.joined_s > trial.began_s for one in siblings):
                self._order_parent(worker, now_s)

    def write_off(self) -> None:
        """Stop counting on the programs that have left."""
        self._hurt_s, self._is_expected, self.left = None, False, {}
        if not self.workers:
            self._crashes = CrashLoops(self.workers.values(), self.has_shell)

    # -- a switch ---------------------------------------------------------------------------------

    def begin(self, record: FileRecord, now_s: float, terms: Terms, *, is_return: bool) -> None:
        workers = self.workers.values()
        self._recover(now_s)
        self._crashes.before_switch(now_s)
        terms = terms._replace(has_shell=self.has_shell())
        if is_return:
            self.running, terms = record, terms._replace(is_back=True)
        elif workers:
            self._named_s, self._switched_s = self._switched_s, now_s
        are_known = (self._crashes.has_served(one, now_s) for one in workers)
        has_served = any(are_known) or (self._is_expected and not self._is_absent(now_s))
        self._trial = Trial(
            record, self.running, terms, workers, self._limit_s, now_s, has_served=has_served
        )
        is_interrupted = is_return and not terms.is_proved
        self._trial.has_hurt = is_interrupted and has_served and not workers  # the host has died
        self._held_s = now_s
        parents = {one.parent for one in workers if one.serves and not terms.is_back}
        for worker in workers:
            if worker.process in parents and worker.verdict == "" and not worker.serves:
                self._spared[worker.id] = worker
            else:
                self._order(worker, now_s)

    def want(self, is_wanted: bool) -> bool:
        """Note whether the host is still assigned a version. Return whether a switch must know."""
        if self._trial is None or self._trial.is_wanted == is_wanted:
            return False
        self._trial.is_wanted = is_wanted
        return True

    def outcome(self, now_s: float) -> str | float:
        """See :meth:`Trial.outcome`."""
        trial = self._trial
        assert trial is not None
        if self.is_retired and not trial.failure:
            return NO_SERVER
        is_excused = trial.terms.is_back and not trial.is_repeat
        if not is_excused and (loop := self._crashes.on(trial.record, now_s)):
            trial.has_hurt |= not (trial.terms.is_proved or trial.terms.is_back)
            return loop
        outcome = trial.failure or self._hanging(now_s) or trial.outcome(now_s)
        is_unproved = trial.is_wanted and not (trial.terms.is_proved or trial.terms.is_back)
        is_in_gap = outcome == NO_SERVER and is_unproved and now_s < self._gap_ends_s
        return self._gap_ends_s if is_in_gap else outcome

    def end(self, now_s: float, *, has_succeeded: bool) -> None:
        trial, self._trial = self._trial, None
        assert trial is not None
        self._spared.clear()
        if trial.has_hurt and (trial.terms.is_back or not has_succeeded):
            self._hurt_s = now_s
        if has_succeeded:
            self.running = trial.record
            self._crashes.switched(trial.record)

    def _hanging(self, now_s: float) -> str:
        for one in self.workers.values():
            if one.loads is not None and now_s >= one.loads[1]:
                cure = "Restart it, or raise --switch-timeout if its load is only slow"
                if one.parent and not one.serves:
                    cure = "If forked children need no model, pass children=False to follow()"
                lacks = f"lacks v{one.loads[0]} after {self._limit_s:g} s"
                return f"{one.name} is still in load(), and {lacks}. {cure}"
        return ""

    # -- between switches -------------------------------------------------------------------------

    def _recover(self, now_s: float) -> None:
        """Forget the harm of a switch once a worker has served for a moment."""
        if self._hurt_s is None or self._trial or self._crashes.on(self.running, now_s):
            return
        known = (one for one in self.workers.values() if self._crashes.has_served(one, now_s))
        since_s = [max(one.loaded_s, self._hurt_s) for one in known if one.loaded]
        if any(now_s >= one + SOAK_S for one in since_s):
            self._hurt_s = None

    def _is_absent(self, now_s: float) -> bool:
        return not self.workers and (now_s >= self._absent_s or self._hurt_s is not None)

    def deadlines_s(self) -> Iterator[float]:
        """Yield the times, past ones too, at which the passing of time may change :meth:`mark` or
        :meth:`sight`."""
        yield from (self._absent_s, self._held_s, self._bare_s + self._limit_s)
        yield from (at_s + GAP_S for at_s in self.left.values())
        yield from self._crashes.deadlines_s()
        for one in self.workers.values():
            if one.loads is not None:
                yield one.loads[1]
            if self._hurt_s is not None:
                yield max(one.loaded_s, self._hurt_s) + SOAK_S

    def mark(self, now_s: float) -> Mark:
        self._recover(now_s)
        if self.is_retired or self._hurt_s is not None:
            return Mark.RETIRED if self.is_retired else Mark.LOST
        return Mark.ABSENT if self._is_absent(now_s) and self._trial is None else Mark.PRESENT

    def sight(self, good: FileRecord | None, now_s: float) -> Sight:
        """Return what the workers show, while the host runs the version ``good``."""
        if self.is_retired:
            return Sight(Evidence.RETIRED)
        workers, presence = self.workers.values(), self._presence(good, now_s)
        is_absent = presence is Presence.ABSENT
        named = {name: at_s for name, at_s in self.left.items() if at_s > self._named_s}
        left = [name for name, at_s in named.items() if is_absent or now_s >= at_s + GAP_S]
        programs = {one.program for one in workers}.union(named).difference(left)
        are_loading = all(one.loads and one.loaded is None for one in workers)
        return Sight(
            None if self._trial else self._evidence(good, presence, now_s),
            ServerReport(
                presence.value, programs_text(sorted(programs)), programs_text(left[::-1])
            ),
            is_lost=self._hurt_s is not None and not any(one.loaded for one in workers),
            is_unknown=not (workers or is_absent),
            is_loading=bool(workers) and are_loading and now_s < self._bare_s + self._limit_s,
        )

    def _presence(self, good: FileRecord | None, now_s: float) -> Presence:
        if self._crashes.on(good or self.running, now_s):
            return Presence.CRASHING
        if self._is_absent(now_s):
            return Presence.ABSENT
        if self._waits(now_s):
            return Presence.WAITING
        return Presence.SERVING if self._has_served else Presence.STARTING

    def _evidence(
        self, good: FileRecord | None, presence: Presence, now_s: float
    ) -> Evidence | None:
        if presence is Presence.ABSENT:
            return Evidence.ABSENT
        workers = self.workers.values()
        verdicts = {one.verdict if is_same(one.order.record, good) else None for one in workers}
        if presence is Presence.CRASHING or any(verdicts) or self._hanging(now_s):
            return Evidence.DOWN
        return Evidence.SERVES if verdicts == {""} else None

    def contents(self) -> set[bytes]:
        """Return the contents whose files the workers may be reading."""
        records = (one for w in self.workers.values() for one in (w.loaded, w.order.record))
        return {bytes(one.content) for one in records if one is not None}
