"""Notices that one worker after another dies on the same version. Pure.

Rules
-----
* A death is early if it comes in the first load or soon after a load. Workers that lived side by
  side count once.
* A loop ends when a worker of its program lasts, or when none has started for a while.
* A parent does not stand for the children that serve for it. If they have died and no other
  connects, they die too fast for that.
* A script that is run again and again is no loop. So beside a program that has served, only
  another such program counts.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple

from peer.agent.switching import is_same
from peer.agent.worker import AWAY_S, Worker
from tracker_raft.protocol.commands import FileRecord

YOUNG_S: Final = 30.0
CRASHES: Final = 3
"""A loop begins with this many deaths in a row, each within ``YOUNG_S`` of a load."""


class _Series(NamedTuple):
    version: FileRecord | None = None
    times: int = 0
    counted_s: float = 0.0
    last_s: float = 0.0

    def after(self, worker: Worker, now_s: float) -> _Series:
        if _has_lasted(worker, now_s):
            return _Series(worker.version, 0, now_s, now_s)
        if not is_same(self.version, worker.version) or worker.joined_s >= self.last_s + AWAY_S:
            return _Series(worker.version, 1, now_s, now_s)
        if worker.joined_s < self.counted_s:
            return self._replace(last_s=now_s)
        return _Series(self.version, self.times + 1, now_s, now_s)


class CrashLoops:
    """The deaths of one server. ``workers`` is a view of its live workers."""

    def __init__(self, workers: Collection[Worker]) -> None:
        self._workers = workers
        self._series: dict[tuple[str, bool], _Series] = {}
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

    def note_service(self) -> None:
        """Count the present programs as servers, because they have taken a turn."""
        self._served.update(one.program for one in self._workers)

    def left(self, worker: Worker, now_s: float, *, has_died: bool) -> None:
        self._bereft.pop(worker.process, None)
        if _has_lasted(worker, now_s):
            self._served.add(worker.program)
        if not has_died or worker.version is None:
            return
        self._series[worker.kind] = self._series.get(worker.kind, _Series()).after(worker, now_s)
        has_sibling = any(one.serves and one.parent == worker.parent for one in self._workers)
        has_parent = any(one.process == worker.parent for one in self._workers)
        if worker.serves and has_parent and not has_sibling:
            self._bereft[worker.parent] = worker.version, now_s

    def on(self, version: FileRecord | None, now_s: float) -> str:
        """Describe the crash loop on ``version``, or return empty text."""
        if version is None:
            return ""
        kinds = (kind for kind, one in self._series.items() if is_same(one.version, version))
        programs = [kind[0] for kind in kinds if self._goes_on(kind, now_s)]
        for parent in self._workers:
            lost, since_s = self._bereft.get(parent.process, (None, now_s))
            if is_same(lost, version) and now_s >= since_s + AWAY_S:
                programs.append(parent.program)
        if not programs:
            return ""
        return f"the workers of {programs[0] or 'its server'} keep dying on v{version.version}"

    def _goes_on(self, kind: tuple[str, bool], now_s: float) -> bool:
        series = self._series[kind]
        own = [o for o in self._workers if o.kind == kind and is_same(o.version, series.version)]
        if series.times < CRASHES or any(_has_lasted(one, now_s) for one in own):
            return False
        others = (one for one in self._workers if one.program != kind[0])
        is_beside = any(self.has_served(one, now_s) for one in others)
        if is_beside and kind[0] not in self._served:
            return False
        return min((one.joined_s for one in own), default=now_s) < series.last_s + AWAY_S


def _has_lasted(worker: Worker, now_s: float) -> bool:
    return worker.loaded is not None and now_s >= worker.loaded_s + YOUNG_S
