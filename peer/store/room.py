"""Makes room in a store: removes contents, and the files that belong to no other.

All methods of :class:`Room` run under the lock of the store, which :meth:`Room.changing` takes.
"""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH108

from __future__ import annotations

import contextlib
import errno
import os
import shutil
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path

from peer.files import failpoints
from peer.files.destination import explained
from peer.files.removal import remove
from peer.store.eviction import (
    Consent,
    CopyGuard,
    Holding,
    Space,
    bytes_of,
    to_evict,
    to_free,
    with_consent,
)
from peer.store.files import ContentFiles, file_keys
from peer.store.inventory import Inventory, StoredFile
from peer.store.layout import ContentDirectory, StoreLayout
from tracker_raft.errors import LocalError
from tracker_raft.output.units import size as shown


def spare_bytes(directory: Path) -> int:
    """What a store without a limit leaves to others, if it can: a twentieth of the disk."""
    return shutil.disk_usage(directory).total // 20


class Room:
    """The space of a store. ``free``: bytes that the disk has left."""

    on_removed: Callable[[bytes], object]
    """Called with each stored content that is removed or found damaged."""

    def __init__(
        self, layout: StoreLayout, inventory: Inventory, free: Callable[[Path], int]
    ) -> None:
        self._layout = layout
        self._inventory = inventory
        self._free = free
        self.on_removed = lambda content: None
        self.guard: CopyGuard | None = None
        self.freed_bytes = 0
        """Of all files that were removed."""

    @contextlib.contextmanager
    def changing(self) -> Iterator[None]:
        """Nobody else changes the store while the block runs. Raises :class:`LocalError`."""
        with explained(f"change the store {self._layout.top}"), self._layout.locked():
            self._clear()
            yield

    def make(self, replaced: Container[bytes], new: ContentFiles, limit_bytes: int | None) -> None:
        """Remove what was used longest ago until there is room for ``new`` in the place of what is
        ``replaced``.

        Raises :class:`LocalError` with the numbers if too much must be kept.
        """
        while True:
            holdings = {
                entry: holding
                for entry, holding in self.holdings().items()
                if entry.content not in replaced
            }
            held = [*holdings.values()]
            spare = spare_bytes(self._layout.top) if limit_bytes is None else 0
            space = Space(self._possible_bytes(held, new), limit_bytes, spare)
            if to_evict(held, new.by_key, space.bytes_max - spare) == []:
                return
            plan = partial(to_free, new=new.by_key, space=space, linked=self._linked(holdings))
            consent = with_consent(held, plan, self.guard)
            if consent.going is None:
                raise LocalError(self._too_little(new, space.bytes_max, held, consent))
            entries = {holding.content: entry for entry, holding in holdings.items()}
            if all(self.remove(entries[one.content]) for one in consent.going):
                return  # else somebody began to use one: decide again

    def _linked(self, holdings: Mapping[ContentDirectory, Holding]) -> dict[bytes, int]:
        """Files that could be evicted, and have more hard links than the store has made."""
        files = {
            k: size for one in holdings.values() if not one.kept for k, size in one.files.items()
        }
        links = Counter[bytes]()
        for key in files:
            with contextlib.suppress(FileNotFoundError):
                links[key] = os.lstat(self._layout.file(key)).st_nlink - 1
        for entry in holdings:
            if os.path.lexists(self._layout.version_path(entry.content)):
                found = self._inventory.manifest(entry)
                links.subtract(file_keys(found[0]) if found is not None else ())
        return {key: size for key, size in files.items() if links[key] > 0}

    def _too_little(
        self, new: ContentFiles, limit: int, holdings: Sequence[Holding], consent: Consent
    ) -> str:
        kept = bytes_of(one.files for one in holdings if one.kept)
        staying = bytes_of(
            one.files for one in holdings if one.kept or one.content in consent.needed
        )
        keeps, place, why = "are pinned, placed here or in use", self._layout.top, ""
        if consent.problem is not None:
            keeps += f", and {shown(staying - kept)} may be last copies"
            why = f". The trackers could not be asked: {consent.problem}"
        elif staying > kept:
            keeps += f", and {shown(staying - kept)} are copies that the cluster needs"
        elif kept + sum(new.by_key.values()) <= limit:
            why = ". The rest has hard links elsewhere, so removing it frees nothing"
        if not new.by_key:
            return (
                f"{shown(kept)} in the store {place} {keeps}, which is more than {shown(limit)}; "
                f"the rest was not removed{why}"
            )
        return (
            f"no room for {shown(new.size)}: of the {shown(limit)} that the store can have, "
            f"{shown(kept)} {keeps}. It is in {place}{why}"
        )

    def available_bytes(self, limit_bytes: int | None) -> int:
        """What would fit if all went that is not pinned, placed here or in use."""
        holdings = self.holdings().values()
        space = Space(self._possible_bytes(holdings, ContentFiles(0, {})), limit_bytes)
        return max(0, space.bytes_max - bytes_of(one.files for one in holdings if one.kept))

    def holdings(self) -> dict[ContentDirectory, Holding]:
        """Everything that takes space."""
        placed, found = self._layout.placed(), {}
        stored = set(self._layout.all_stored())
        for entry in (*stored, *self._layout.all_incoming()):
            kept = entry.content in placed or entry.pinned.exists() or entry.is_used()
            files = self._inventory.files(entry).by_key
            found[entry] = Holding(entry.content, files, entry.used_s(), kept, entry in stored)
        return found

    def _possible_bytes(self, holdings: Iterable[Holding], new: ContentFiles) -> int:
        """What all files together may take on this disk."""
        here, others = dict[bytes, int](), [new.by_key]
        for holding in holdings:
            if holding.whole:
                here.update(holding.files)
            else:
                others.append(holding.files)
        for files in others:
            here.update(self._inventory.present({k: files[k] for k in files.keys() - here.keys()}))
        arrived = self._layout.allocated_incoming()
        return sum(here.values()) + arrived + self._free(self._layout.top)

    def remove(self, entry: ContentDirectory) -> bool:
        """Remove a content; False if somebody uses it."""
        lock = entry.lock(exclusive=True)
        if lock is None:
            return False
        try:
            if entry == self._layout.stored(entry.content):
                self.on_removed(entry.content)
            self._layout.move_to_removed(entry)
        finally:
            os.close(lock)
        failpoints.reach("store.removed")
        self._clear()
        return True

    def _clear(self) -> None:
        """Remove the files that only removed contents had, then the rest of those."""
        removed = self._layout.all_removed()
        used = self._used_keys() if removed else set[bytes]()
        for entry in removed:
            remove(self._layout.version_path(entry.content))
            for key in self._inventory.files(entry).by_key:
                if key not in used:
                    self._unlink(self._layout.file(key))
                    failpoints.reach("store.unlinked")
            self.freed_bytes += entry.allocated()
            if not remove(entry.path):
                raise OSError(errno.EACCES, "cannot be removed", str(entry.path))
            self._inventory.forget(entry.content)

    def remove_strays(self) -> None:
        """Remove files that belong to no content, for example after a manifest was damaged. Reads
        the whole directory."""
        used = self._used_keys()
        for key, path in self._layout.all_files():
            if key not in used:
                self._unlink(path)

    def take_out(self, damaged: Mapping[bytes, StoredFile | None]) -> None:
        """Remove damaged files by key, except those that were replaced since. The contents that
        lack one are incoming from now on."""
        for source in damaged.values():
            if source is not None:
                with contextlib.suppress(FileNotFoundError, LocalError):
                    source.check(os.lstat(source.path))
                    self._unlink(source.path)
        for entry in self._layout.all_stored():
            files = self._inventory.files(entry).by_key
            lost = any(not self._inventory.has(key, files[key]) for key in damaged.keys() & files)
            if lost or (not files and self._inventory.manifest(entry) is None):
                self._layout.move_to_incoming(entry)
                self.on_removed(entry.content)

    def _used_keys(self) -> set[bytes]:
        used = set[bytes]()
        for entry in self._inventory.entries():
            used.update(self._inventory.files(entry).by_key)
        return used

    def _unlink(self, path: str) -> None:
        with contextlib.suppress(FileNotFoundError):
            found = os.lstat(path)
            os.unlink(path)
            if found.st_nlink == 1:
                self.freed_bytes += found.st_blocks * 512
