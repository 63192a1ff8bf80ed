"""Follows the files of a partial from their last check to their destination, and records their
stamps there (:mod:`peer.files.deliveries.inventory`). A file that anything else touches is not
recorded."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from peer.content.manifest import Manifest
from peer.content.paths import numbers_of
from peer.files.deliveries.inventory import Inventory
from peer.files.deliveries.stamps import file_clock_after
from peer.files.source.hash_cache import change_time_in, size_in, stamps_of
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import stamps as stats

FEW_FILES: Final = 1000
"""A first copy of more files does not look at them after the move, which changes few stamps."""
YOUNG_BYTES_MAX: Final = 16 * 1024 * 1024
"""A first copy does not wait for the kernel's clock if that would spare fewer bytes."""


class Arrivals:
    """The new files of one delivery, by their paths in the tree."""

    def __init__(self, inventory: Inventory) -> None:
        self._inventory = inventory
        self._stamps: dict[str, bytes] = {}
        self._private_until_ns = 0

    def verified(self, path: str, status: os.stat_result) -> None:
        """Note the status in which a file was found to be right. Any thread may call it."""
        self._stamps[path] = stamps_of(status)

    def set_time(self, path: str, place: str, mtime_ns: int | None) -> None:
        """Do what :func:`set_time` does, and take the new stamps."""
        before = self._stamps.pop(path, None)
        is_untouched = before is not None and before == stamps_of(stats.link_status(place))
        set_time(place, mtime_ns)
        if is_untouched:
            self._stamps[path] = stamps_of(stats.link_status(place))

    def keep_only(self, paths: Iterable[str]) -> None:
        self._stamps = {path: self._stamps[path] for path in paths if path in self._stamps}

    def before_move(self, *, is_update: bool) -> None:
        """Let the kernel's clock pass the last write, so that any later write will show."""
        now_ns = stats.file_clock_ns()
        young = [one for one in self._stamps.values() if change_time_in(one) >= now_ns]
        pays = is_update or sum(map(size_in, young)) > YOUNG_BYTES_MAX
        if young and pays and self._inventory.is_reliable:
            now_ns = file_clock_after(max(map(change_time_in, young)))
        self._private_until_ns = now_ns

    def record(self, version: Manifest, *, is_update: bool, is_synced: bool) -> None:
        """Save the inventory, once the files have their final names. It raises nothing."""
        inventory, stamps = self._inventory, self._stamps
        may_have_moved = is_update or len(stamps) <= FEW_FILES
        for entry in map(version.files.__getitem__, numbers_of(version, stamps)):
            inventory.note(entry, stamps[entry.path], self._private_until_ns, is_synced=is_synced)
            if may_have_moved:
                inventory.restamp(entry.path)
        stamps.clear()
        inventory.save(version)


def set_time(place: str, mtime_ns: int | None) -> None:
    """Set an entry's modification time, or with None the present one, if the volume allows it."""
    with suppress(OSError, NotImplementedError):
        ns = None if mtime_ns is None else (stats.link_status(place).st_atime_ns, mtime_ns)
        fs.set_times(place, ns)
