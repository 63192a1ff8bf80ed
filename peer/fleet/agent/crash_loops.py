"""Notices that one worker after another dies on the same version. Pure.

Rules
-----
* A death is early if it comes in the first load or soon after a load. Workers that lived side by
  side count once.
* A loop ends when a worker of its program lasts, or when none has started for a while. That time
  grows with the pauses between its workers, because a supervisor may back off.
* A parent does not stand for the children that serve for it. If they have died and no other
  connects, they die too fast for that.
* A script that is run again and again is no loop. So beside a program that has served, or
  the server of a shell command, only another such program counts.
* A version is *suspect* once a program has died on it twice outside a turn, however late.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterator
from typing import Final, NamedTuple

from peer.fleet.agent.switching import is_same
from peer.fleet.agent.worker import AWAY_S, Worker
from tracker_raft.protocol.records import FileRecord

YOUNG_S: Final = 30.0
CRASHES: Final = 3
"""A loop begins with this many deaths in a row, each within ``YOUNG_S`` of a load."""
SUSPECT_DEATHS: Final = 2
BACK_OFF_S: Final = 300.0
"""The longest pause of a supervisor. Kubernetes doubles its pause up to this."""
START_S: Final = 20.0
"""How much longer than such a pause the start of a worker may take."""


class _Series(NamedTuple):
    times: int = 0
    """The early deaths in a row."""
    ever: int = 0
    """All deaths outside a turn."""
    counted_s: float = -math.inf
    last_s: float = -math.inf
    pause_s: float = 0.0
    """The time for which the last worker was awaited."""

    @property
    def ends_s(self) -> float:
        """The time by which the next worker must start to continue the series."""
        return self.last_s + max(AWAY_S, min(2 * self.pause_s + START_S, BACK_OFF_S + AWAY_S))

    def after(self, worker: Worker, now_s: float, *, in_turn: bool) -> _Series:
        is_further = worker.joined_s >= self.counted_s
        ever = self.ever + (is_further and not in_turn)
        if _has_lasted(worker, now_s):
            return _Series(0, ever, now_s, now_s)
        if not is_further:
            return self._replace(last_s=now_s)
        if worker.joined_s >= self.ends_s:
            return _Series(1, ever, now_s, now_s)
        return _Series(self.times + 1, ever, now_s, now_s, worker.joined_s - self.last_s)


_Key = tuple[int, str, bool]
"""The number of a version, a program, and whether its workers are serving children."""


class CrashLoops:
    """The deaths of one server. ``workers`` is a view of its live workers."""

    def __init__(self, workers: Collection[Worker], has_shell: Callable[[], bool]) -> None:
        self._workers, self._has_shell = workers, has_shell
        self._series: dict[_Key, _Series] = {}
        self._served = set[str]()
        self._bereft: dict[str, tuple[FileRecord | None, float]] = {}
        """For each parent whose last serving child has died, that child's version and the time."""

    def joined(self, worker: Worker) -> None:
        if worker.serves:
            self._bereft.pop(worker.parent, None)
        if not (worker.is_bare or worker.parent):  # it has outlasted an agent
            self._served.add(worker.program)

    def has_served(self, worker: Worker, now_s: float) -> bool:
        """Whether a worker's program is more than a passing script."""
        return worker.program in self._served or _has_lasted(worker, now_s)

    def before_switch(self, now_s: float) -> None:
        """Close the loops that have ended, because a load makes their last workers young again."""
        for key, one in self._series.items():
            if one.times >= CRASHES and not self._goes_on(key, now_s):
                self._series[key] = one._replace(times=0)

    def switched(self, record: FileRecord) -> None:
        """Count the present programs as servers, and forget the deaths on other versions."""
        self._served.update(one.program for one in self._workers)
        self._series = {key: one for key, one in self._series.items() if key[0] == record.version}
        self._bereft = {key: one for key, one in self._bereft.items() if is_same(one[0], record)}

    def is_suspect(self, version: FileRecord | None, worker: Worker, now_s: float) -> bool:
        series = self._series.get(_key(version, worker), _Series())
        return series.ever >= SUSPECT_DEATHS or bool(self.on(version, now_s))

    def left(self, worker: Worker, now_s: float, *, has_died: bool, in_turn: bool) -> None:
        self._bereft.pop(worker.process, None)
        if _has_lasted(worker, now_s):
            self._served.add(worker.program)
        if not has_died or worker.version is None:
            return
        before = self._series.get(key := _key(worker.version, worker), _Series())
        self._series[key] = before.after(worker, now_s, in_turn=in_turn)
        has_sibling = any(one.serves and one.parent == worker.parent for one in self._workers)
        has_parent = any(one.process == worker.parent for one in self._workers)
        if worker.serves and has_parent and not has_sibling:
            self._bereft[worker.parent] = worker.version, now_s

    def on(self, version: FileRecord | None, now_s: float) -> str:
        """Describe the crash loop on ``version``, or return empty text."""
        if version is None:
            return ""
        keys = (key for key in self._series if key[0] == version.version)
        programs = [key[1] for key in keys if self._goes_on(key, now_s)]
        for parent in self._workers:
            lost, since_s = self._bereft.get(parent.process, (None, now_s))
            if is_same(lost, version) and now_s >= since_s + AWAY_S:
                programs.append(parent.program)
        if not programs:
            return ""
        return f"the workers of {programs[0] or 'its server'} keep dying on v{version.version}"

    def deadlines_s(self) -> Iterator[float]:
        """Yield the times at which the passing of time may change an answer of this object."""
        yield from (one.loaded_s + YOUNG_S for one in self._workers)
        yield from (one.ends_s for one in self._series.values())
        yield from (since_s + AWAY_S for _, since_s in self._bereft.values())

    def _goes_on(self, key: _Key, now_s: float) -> bool:
        series, program = self._series[key], key[1]
        own = [one for one in self._workers if _key(one.version, one) == key]
        if series.times < CRASHES or any(_has_lasted(one, now_s) for one in own):
            return False
        others = (one for one in self._workers if one.program != program)
        is_beside = self._has_shell() or any(self.has_served(one, now_s) for one in others)
        if is_beside and program not in self._served:
            return False
        return min((one.joined_s for one in own), default=now_s) < series.ends_s


def _key(version: FileRecord | None, worker: Worker) -> _Key:
    return 0 if version is None else version.version, worker.program, worker.serves


def _has_lasted(worker: Worker, now_s: float) -> bool:
    return worker.loaded is not None and now_s >= worker.loaded_s + YOUNG_S
