"""Decides how one switch of a server's workers ends. Pure.

Rules
-----
* It succeeds when all workers have loaded the version, and the *soak* has passed since.
* A recycled worker does not restart the soak. The soak only pauses while no worker has the version.
* It fails as soon as a worker raises an error or dies, or when the host has been without a worker
  for a while. A worker that closes has no say, and the switch has not cost the host that worker.
* The death of a worker that still had a suspect version counts only if no other takes its place.
* A version that servers have proved needs no worker, and no soak. Nor does a host need a worker
  whose shell command stands for a server.
* No death fails a way back, because the version that the host leaves may have caused it. Once a
  new worker has died, a rollback waits for none that starts later.
"""

from __future__ import annotations

import math
from collections.abc import Collection
from typing import Final

from peer.fleet.agent.switch_commands import NO_SERVER, Terms
from peer.fleet.agent.switching import is_same
from peer.fleet.agent.worker import AWAY_S, Worker
from tracker_raft.protocol.records import FileRecord

SOAK_S: Final = 5.0
"""The default soak under a limit."""
SETTLE_S: Final = 1.0
"""The default soak otherwise, so that the first requests count too."""
LOADS_MAX: Final = 3
"""A switch lasts this many time limits at most, besides its soak: one load, and two of a worker
that came meanwhile."""


class Trial:
    """A switch from ``running`` to ``record``. ``workers`` is a view of the live workers, which
    have ``limit_s`` for a load. ``has_served`` is false if the host has at most a script."""

    def __init__(
        self,
        record: FileRecord,
        running: FileRecord | None,
        terms: Terms,
        workers: Collection[Worker],
        limit_s: float,
        now_s: float,
        *,
        has_served: bool,
    ) -> None:
        self.record, self.terms, self.began_s = record, terms, now_s
        self.is_repeat = is_same(record, running)
        self.failure = ""
        self.has_hurt = False
        """Whether it has cost the host a worker."""
        self.is_wanted = True
        """It is false once the host has left the placement, so that its server may leave too."""
        self.programs = set[str]()
        """The programs that have loaded the version."""
        self._workers, self._limit_s, self._soak_s = workers, limit_s, _soak_of(terms)
        self._has_served, self._first = has_served, {one.program for one in workers}
        self._has_seen_an_end = False
        self._closed_s = math.inf
        """It waits for no worker that joins after this time."""
        self._left_s = self._soaked_s = self._unserved_s = now_s
        self._owed: dict[str, tuple[float, str]] = {}
        """For each program, when a worker has died with a suspect version, and the failure if none
        takes its place."""
        self._latest_s = now_s + LOADS_MAX * limit_s + self._soak_s

    def _is_served(self) -> bool:
        return any(is_same(one.loaded, self.record) for one in self._workers)

    def answered(self, worker: Worker, failure: str, now_s: float) -> None:
        """Take a verdict, before it is recorded in ``worker``."""
        if failure:
            is_alone = all(one.program == worker.program for one in self._workers)
            self.failure = self.failure or (failure if is_alone else f"{worker.name}: {failure}")
            return
        is_first = worker.program not in self.programs
        if worker.joined_s <= self.began_s or not self.programs:
            self._soaked_s = now_s + self._soak_s
        elif not self._is_served() and now_s < self._latest_s:
            self._soaked_s += now_s - self._unserved_s
        if is_first:  # a passing script must not begin a long soak anew
            own_s = self._soak_s if worker.program in self._first else min(self._soak_s, SOAK_S)
            self._soaked_s = max(self._soaked_s, min(now_s + own_s, self._latest_s))
        self.programs.add(worker.program)
        if worker.joined_s > self.began_s:
            self._owed.pop(worker.program, None)

    def lost(self, worker: Worker, now_s: float, *, has_died: bool, had_suspect: bool) -> None:
        self._left_s, self._has_seen_an_end = now_s, True
        if is_same(worker.loaded, self.record):
            self._unserved_s = now_s
        terms = self.terms
        if has_died and terms.is_back and not self.is_repeat and worker.joined_s > self.began_s:
            self._closed_s = min(self._closed_s, now_s)
        is_harmless = terms.is_proved and (terms.is_back or self.is_repeat or not worker.loaded)
        if not has_died or is_harmless:
            return
        self.has_hurt |= self._has_served or not terms.has_shell
        if self.failure or terms.is_back:
            return
        if had_suspect and not is_same(worker.version, self.record):
            self._owed.setdefault(worker.program, (now_s, self._death_of(worker, now_s)))
        else:
            self.failure = self._death_of(worker, now_s)

    def _death_of(self, worker: Worker, now_s: float) -> str:
        text = f"{worker.name} has died"
        if is_same(worker.loaded, self.record):
            text += f" {now_s - worker.loaded_s:.0f} s after load()"
        elif is_same(worker.order.record, self.record):
            text += " in load()"
        if self._workers and all(one.program != worker.program for one in self._workers):
            text += ". A program that is no server should follow with fresh=True"
        return text

    def outcome(self, now_s: float) -> str | float:
        """Return the time until which the switch waits, or else how it has ended: with empty text,
        with :data:`NO_SERVER`, or with a failure."""
        if self.failure:
            return self.failure
        workers = [one for one in self._workers if one.loaded or one.joined_s <= self._closed_s]
        if not workers:
            return self._without_workers(now_s)
        is_served = self._is_served() and not self._owed
        due_s = [o.loads[1] for o in workers if o.loads and (o.is_awaited or not is_served)]
        if due_s and now_s >= self._latest_s:
            return f"new workers were still loading after {LOADS_MAX * self._limit_s:g} s"
        if due_s:
            return min(*due_s, self._latest_s)
        if self._owed:
            died_s, failure = min(self._owed.values())
            return died_s + AWAY_S if now_s < died_s + AWAY_S else failure
        return self._soaked_s if now_s < self._soaked_s else ""

    def _without_workers(self, now_s: float) -> str | float:
        terms = self.terms
        needs_none = terms.is_proved or terms.is_back or terms.has_shell or not self.is_wanted
        if needs_none or (terms.may_be_empty and not self._has_served):
            return NO_SERVER
        away_s = min(AWAY_S, self._limit_s)
        if now_s < (until_s := self._left_s + away_s):
            return until_s
        self.has_hurt |= self._has_served and not self._has_seen_an_end  # lost() judges the others
        return f"its server was away for {away_s:g} s of its turn"


def _soak_of(terms: Terms) -> float:
    if terms.is_back:
        return 0.0
    if terms.is_proved:
        return SETTLE_S
    default_s = SOAK_S if terms.is_paced else SETTLE_S
    return default_s if terms.soak_s is None else terms.soak_s
