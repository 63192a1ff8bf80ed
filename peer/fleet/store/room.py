"""Makes room in a store: measures its space, and removes what :mod:`peer.fleet.store.eviction`
chooses.

It plans with the catalog, and reads from the disk only the contents that a plan would remove. After
an eviction it measures the disk again, because a file that is open, mapped or reflinked frees
nothing.
"""

from __future__ import annotations

import contextlib
import threading
from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from copy import replace
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from peer.fleet.store.catalog import Catalog, Known
from peer.fleet.store.changes import Changes
from peer.fleet.store.consent import Consent, CopyGuard, Plan, released, with_consent
from peer.fleet.store.eviction import (
    Holding,
    Inodes,
    Space,
    bytes_of,
    to_collect,
    to_evict,
    to_examine,
    to_fit,
    to_free,
    to_relieve,
    to_unlink,
)
from peer.fleet.store.files import ContentFiles, file_keys
from peer.fleet.store.inventory import Inventory
from peer.fleet.store.layout import StoreLayout
from peer.fleet.store.reasons import HostFacts, reasons_of
from peer.fleet.store.refusal import NoRoom as NoRoom
from peer.fleet.store.refusal import refusal, too_few_inodes
from peer.fleet.store.reserve import Reserve, rounding_bytes
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.protocol.deletion_rules import Pressure, Reason, standing

RECENT_S: Final = 10.0
"""How long after its last use a content is spared by the periodic check of free space, so that its
user can open it."""
BORROWED_S: Final = 3600.0
"""How long after its last use a content may stay in the disk's reserved space, if it was fetched
into that space."""
WAITS_MAX: Final = 3
"""An eviction waits at most this many times for the disk to show the freed space."""
NOISE_SHARE: Final = 10
"""The free space may grow by 1/NOISE_SHARE less than was evicted, because others write too."""
MEASURED_FILES_S: Final = 1000
"""The number of files being fetched for which a measurement of the store's room may be one second
older."""

SPARE_INODES: Final = 64
"""The inodes that stay free for the store's own records, and for the start of the next fetch."""
FETCH_INODES: Final = 8
"""The inodes that one fetch takes beside the files and directories of its content."""
SHARDS: Final = 256
"""The number of directories over which the stored files are spread."""
_NOTHING = ContentFiles(0, {})


class Stays(StrEnum):
    """The first obstacle that garbage collection met at a content."""

    PINNED = "pinned"
    PLACED = "placed"
    IN_USE = "in_use"
    NEEDED = "needed"
    UNASKED = "unasked"
    DAMAGED = "damaged"
    SHARED = "shared"
    FITS = "fits"


class Collected(NamedTuple):
    """The result of a garbage collection (:meth:`~peer.fleet.store.store.ContentStore.collect`)."""

    freed_bytes: int
    staying: Mapping[bytes, Stays]
    excess: LocalError | None
    """The error that explains why the store is still above its limit, if it is."""


class Occasion(NamedTuple):
    """Why contents are to go, and what the caller knows about them."""

    pressure: Pressure = Pressure.ROOM
    facts: HostFacts = HostFacts()
    guard: CopyGuard | None = None
    """This guard is asked in place of the store's own."""


FOR_ROOM: Final = Occasion()


class _Tally:
    """The counts of removed bytes, bytes not freed and waits, over all rounds of one eviction."""

    removed_bytes = unfreed_bytes = waits = 0


class Room:
    """Measures the space of a store, and evicts contents to make room.

    ``free`` returns the bytes that the disk has left. :meth:`make`, :meth:`make_spare`,
    :meth:`relieve` and :meth:`collect` run under the lock of the store. The methods raise
    :class:`OSError`.
    """

    def __init__(
        self,
        layout: StoreLayout,
        inventory: Inventory,
        catalog: Catalog,
        changes: Changes,
        free: Callable[[Path], int],
        reserve: Reserve,
    ) -> None:
        self._layout, self._inventory = layout, inventory
        self._catalog, self._changes = catalog, changes
        self._free, self._reserve = free, reserve
        self._borrowers: set[bytes] = set()
        """These contents were fetched although they took a part of the reserve."""
        self.guard: CopyGuard | None = None
        self.loans: Container[bytes] = ()
        self.assigned: Container[bytes] = ()
        """These contents may use the reserve down to its floor."""
        self._lock = threading.Lock()
        self._in_use: set[bytes] = set()
        """Contents that were seen in use. Others may be too."""
        self._measured: tuple[float, int] | None = None
        """The time and the result of the last measurement of the space that the store could use."""

    def free_bytes(self) -> int:
        return self._free(self._layout.top)

    def note_use(self, content: bytes) -> None:
        """Record that a reader or a fetch has locked ``content``, so that it counts as in use."""
        with self._lock:
            self._in_use.add(content)

    def reserve_bytes(self) -> int:
        return self._reserve.bytes_of(self._layout.disk.total_bytes(self._layout.top))

    def _lent_bytes(self) -> int:
        if (floor := self._reserve.floor) is None:
            return 0
        total = self._layout.disk.total_bytes(self._layout.top)
        return max(0, self._reserve.bytes_of(total) - floor.bytes_of(total))

    def writable_bytes(self) -> int:
        """Return what a fetch may write without an eviction."""
        return self.free_bytes() - (self.reserve_bytes() if self._reserve.is_firm else 0)

    def make(
        self,
        content: bytes,
        replaces: bytes,
        new: ContentFiles,
        limit_bytes: int | None,
        occasion: Occasion = FOR_ROOM,
        directories: int = 0,
    ) -> None:
        """Evict until the disk has room for ``new``, the files of ``content``, which
        take the place of those of ``replaces``.

        Raises :class:`NoRoom` with the numbers if too much must be kept.
        """
        inodes = self._short_inodes(content, new, directories, are_here=bool(replaces))
        reserve = self.reserve_bytes()
        with_rounding = reserve and reserve + rounding_bytes(new.by_key.values())
        self._borrowers.discard(content)
        if not inodes.wanted and self._fits_easily(new, limit_bytes, with_rounding):
            return
        # A refusal would not protect the reserve from what has its space already.
        unwritten = [] if replaces else self._unwritten(content, new)
        is_firm = self._reserve.is_firm and bool(unwritten)
        rounding = reserve and rounding_bytes(unwritten)
        lent = self._lent_bytes() if content in self.assigned else 0
        tally = _Tally()
        while True:
            held = [o for o in self._holdings(occasion) if o.content not in (content, replaces)]
            space = Space(self._possible_bytes(new), limit_bytes, reserve + rounding, is_firm, lent)
            looked, linked = dict[bytes, Holding](), dict[bytes, int]()
            decide = partial(to_fit, new=new.by_key, space=space, linked=linked, short=inodes)
            plan = partial(self._plan, decide, looked, linked, occasion)
            consent = self._consent(held, plan, occasion)
            if consent.going is None:
                if space.short_bytes(held, new.by_key) > 0 and self._removes_strays(new):
                    continue
                held, top = [looked.get(one.content, one) for one in held], self._layout.top
                left = [replace(o, kept=True) if o.content in consent.needed else o for o in held]
                if inodes.least and to_free(left, new.by_key, space, linked) is not None:
                    raise too_few_inodes(top, len(new.by_key))
                raise refusal(top, new, space, held, consent, linked, tally.unfreed_bytes)
            short = space.short_bytes(held, new.by_key)
            if not consent.going:
                if short > 0 and not self._reserve.is_firm:
                    self._borrowers &= {one.content for one in held}
                    self._borrowers.add(content)
                return
            self._evict(consent.going, short, tally)
            inodes = Inodes()
            if self._fits_easily(new, limit_bytes, with_rounding):
                return  # else only a new plan can tell

    def _consent(
        self, holdings: Sequence[Holding], plan: Plan, occasion: Occasion = FOR_ROOM
    ) -> Consent:
        facts = occasion.facts._replace(lent=self.loans)

        def own_reasons(content: bytes) -> list[Reason]:
            known = self._catalog.get(content)
            return [] if known is None else reasons_of(known.described, facts, is_used=False)

        return with_consent(holdings, plan, occasion.guard or self.guard, own_reasons)

    def _removes_strays(self, new: ContentFiles) -> bool:
        """Remove the files that belong to no content, and return whether that freed anything."""
        before = self._changes.freed_bytes
        self._changes.remove_strays(new.by_key)
        return self._changes.freed_bytes > before

    def lacks_inodes(self, count: int = 0) -> int:
        free = self._layout.disk.free_inodes(self._layout.top)
        return 0 if free is None else max(0, count + SPARE_INODES - free)

    def _short_inodes(
        self, content: bytes, new: ContentFiles, directories: int, *, are_here: bool
    ) -> Inodes:
        if not (wanted := self.lacks_inodes(2 * len(new.by_key) + directories)):
            return Inodes()  # twice, because a link may take an inode too
        files = 0 if are_here else len(self._unwritten(content, new))
        needed = files + min(files, SHARDS) + directories + FETCH_INODES
        return Inodes(wanted, files and self.lacks_inodes(needed - SPARE_INODES))

    def free_inodes(self) -> None:
        """Evict until the disk has its spare inodes."""
        while short := self.lacks_inodes():
            plan = partial(self._plan, partial(to_unlink, files=short), {}, {}, FOR_ROOM)
            going = self._consent(self._holdings(), plan).going
            if not going or not self._remove(going):
                return

    def discard(self, contents: Iterable[bytes], occasion: Occasion) -> list[bytes]:
        """Remove those of ``contents`` that may be evicted, and return them."""
        known = filter(None, map(self._catalog.get, sorted(contents)))
        held = [*self._look((self._holding(one, occasion) for one in known), occasion).values()]
        self._remove(going := released(held, occasion.guard or self.guard))
        return [one.content for one in going if self._catalog.get(one.content) is None]

    def reasons(self, contents: Iterable[bytes], facts: HostFacts) -> dict[bytes, list[Reason]]:
        known = {o.described.content: o for o in map(self._catalog.get, contents) if o is not None}
        with self._lock:
            self._in_use.update(known)
        return {content: self._reasons(one, facts) for content, one in known.items()}

    def _reasons(self, known: Known, facts: HostFacts) -> list[Reason]:
        return reasons_of(known.described, facts, is_used=self._is_used(known))

    def _unwritten(self, content: bytes, new: ContentFiles) -> list[int]:
        """Return the sizes of the files that are not here. A damaged file counts as here, and all
        do if an earlier fetch has allocated their space."""
        here = {*self._inventory.present(new.by_key), *self._layout.all_damaged()}
        sizes = [size for key, size in new.by_key.items() if key not in here]
        return sizes if sum(sizes) > self._layout.incoming(content).allocated() else []

    def _evict(self, going: Iterable[Holding], short_bytes: int, tally: _Tally) -> None:
        """Remove the contents in ``going``, except those that have come into use. If the disk does
        not yet show the ``short_bytes`` as free, wait a little. The next plan would otherwise evict
        more for space that is on its way."""
        free, before = self.free_bytes(), self._changes.freed_bytes
        self._remove(going)
        removed = self._changes.freed_bytes - before
        tally.removed_bytes += removed
        wanted = free + min(short_bytes, removed - removed // NOISE_SHARE)
        if short_bytes > 0 and self.free_bytes() < wanted:
            if tally.waits < WAITS_MAX:
                tally.waits += 1
                self._layout.disk.await_free(self._layout.top, wanted, self.free_bytes)
            if (now := self.free_bytes()) < wanted:
                tally.unfreed_bytes += removed - max(0, now - free)

    def relieve(self, free_bytes: int, *, all_or_nothing: bool) -> int:
        """Evict until the disk has ``free_bytes`` or nothing more may go, and return the bytes that
        were removed.

        ``all_or_nothing`` is for a waiting fetch. It evicts only while the goal is within reach,
        and includes contents that were just used.
        """
        tally, needed = _Tally(), self._needed()
        while self.free_bytes() < free_bytes:
            held = [replace(o, kept=True) if o.content in needed else o for o in self._holdings()]
            if all(one.kept for one in held):
                break
            space = Space(self._possible_bytes(_NOTHING), None, free_bytes, all_or_nothing)
            now_s, linked = self._now_s(), dict[bytes, int]()
            recent_s = (now_s, now_s) if all_or_nothing else (now_s - RECENT_S, now_s + RECENT_S)
            decide = partial(to_relieve, space=space, linked=linked, recent_s=recent_s)
            plan = partial(self._plan, decide, {}, linked, FOR_ROOM)
            if not (going := self._consent(held, plan).going):
                break
            self._evict(going, space.short_bytes(held, {}), tally)
        return tally.removed_bytes

    def _needed(self) -> Container[bytes]:
        """Return the copies that the guard would refuse. To ask for their release would be a write
        to the trackers, again and again while the disk stays full."""
        copies = {one.content for one in self._holdings() if one.needs_consent and not one.kept}
        try:
            return self.guard.needed() if self.guard is not None and copies else ()
        except P2PError:
            return copies

    def _now_s(self) -> float:
        return self._layout.disk.now_ns() / 10**9

    def make_spare(self, new: ContentFiles, limit_bytes: int | None, *, evict_bases: bool) -> bool:
        """Return whether ``new`` fits within the limit and outside the reserve. With
        ``evict_bases``, pushed versions that are kept for deltas are removed if that is enough.
        Nothing else is removed."""
        spare = self.reserve_bytes()
        if self._fits_easily(new, limit_bytes, spare):
            return True
        held = self._holdings()
        bases = self._look(one for one in held if evict_bases and one.base)
        held = [bases.get(one.content, replace(one, kept=True)) for one in held]
        space = Space(self._possible_bytes(new) - spare, limit_bytes)
        going = to_evict(held, new.by_key, space.bytes_max)
        if not going:
            return going is not None
        self._evict(going, space.short_bytes(held, new.by_key), _Tally())
        return self.make_spare(new, limit_bytes, evict_bases=False)

    def _fits_easily(self, new: ContentFiles, limit_bytes: int | None, spare: int) -> bool:
        """Return whether ``new`` fits with ``spare`` bytes left, even if it shares no file and
        nothing of other fetches has arrived."""
        needed = sum(new.by_key.values())
        if limit_bytes is not None and self._catalog.used_bytes() + needed > limit_bytes:
            return False
        promised = sum(one.files.size for one in self._catalog.unfinished())
        return needed + promised + spare <= self.free_bytes()

    def _plan(
        self,
        decide: Plan,
        looked: dict[bytes, Holding],
        linked: dict[bytes, int],
        occasion: Occasion,
        holdings: Sequence[Holding],
    ) -> list[Holding] | None:
        """Return the contents that ``decide`` evicts, after confirming the state of each on disk.

        The findings are added to ``looked`` and ``linked``. After a mismatch, the contents that
        would go next are read too.
        """
        looks_ahead = False
        while True:
            now = [one if one.kept else _updated(one, looked) for one in holdings]
            going = decide(now)
            if not (unread := to_examine(going or (), now if looks_ahead else (), looked)):
                return going
            read = self._look(unread, occasion)
            links = self._linked(read.values())
            looked.update(read)
            linked.update(links)
            if not links and all(_updated(one, read) == one for one in unread):
                return going
            looks_ahead = True

    def _look(
        self, holdings: Iterable[Holding], occasion: Occasion = FOR_ROOM
    ) -> dict[bytes, Holding]:
        """Read the state of these contents from disk again. One that has left the store counts as
        kept, because evicting it frees nothing."""
        found = {one.content: replace(one, kept=True) for one in holdings}
        self._catalog.note(found)
        with self._lock:
            self._in_use.update(found)
        for content in found:
            if (known := self._catalog.get(content)) is not None:
                found[content] = self._holding(known, occasion)
        return found

    def _holdings(self, occasion: Occasion = FOR_ROOM) -> list[Holding]:
        """Everything that takes space, as far as the catalog knows."""
        return [self._holding(known, occasion) for known in self._catalog.all()]

    def _holding(self, known: Known, occasion: Occasion) -> Holding:
        one = known.described
        kept = bool(standing(self._reasons(known, occasion.facts), occasion.pressure))
        spared = one.content in self._borrowers and abs(self._now_s() - one.used_s) < BORROWED_S
        state = known.whole, known.damaged, known.base, spared
        return Holding(one.content, known.files.by_key, one.used_s, kept, *state)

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
        """Collect the store's garbage, and evict down to ``limit_bytes``. See
        :meth:`~peer.fleet.store.store.ContentStore.collect`."""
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
            space = Space(self._possible_bytes(_NOTHING), limit_bytes)
            plan = partial(to_collect, space=space, linked=self._linked(rest))
            consent = self._consent(rest, plan)
            if self._remove(consent.going or ()):
                if self._catalog.used_bytes() > limit_bytes:
                    space = Space(limit_bytes, limit_bytes)
                    excess = refusal(self._layout.top, _NOTHING, space, rest, consent, {})
                break
        staying = {
            known.described.content: self._why(known, consent, is_over=excess is not None)
            for known in self._catalog.all()
        }
        return Collected(self._changes.freed_bytes - before, staying, excess)

    def _why(self, known: Known, consent: Consent, *, is_over: bool) -> Stays:
        one = known.described
        if own := self._reasons(known, FOR_ROOM.facts):
            return Stays(own[0])
        if one.content in consent.needed:
            return Stays.NEEDED if consent.problem is None else Stays.UNASKED
        if is_over:
            return Stays.SHARED
        return Stays.DAMAGED if known.damaged else Stays.FITS

    def available_bytes(self, limit_bytes: int | None) -> int:
        """Return the bytes that would fit after evicting everything that is not pinned, placed here
        or known to be in use."""
        with self._lock:
            in_use = [*self._in_use]
        known = (*self._catalog.special(), *map(self._catalog.get, in_use))
        holdings = [self._holding(one, FOR_ROOM) for one in known if one]
        reserve = self.reserve_bytes() - self._lent_bytes() if self._reserve.is_firm else 0
        space = Space(self._recent_possible_bytes() - reserve, limit_bytes)
        return max(0, space.bytes_max - bytes_of(one.files for one in holdings if one.kept))

    def _recent_possible_bytes(self) -> int:
        """Return the space that the store could use, from an earlier measurement while many files
        are being fetched. A measurement looks at each of them, which slows the fetch, and the
        fetch's own writes do not change the result."""
        unfinished = self._catalog.unfinished()
        files = sum(len(one.files.by_key) for one in unfinished if self._is_used(one))
        now_s, last = self._now_s(), self._measured
        if last is None or not 0 <= now_s - last[0] < files // MEASURED_FILES_S:
            last = self._measured = now_s, self._possible_bytes(_NOTHING)
        return last[1]

    def _possible_bytes(self, new: ContentFiles) -> int:
        """Return the space that the store could use on this disk: what it takes now, and what is
        free."""
        due = {k: n for one in self._catalog.unfinished() for k, n in one.files.by_key.items()}
        others = {key: new.by_key[key] for key in self._catalog.unused(new.by_key)}
        here = self._catalog.used_bytes() - sum(due.values())
        here += sum(self._inventory.present(due | others).values())
        return here + self._layout.allocated_incoming() + self.free_bytes()


def _updated(one: Holding, looked: Mapping[bytes, Holding]) -> Holding:
    """Return the state that was read from disk, if any, with the rank that is known."""
    return replace(looked[one.content], worth=one.worth) if one.content in looked else one
