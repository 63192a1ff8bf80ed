"""Holds what one fetch of a live version leaves out, and decides how long it waits. Pure.

The files of such a version do not depend on each other. So each is replaced in its own step, and a
subscriber leaves its user's edits in place. A file holds up no other if nobody serves it, if the
destination refuses it (:mod:`peer.files.deliveries.refusals`), or if it has no room.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from itertools import filterfalse
from typing import Final

from peer.content.file_filter import FileSelection
from peer.content.manifest import Manifest, parents_of
from peer.content.paths import is_within, numbers_of, part_within, paths_of
from peer.content.ranges import Ranges
from tracker_raft.support.output.units import size

SURE_S: Final = 0.5
"""A fetch leaves files out only after it has had no source for this long without a break."""
UNSURE_S: Final = 10.0
"""The same while a peer has not answered. It may be behind a router, and still connect."""
BLOCK_BYTES: Final = 4096
"""What a file may take on the disk beyond its size."""
NO_ROOM: Final = "has no room"


class Room:
    """Decides what a fetch does without after its disk was too small: first the files that the
    version lacks, which it deletes early, and then the largest new ones."""

    def __init__(self) -> None:
        self.deletes_first = False
        self.crowded_out: dict[str, str] = {}
        """The files that have no room, each with the cause."""
        self.free_bytes: int | None = None
        """The room that the last attempt had, if it could tell in advance."""
        self._sizes: Mapping[str, int] = {}
        self._can_delete = False
        self._crowded_before: int | None = None

    def plan(self, sizes: Mapping[str, int], *, can_delete: bool) -> None:
        """Note the files that an attempt is about to write."""
        self._sizes, self._can_delete, self.free_bytes = sizes, can_delete, None

    def make_do(self, cause: str) -> bool:
        """Ask less of the next attempt, after the system has answered with ``cause``. Return
        whether that was possible."""
        smallest_first = sorted(self._sizes, key=self._sizes.__getitem__)
        if self._can_delete and not self.deletes_first:
            self.deletes_first = True
            return True
        if self.free_bytes is None:  # a quota, a limit for one file, or another writer
            fitting = max(len(self._sizes) - max(len(self.crowded_out), 1), len(self._sizes) // 2)
        else:
            fitting, left = 0, self.free_bytes
            for path in smallest_first[:-1]:
                left -= self._sizes[path] + BLOCK_BYTES
                fitting += left >= 0
        for path in smallest_first[fitting:]:
            self.crowded_out[path] = f"{NO_ROOM} for its {size(self._sizes[path])} ({cause})"
        self._sizes = {}
        return bool(smallest_first)

    def has_gained(self) -> bool:
        """Return whether a delivery may have made room for the rest, which then has its turn."""
        count, before = len(self.crowded_out), self._crowded_before
        if not (count and self._sizes) or (before is not None and count >= before):
            return False
        self._crowded_before, self.crowded_out = count, {}
        return True


class LiveFetch:
    """One fetch of a live name, over all versions to which it moves on. It waits for files that
    nobody serves for ``wait_s`` in all."""

    def __init__(self, wait_s: float = 0.0) -> None:
        self.missing: set[str] = set()
        """The entries that were given up. The destination lacks them, or has an older state."""
        self.refused: dict[str, str] = {}
        """Those of them that the destination cannot take, each with the cause. Of a directory, only
        the directory itself is here."""
        self.edited: set[str] = set()
        """The entries that stay as the subscriber's user has changed them."""
        self.room = Room()
        self._left_s, self._unbroken_s = wait_s, 0.0

    def begin(self) -> None:
        """Forget what an earlier transfer has left out."""
        self.missing, self.refused, self.edited = set(), {}, set()

    def refuse(self, manifest: Manifest, causes: Mapping[str, str]) -> None:
        """Give up some entries, with all that ``manifest`` has below them."""
        if causes:
            self.refused |= causes
            part = part_within(manifest, causes.keys())
            paths = () if part is None else paths_of(part)
            self.missing.update(causes, (x for x in paths if is_within(x, causes)))

    def has_waited(self, passed_s: float, *, has_source: bool, is_sure: bool = True) -> bool:
        """Count the time since the last call, and decide whether to leave the rest out."""
        if has_source:
            self._unbroken_s = 0.0
            return False
        self._left_s -= passed_s
        self._unbroken_s += passed_s
        return self._left_s <= 0 and self._unbroken_s >= (SURE_S if is_sure else UNSURE_S)

    def leaves_out(self, path: str) -> bool:
        return path in self.missing or path in self.edited

    def without_left_out(self, manifest: Manifest, selected: FileSelection) -> FileSelection:
        """Return ``selected`` without what is left out. The directories of such files stay."""
        if not (paths := self.missing | self.edited):
            return selected
        numbers = (n for n in numbers_of(manifest, paths) if _has(selected.files, n))
        left, pieces = {manifest.files[number].path: number for number in numbers}, Ranges()
        for run in map(manifest.pieces.pieces_of, left.values()):
            pieces.add(run.first, run.end)
        files = [*filterfalse({*left.values()}.__contains__, selected.files)]
        links = [link for link in selected.links if link.path not in paths]
        total = selected.size - sum(manifest.files[number].size for number in left.values())
        above = parents_of(left.keys() | paths.intersection(link.path for link in selected.links))
        directories = sorted(above.union(selected.directories) - self.missing)
        return FileSelection(files, directories, links, selected.pieces.minus(pieces), total, False)


def _has(numbers: Sequence[int], number: int) -> bool:
    at = bisect_left(numbers, number)
    return at < len(numbers) and numbers[at] == number
