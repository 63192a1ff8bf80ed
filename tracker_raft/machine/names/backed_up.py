"""Remembers what the names and tags of the latest backup point at, from cluster version 9 on. Pure.

A cluster may have millions of names, so a backup lists nothing here. Instead, the first move of
each reference after the backup leaves a row with its former content. While a backup is being taken,
its log position is not known yet, so every move leaves a row. A reference that is created after the
backup leaves a row without a content, so that none of its moves is the first.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from tracker_raft.machine.part import TimedPart
from tracker_raft.machine.settings import ReplicatedSettings
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.fields import split_reference

MOVES_MAX: Final = 65_536
"""After more moves than this, every content counts as needed until the next backup."""
TAKING_MS: Final = 600_000
"""A backup that is not noted within this time has failed."""
_NOTHING: Final = bytes(32)
_INDEX, _UNTIL, _OVERFLOW = "backup_index", "backup_until_ms", "backup_overflow_index"


class BackedUp(TimedPart):
    def __init__(self, digest: Digest, settings: ReplicatedSettings) -> None:
        self._moves = KeyedRows[int]("backed_up", digest)
        self._settings, self._now_ms = settings, 0
        self._latest: dict[str | bytes, int] = {}
        """The log index of the latest row of each reference, and of each content."""

    def begin(self) -> None:
        self._settings.put(_UNTIL, self._now_ms + TAKING_MS)

    def note(self, index: int) -> None:
        """Record that a backup has the state after the entry ``index``."""
        self._settings.put(_INDEX, max(index, self._settings.get(_INDEX)))
        self._settings.put(_UNTIL, 0)

    @property
    def state(self) -> tuple[int, int]:
        """The index of the latest backup, and the end of one that is being taken. A content ceases
        to be needed only when these change."""
        until_ms = self._settings.get(_UNTIL)
        return self._settings.get(_INDEX), until_ms if self._now_ms < until_ms else 0

    def needs(self, content: bytes) -> bool:
        """Whether a reference that has moved since the latest backup names ``content`` there."""
        settings = self._settings
        latest = max(self._latest.get(content, 0), settings.get(_OVERFLOW))
        saved = settings.get(_INDEX)
        is_taken = saved or settings.backup_made_s or self._now_ms < settings.get(_UNTIL)
        return bool(is_taken) and latest > saved

    def created(self, reference: str, index: int) -> None:
        """Such a row only saves space in stores, so it leaves half of the table to the others."""
        self._forget_some()
        if len(self._moves) < MOVES_MAX // 2:
            self.moved(reference, _NOTHING, index)

    def moved(self, reference: str, former: bytes, index: int) -> None:
        settings, saved = self._settings, self._settings.get(_INDEX)
        is_first = (saved or settings.backup_made_s) and self._latest.get(reference, 0) <= saved
        if not is_first and self._now_ms >= settings.get(_UNTIL):
            return
        self._forget_some()
        if len(self._moves) < MOVES_MAX:
            self._add(index, reference, former, 1)
        else:
            settings.put(_OVERFLOW, index)

    def _forget_some(self) -> None:
        if not self._moves.rows:
            return
        saved = self._settings.get(_INDEX)
        for key, _ in [*islice(self._moves.after(None), 2)]:  # old rows go faster than new come
            if key[0] <= saved:
                self._moves.put(key, None)
                for part in key[1:]:
                    if self._latest.get(part) == key[0]:
                        del self._latest[part]

    def _add(self, index: int, reference: str, content: bytes, one: int) -> None:
        self._moves.put((index, reference, content), one)
        self._latest[reference] = self._latest[content] = index

    def expire(self, now_ms: int) -> None:
        self._now_ms = now_ms

    def next_expiry_ms(self, time_ms: int) -> None:
        return None

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot table ``backed_up``: (log index, reference, former content, 1)."""
        return (self._moves.table(_check_row, self._add),)


def _check_row(index: int, reference: str, content: bytes, one: int) -> None:
    row_checks.numbers(index, one)
    split_reference(reference)
    row_checks.content(content)
