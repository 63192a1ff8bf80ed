"""Adds up what the agents' mirrors have reported to this tracker."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Any, Final

from tracker_raft.origins.protocol.mirror_use import COUNTS_MAX, REPORTED_S, ReportMirror

AGENTS_MAX: Final = 10_000


class MirrorUse:
    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._reports: dict[str, tuple[float, ReportMirror]] = {}
        self._sources, self._refusals = Counter[str](), Counter[str]()

    def note(self, report: ReportMirror) -> None:
        if (before := self._reports.pop(report.peer, None)) is not None:
            self._add(before[1], -1)
        self._reports[report.peer] = self._now_s() + REPORTED_S, report
        self._add(report, 1)
        self._expire()

    def shown(self) -> dict[str, Any]:
        self._expire()
        return {
            "agents": len(self._reports),
            "bytes": dict(self._sources.most_common(COUNTS_MAX)),
            "refusals": dict(self._refusals.most_common(COUNTS_MAX)),
        }

    def _expire(self) -> None:
        while self._reports:
            until_s, oldest = next(iter(self._reports.values()))
            if until_s > self._now_s() and len(self._reports) <= AGENTS_MAX:
                return
            self._add(self._reports.pop(oldest.peer)[1], -1)

    def _add(self, report: ReportMirror, sign: int) -> None:
        for total, pairs in ((self._sources, report.sources), (self._refusals, report.refusals)):
            for word, count in pairs:
                total[word] += sign * count
                if not total[word]:
                    del total[word]
