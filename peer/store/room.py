"""Makes room in a store: measures its space, and removes what :mod:`peer.store.eviction` chooses.

It plans with the catalog, and reads from the disk only the contents that a plan would remove.
"""

from __future__ import annotations

import contextlib
import threading
from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import replace
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import NamedTuple

from peer.store.catalog import Catalog, Known
from peer.store.changes import Changes
from peer.store.disk import Disk
from peer.store.eviction import (
    Consent,
    CopyGuard,
    Holding,
    Space,
    bytes_of,
    to_collect,
    to_evict,
    to_free,
    with_consent,
)
from peer.store.files import ContentFiles, file_keys
from peer.store.inventory import Inventory
from peer.store.layout import StoreLayout
from tracker_raft.errors import LocalError
from tracker_raft.protocol.failure_phrases import NO_ROOM
from tracker_raft.support.output.units import size as shown

_NOTHING = ContentFiles(0, {})


class Stays(StrEnum):
    """Why a collection left a content."""

    PINNED = "pinned"
    PLACED = "placed"
    IN_USE = "in_use"
    NEEDED = "needed"
    UNASKED = "unasked"
    DAMAGED = "damaged"
    SHARED = "shared"
    FITS = "fits"


class NoRoom(LocalError):
    """A content does not fit beside what the store must keep."""


class Collected(NamedTuple):
    """The result of :meth:`~peer.store.ContentStore.collect`."""

    freed_bytes: int
    staying: Mapping[bytes, Stays]
    excess: LocalError | None
    """Says why more than the limit stays."""


def spare_bytes(directory: Path, disk: Disk) -> int:
    """What a store without a limit leaves to others, if it can: a twentieth of the disk."""
    return disk.total_bytes(directory) // 20


class Room:
    """The space of a store. ``free``: bytes that the disk has left. :meth:`make`,
    :meth:`make_spare` and :meth:`collect` run under the lock of the store. The methods raise
    :class:`OSError`."""

    def __init__(
        self,
        layout: StoreLayout,
        inventory: Inventory,
        catalog: Catalog,
        changes: Changes,
        free: Callable[[Path], int],
    ) -> None:
        self._layout, self._inventory = layout, inventory
        self._catalog, self._changes = catalog, changes
        self._free = free
        self.guard: CopyGuard | None = None
        self._lock = threading.Lock()
        self._in_use: set[bytes] = set()
        """Contents that were seen in use. Others may be too."""

    def free_bytes(self) -> int:
        return self._free(self._layout.top)

    def note_use(self, content: bytes) -> None:
        """Somebody has locked it."""
        with self._lock:
            self._in_use.add(content)

    def make(
        self,
        replaced: Container[bytes],
        new: ContentFiles,
        limit_bytes: int | None,
        giving_way: Container[bytes] = (),
    ) -> None:
        """Remove what was used longest ago until there is room for ``new`` in the place of what is
        ``replaced``. The contents that are ``giving_way`` do not count as placed.

        Raises :class:`NoRoom` with the numbers if too much must be kept.
        """
        spare = spare_bytes(self._layout.top, self._layout.disk) if limit_bytes is None else 0
        if self._fits_easily(new, limit_bytes, spare):
            return
        while True:
            held = [one for one in self._holdings(giving_way) if one.content not in replaced]
            space = Space(self._possible_bytes(held, new), limit_bytes, spare)
            looked, linked = dict[bytes, Holding](), dict[bytes, int]()
            decide = partial(to_free, new=new.by_key, space=space, linked=linked)
            plan = partial(self._plan, decide, looked, linked, giving_way)
            consent = with_consent(held, plan, self.guard)
            if consent.going is None:
                held = [looked.get(one.content, one) for one in held]
                raise self._too_little(new, space.bytes_max, held, consent)
            if self._remove(consent.going):
                return  # else somebody began to use one: decide again

    def make_spare(self, new: ContentFiles, limit_bytes: int | None, *, evict_bases: bool) -> bool:
        """Whether ``new`` fits within the limit and leaves others their part of the disk. Nothing
        is removed for it but bases, and those only if that is enough."""
        spare = spare_bytes(self._layout.top, self._layout.disk)
        if self._fits_easily(new, limit_bytes, spare):
            return True
        held = self._holdings()
        bases = self._look(one for one in held if evict_bases and one.base)
        held = [bases.get(one.content, replace(one, kept=True)) for one in held]
        space = Space(self._possible_bytes(held, new) - spare, limit_bytes)
        going = to_evict(held, new.by_key, space.bytes_max)
        return going is not None and self._remove(going)

    def _fits_easily(self, new: ContentFiles, limit_bytes: int | None, spare: int) -> bool:
        """Whether it fits even if it shares no file, and nothing of other fetches has arrived."""
        needed = sum(new.by_key.values())
        if limit_bytes is not None and self._catalog.used_bytes() + needed > limit_bytes:
            return False
        promised = sum(one.files.size for one in self._catalog.all() if not one.whole)
        return needed + promised + spare <= self.free_bytes()

    def _plan(
        self,
        decide: Callable[[Sequence[Holding]], list[Holding] | None],
        looked: dict[bytes, Holding],
        linked: dict[bytes, int],
        giving_way: Container[bytes],
        holdings: Sequence[Holding],
    ) -> list[Holding] | None:
        """What ``decide`` removes, once each of those is as on disk. It adds to ``looked`` and
        ``linked``. Each surprise doubles how many more are read, which keeps the rounds few."""
        ahead = 0
        while True:
            now = [one if one.kept else looked.get(one.content, one) for one in holdings]
            going = decide(now)
            if not (unread := [one for one in going or () if one.content not in looked]):
                return going
            if ahead:
                others = (one for one in now if not one.kept and one.content not in looked)
                unread += sorted(others, key=lambda one: one.used_s)[: len(unread) + ahead]
            read = self._look({one.content: one for one in unread}.values(), giving_way)
            links = self._linked(read.values())
            looked.update(read)
            linked.update(links)
            if not links and all(read[one.content] == one for one in unread):
                return going
            ahead = 2 * ahead or 1

    def _look(
        self, holdings: Iterable[Holding], giving_way: Container[bytes] = ()
    ) -> dict[bytes, Holding]:
        """These as they are on disk now. One that has left counts as kept: it frees nothing."""
        found = {one.content: replace(one, kept=True) for one in holdings}
        self._catalog.note(found)
        with self._lock:
            self._in_use.update(found)
        for content in found:
            if (known := self._catalog.get(content)) is not None:
                found[content] = self._holding(known, giving_way)
        return found

    def _holdings(self, giving_way: Container[bytes] = ()) -> list[Holding]:
        """Everything that takes space, as far as the catalog knows."""
        return [self._holding(known, giving_way) for known in self._catalog.all()]

    def _holding(self, known: Known, giving_way: Container[bytes]) -> Holding:
        one = known.described
        kept = one.pinned or (one.placed and one.content not in giving_way) or self._is_used(known)
        files = known.files.by_key
        return Holding(one.content, files, one.used_s, kept, known.whole, known.damaged, known.base)

    def _is_used(self, known: Known) -> bool:
        content = known.described.content
        with self._lock:  # two threads that test a lock at once would see each other
            if content in self._in_use and not known.entry.is_used():
                self._in_use.remove(content)
            return content in self._in_use

    def _remove(self, going: Iterable[Holding]) -> bool:
        known = [self._catalog.get(one.content) for one in going]
        return self._changes.remove(one.entry for one in known if one is not None)

    def _linked(self, holdings: Iterable[Holding]) -> dict[bytes, int]:
        """Files that could be evicted, and have more hard links than the store has made."""
        files = {k: size for one in holdings if not one.kept for k, size in one.files.items()}
        disk, links = self._layout.disk, Counter[bytes]()
        for key in files:
            with contextlib.suppress(FileNotFoundError):
                links[key] = disk.stat(self._layout.file(key)).st_nlink - 1
        for known in self._catalog.having(+links):
            if disk.exists(self._layout.version_path(known.entry.content)):
                found = self._inventory.manifest(known.entry)
                links.subtract(file_keys(found[0]) if found is not None else ())
        return {key: size for key, size in files.items() if links[key] > 0}

    def collect(self, limit_bytes: int | None) -> Collected:
        """See :meth:`~peer.store.ContentStore.collect`."""
        before = self._changes.freed_bytes
        self._catalog.forget()
        held = self._look(self._holdings()).values()
        damaged = self._catalog.snapshot().damaged
        remains = [one for one in held if not one.kept and not one.whole]
        self._remove(one for one in remains if one.content not in damaged or not one.files)
        self._changes.remove_strays()
        consent, excess = Consent([]), None
        while limit_bytes is not None:
            rest = [*self._look(self._holdings()).values()]
            space = Space(self._possible_bytes(rest, _NOTHING), limit_bytes)
            plan = partial(to_collect, space=space, linked=self._linked(rest))
            consent = with_consent(rest, plan, self.guard)
            if self._remove(consent.going or ()):
                if self._catalog.used_bytes() > limit_bytes:
                    excess = self._too_little(_NOTHING, limit_bytes, rest, consent)
                break
        staying = {
            known.described.content: self._why(known, consent, is_over=excess is not None)
            for known in self._catalog.all()
        }
        return Collected(self._changes.freed_bytes - before, staying, excess)

    def _why(self, known: Known, consent: Consent, *, is_over: bool) -> Stays:
        one = known.described
        if one.pinned or one.placed:
            return Stays.PINNED if one.pinned else Stays.PLACED
        if self._is_used(known):
            return Stays.IN_USE
        if one.content in consent.needed:
            return Stays.NEEDED if consent.problem is None else Stays.UNASKED
        if is_over:
            return Stays.SHARED
        return Stays.DAMAGED if known.damaged else Stays.FITS

    def _too_little(
        self, new: ContentFiles, limit: int, holdings: Sequence[Holding], consent: Consent
    ) -> LocalError:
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
            return NoRoom(
                f"{shown(kept)} in the store {place} {keeps}, which is more than {shown(limit)}; "
                f"everything else was removed{why}"
            )
        return NoRoom(
            f"{NO_ROOM} for {shown(new.size)}: of the {shown(limit)} that the store may use, "
            f"{shown(kept)} {keeps}. The store is in {place}{why}. "
            f"Make room, or raise the agent's --limit"
        )

    def available_bytes(self, limit_bytes: int | None) -> int:
        """What would fit if all went that is not pinned, placed here or known to be in use."""
        holdings = self._holdings()
        space = Space(self._possible_bytes(holdings, _NOTHING), limit_bytes)
        return max(0, space.bytes_max - bytes_of(one.files for one in holdings if one.kept))

    def _possible_bytes(self, holdings: Iterable[Holding], new: ContentFiles) -> int:
        """What all files together may take on this disk."""
        here, others = dict[bytes, int](), [new.by_key]
        for holding in holdings:
            if holding.whole:
                here.update(holding.files)
            else:
                others.append(holding.files)
        for files in others:
            here.update(self._inventory.present({k: files[k] for k in files if k not in here}))
        return sum(here.values()) + self._layout.allocated_incoming() + self.free_bytes()
