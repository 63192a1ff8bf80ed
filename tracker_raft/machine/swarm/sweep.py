"""Finds files that no peer serves, and removes them if the retention policy says so. Pure.

Rules
-----
* While the policy needs it, passes go over all names. One slice of :data:`SLICE_NAMES` runs at the
  end of an entry, at most every :data:`SLICE_GAP_MS` of logical time, so operations stay fast. A
  leader without operations logs an empty entry when a slice is due.
* A version is unseeded from the pass that finds no peer for it. That may be late by the time
  between passes (:func:`_gap_ms`) and the duration of a pass, never early.
* Removing an expired version is a change of its own, after those of the entry's operations.
  Versions with a tag stay.
* Setting the number of versions begins a pass that also drops the versions beyond it. No other pass
  does, so an upgrade or a restore drops nothing. At cluster version 8, every pass did.
* The state of a pass is replicated: it is in the digest and in snapshots. Without such a policy
  there is none.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, Final

from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.part import TimedPart
from tracker_raft.machine.settings import ReplicatedSettings
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.machine.swarm.unseeded import UnseededContents
from tracker_raft.protocol.changes import Place
from tracker_raft.protocol.fields import NAME_BYTES_MAX, check_text
from tracker_raft.versions import Features

SLICE_NAMES: Final = 512
"""The number of names that one slice of the sweep checks, which takes 2 ms."""
SLICE_REMOVALS: Final = 64
"""A slice ends once it has removed this many versions."""
SLICE_GAP_MS: Final = 100
PASS_GAP_MIN_MS: Final = 1_000
PASS_GAP_MAX_MS: Final = 60_000
_TRIMMING: Final = "trimming"


class Sweep(TimedPart):
    """Scans all names in slices for versions that no peer serves, and applies the retention policy
    to them."""

    def __init__(
        self,
        settings: ReplicatedSettings,
        unseeded: UnseededContents,
        registry: Registry,
        swarm: SwarmTable,
        digest: Digest,
        features: Features,
    ) -> None:
        self.due_ms: int | None = None
        """Logical time of the next slice; None if none is needed."""
        self._after = ""
        """The last name checked by the current pass; empty between passes."""
        self._settings = settings
        self._unseeded = unseeded
        self._registry = registry
        self._swarm = swarm
        self._digest = digest
        self._features = features

    def begin(self, now_ms: int) -> None:
        """Schedule a slice of the sweep, because the settings have changed."""
        if self._wanted or self._unseeded:
            self._move(self._after, now_ms)

    def trim_all(self, now_ms: int) -> dict[str, Any]:
        """Begin a pass at the first name. Return the first versions that it drops, for a reply."""
        self._move("", now_ms)
        self._settings.put(_TRIMMING, int(self._features.requested_trims))
        names = self._registry.names_after("", SLICE_NAMES)
        going = (
            f"{name}@v{one.version}"
            for name in names
            for one in self._registry.retention.surplus(name)
        )
        dropped = [*islice(going, SLICE_REMOVALS)]
        found = {"dropped": dropped, "more": len(names) == SLICE_NAMES or any(going)}
        return {key: value for key, value in found.items() if value}

    @property
    def _wanted(self) -> bool:
        return bool(self._settings.unseeded_after_ms or self._settings.remove_unseeded_after_ms)

    @property
    def always_trims(self) -> bool:
        """Whether every pass drops versions, as only at cluster version 8."""
        return self._features.own_retention and not self._features.requested_trims

    @property
    def _trims(self) -> bool:
        return bool(self._settings.get(_TRIMMING)) or self.always_trims

    def end_entry(self, now_ms: int, place: Place) -> None:
        """Run a slice of the sweep if it is due. ``place`` is the log position of its first
        change."""
        if self.due_ms is None or now_ms < self.due_ms:
            return
        if self._wanted or (self._trims and not self._unseeded):
            self._slice(now_ms, place)
            return
        self._unseeded.forget_some(SLICE_NAMES)
        self._move("", now_ms + SLICE_GAP_MS if self._unseeded or self._trims else None)

    def _slice(self, now_ms: int, place: Place) -> None:
        index, position = place
        removed = 0
        names = self._registry.names_after(self._after, SLICE_NAMES)
        for name in names:
            if self._trims:
                removed += len(self._registry.trim(name, (index, position + removed)))
            if self._wanted:
                removed += self._look(name, now_ms, (index, position + removed))
            if removed >= SLICE_REMOVALS:
                self._move(name, now_ms + SLICE_GAP_MS)
                return
        if len(names) == SLICE_NAMES:
            self._move(names[-1], now_ms + SLICE_GAP_MS)
        else:
            self._settings.put(_TRIMMING, 0)
            self._move("", now_ms + _gap_ms(self._settings) if self._wanted else None)

    def _look(self, name: str, now_ms: int, place: Place) -> int:
        """Check one name: note unseeded versions and remove expired ones. Returns the number of
        changes."""
        over = []
        for record in self._registry.versions_of(name):
            if self._swarm.has(record.content):
                continue
            since_ms = self._unseeded.put(record.content, now_ms)
            limit_ms = self._settings.remove_unseeded_after_ms
            if limit_ms and now_ms - since_ms >= limit_ms:
                over.append(record.version)
        return self._registry.take_away(name, over, place) if over else 0

    def _move(self, after: str, due_ms: int | None) -> None:
        if self.due_ms is not None:
            self._digest.remove("sweep", self._after, self.due_ms)
        self._after, self.due_ms = after, due_ms
        if due_ms is not None:
            self._digest.add("sweep", after, due_ms)

    def show(self, files: dict[str, Any], now_ms: int) -> dict[str, Any]:
        """Add ``unsourced_ms`` to each record in the reply ``files`` whose content has had no peer
        for long enough, and return the reply."""
        least_ms = self._settings.unseeded_after_ms
        if self._unseeded and least_ms:
            for record in files["files"]:
                since_ms = self._unseeded.get(record["content"])
                if since_ms is not None and now_ms - since_ms >= least_ms:
                    record["unsourced_ms"] = now_ms - since_ms
        return files

    def next_expiry_ms(self, time_ms: int) -> int | None:
        return self.due_ms

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot table ``sweep``: at most one row of (last name checked, time of the
        next slice)."""
        check = row_checks.each(_check_sweep)
        return (Table("sweep", "sweep", lambda _: 0, self._rows_after, check, self.load, None),)

    def _rows_after(self, key: int | None) -> Iterator[tuple[int, Row]]:
        if key is None and self.due_ms is not None:
            yield 0, (self._after, self.due_ms)

    def load(self, rows: Iterable[tuple[str, int]]) -> None:
        for after, due_ms in rows:
            self._move(after, due_ms)


def _gap_ms(settings: ReplicatedSettings) -> int:
    """Time between two passes: 1/8 of the shortest time in the policy, within limits."""
    times_ms = (settings.unseeded_after_ms, settings.remove_unseeded_after_ms)
    least_ms = min(time_ms for time_ms in times_ms if time_ms)
    return min(max(least_ms // 8, PASS_GAP_MIN_MS), PASS_GAP_MAX_MS)


def _check_sweep(after: str, due_ms: int) -> None:
    check_text("after", after, NAME_BYTES_MAX)
    row_checks.numbers(due_ms)
