"""Decides when each changed entry of a live share is read and published. Pure.

Rules
-----
* Each entry has the waits of :mod:`..settling` for itself. Until then it keeps its last entry.
* Deletions share one wait, so that a slow removal of everything is seen as that.
* What cannot be listed or read has not gone, so it keeps its entry for as long as that lasts.
* A log need not rest: it is published as far as it goes. The next parts of all logs share one
  version in :data:`GROWING_S`, a *round*. A new log that rests is published like any other file.
* Once the bytes of a file have changed under equal stamps, it rests only if two readings agree.
* A new entry waits for the ignore files above it, and the old name of a file for the new one.
  It then goes in the same version (:mod:`.renames`).
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping
from typing import Final, NamedTuple, Protocol

from msgspec import Struct

from peer.content.manifest import LIMITS
from peer.content.pieces import HASH_BYTES
from peer.files.source.changing_files import Hashed
from peer.files.source.hash_cache import size_in
from peer.files.source.listing import ListedFile
from peer.files.source.mistakes import IGNORE_FILE
from peer.files.source.scan import Scanned
from peer.sharing import settling
from peer.sharing.in_use import Logs
from peer.sharing.live.fitting import fitting
from peer.sharing.live.published import Batch, Published, Put, above, unproven
from peer.sharing.live.renames import old_names
from peer.sharing.settling import Changes, Entry, is_lost
from tracker_raft.config import MIB

GROWING_S: Final = 30.0
GROWING_BYTES_S: Final = 20 * MIB
"""Each new part of a log makes the share read all of it, but so seldom that this rate holds."""
DELETIONS_S: Final = 300.0
"""The longest time for which a deletion waits for later ones."""
RENAMED_S: Final = 60.0
"""The longest time for which an old name waits for a new one that does not rest."""
AGREE_S: Final = 5.0
"""The least time between two readings that prove that a file rests, if its stamps do not."""
RETRY_S: Final = 10.0
"""The pause after a file could not be read."""
BURST, QUIETS_PER_VERSION = 6, 5
"""After a burst of versions, they are this many quiet times apart."""
TOO_LARGE: Final = (
    "would make the manifest too large for the piece size of this share. Start the share again, or "
    f"name the file in {IGNORE_FILE}"
)


class Present(Protocol):
    """The path as it is now."""

    @property
    def top(self) -> str: ...

    @property
    def entries(self) -> Mapping[str, Entry]: ...

    @property
    def rules(self) -> Mapping[str, bytes]:
        """The stamps of the ignore file of each directory, even if that file is left out."""

    def hides(self, path: str) -> bool:
        """Return whether an error keeps ``path`` from being listed."""


class Order(NamedTuple):
    """A file to read."""

    path: str
    file: ListedFile
    reference: Hashed | None = None
    """The bytes with which it may begin."""
    is_growing: bool = False
    """Whether it may grow meanwhile."""


class Reading(NamedTuple):
    """The result of an order, for as many bytes as were listed."""

    hashed: Hashed | None = None
    """None means that the file has gone or become shorter, or that there is an ``error``."""
    is_unchanged: bool = False
    """Whether the file had its listed stamps to the end."""
    has_grown: bool = False
    """Whether a growing file has held all these bytes at one time."""
    is_young: bool = False
    """Whether it was so new that another write might have left it its stamps."""
    error: str = ""
    spent_s: float = 0.0


class Plan(NamedTuple):
    """What to do now, and when to ask again at the latest."""

    orders: list[Order]
    batch: Batch
    again_s: float


class _Change(Struct):
    since_s: float
    changed_s: float
    check_s: float = -math.inf
    """The earliest time at which a log is read again."""
    reference: Hashed | None = None
    """The bytes with which a log is expected to begin."""
    order: Order | None = None
    ordered_s: float = 0.0
    put: Put | None = None
    retry_s: float = -math.inf
    was_interrupted: bool = False
    was_young: bool = False
    was_closed: bool = False
    """Whether a writer has closed the file since its reading began."""
    is_doubted: bool = False
    unconfirmed: Hashed | None = None
    """The last reading of a file whose bytes have changed under equal stamps."""
    error: str = ""
    held: str = ""
    """Why the file is half-written, although it rests."""


def never_rests(place: str, logs: Logs, path: str) -> str:
    why = f"{place} keeps changing, and waits until it rests"
    return why if path in logs else f"{why}. {logs.advice(path)}"


class PendingChanges:
    """The entries in which ``present`` differs from ``published``. With ``trusts_inodes``, equal
    stamps under another path mean the same file. With ``may_empty``, the last file may go."""

    def __init__(
        self,
        published: Published,
        present: Present,
        logs: Logs,
        *,
        trusts_inodes: bool,
        may_empty: bool = False,
    ) -> None:
        self._published, self._present, self._trusts_inodes = published, present, trusts_inodes
        self._logs, self._may_empty = logs, may_empty
        self._changes: dict[str, _Change] = {}
        self._hidden: set[str] = set()
        """The published paths that an error hides."""
        self._large_logs: dict[str, float] = {}
        """The logs that must skip some rounds, and until when."""
        self._round_s = self._version_s = -math.inf
        """The earliest times of the next round, and of any next one."""
        self._deleted_s = -math.inf
        """The time at which a published entry has last gone."""
        self._rules = {**present.rules}
        self._rules_changed_s: dict[str, float] = {}
        """When the ignore file of each directory has changed, until it has settled."""

    def paths(self) -> set[str]:
        """Return the paths whose published entry is not the present one."""
        return {*self._changes, *self._hidden}

    def unpublished(self) -> list[str]:
        """Return the paths with a change that still waits. A log may be published to its end."""
        present, published = self._present.entries, self._published.entries
        pairs = ((path, present.get(path), published.get(path)) for path in self._changes)
        return sorted(
            path
            for path, now, old in pairs
            if now != old
            and not (isinstance(old, ListedFile) and not old.stamps and _size(now) == _size(old))
        )

    def wants(self, order: Order) -> bool:
        return (change := self._changes.get(order.path)) is not None and change.order is order

    def troubles(self, now_s: float) -> Iterator[tuple[str, str]]:
        """Yield each file that cannot be read or has long been in use, and the reason."""
        for path, change in self._changes.items():
            if change.error:
                yield path, change.error
            elif change.put or path in self._logs:
                continue
            elif change.held and now_s - change.since_s >= settling.WARN_S:
                yield path, change.held
            elif change.changed_s - change.since_s >= settling.WARN_S:
                yield path, never_rests(self._place(path), self._logs, path)

    # -- what has happened ------------------------------------------------------------------------

    def changed(self, changes: Changes, at_s: float) -> None:
        """Record changes, of which the last has happened no later than ``at_s``."""
        for path, (before, now) in changes.items():
            if (change := self._change_of(path, at_s)) is None:
                continue
            if now is None and path in self._published.entries:
                self._deleted_s = max(self._deleted_s, at_s)
            change.changed_s, change.was_young = max(change.changed_s, at_s), False
            if change.error or (change.is_doubted and change.unconfirmed is None):
                change.error, change.retry_s = "", -math.inf
            if change.order is not None and not change.order.is_growing:
                if change.was_interrupted:  # it would be read all the time, and never to its end
                    change.retry_s = at_s + min(10 * (at_s - change.ordered_s), settling.WARN_S)
                change.order, change.was_interrupted = None, True
            if not isinstance(now, ListedFile) or _size(now) < _size(before):
                change.reference = change.order = change.put = None
                change.since_s = at_s if path in self._logs else change.since_s
            if change.put is not None and not change.put.joins_round:
                change.put = None

    def hold(self, order: Order, why: str, now_s: float) -> float:
        """Record that the file of an order is half-written, and return when to ask again."""
        change = self._changes[order.path]
        change.order, change.held, change.retry_s = None, why, now_s + settling.QUIET_S
        return change.retry_s

    def doubt(self, path: str, now_s: float) -> None:
        """Record that the bytes of a file may have changed, although its stamps have not."""
        if isinstance(self._present.entries.get(path), ListedFile):
            change = self._changes.get(path) or self._new_change(path, now_s)
            change.changed_s, change.is_doubted = now_s, True
            change.order = change.put = None

    def closed(self, path: str, now_s: float) -> None:
        """Record that a writer has closed a file. It may have written through a memory mapping.
        Some programs open a large file for writing all the time, so the reading has a bound."""
        if (change := self._changes.get(path)) is not None:
            change.was_closed = change.order is not None or change.put is not None
        elif (size := _size(self._present.entries.get(path))) > 0:
            self.doubt(path, now_s)
            self._changes[path].retry_s = now_s + size / GROWING_BYTES_S

    def review(self, now_s: float) -> None:
        """Record that the errors or the ignore files have changed."""
        before, self._rules = self._rules, {**self._present.rules}
        for directory, _ in before.items() ^ self._rules.items():
            self._rules_changed_s[directory] = now_s
        for path in [path for path in self._hidden if not self._present.hides(path)]:
            self._change_of(path, now_s)

    def pause(self, now_s: float) -> None:
        """Begin all waits again, because the whole path was away until now."""
        for change in self._changes.values():
            change.since_s = change.changed_s = now_s
        self._rules_changed_s = dict.fromkeys(self._rules_changed_s, now_s)

    def _change_of(self, path: str, now_s: float) -> _Change | None:
        """Return what is known about the change of a path, or None if nothing is to be done."""
        now, old = self._present.entries.get(path), self._published.entries.get(path)
        change = self._changes.get(path)
        self._hidden.discard(path)
        if now is None and old is not None and self._present.hides(path):
            self._hidden.add(path)
        elif now != old or (change is not None and change.is_doubted):
            return change or self._new_change(path, now_s)
        self._changes.pop(path, None)
        return None

    def _new_change(self, path: str, now_s: float) -> _Change:
        change = self._changes[path] = _Change(now_s, now_s)
        now, old = self._present.entries.get(path), self._published.entries.get(path)
        if _size(now) >= _size(old) > 0 and path in self._logs:
            change.reference = self._published.hashed(path)
        return change

    def read(self, order: Order, reading: Reading, now_s: float) -> None:
        """Record the result of an order."""
        if not self.wants(order):
            return
        path, file, hashed = order.path, order.file, reading.hashed
        change, old = self._changes[path], self._published.entries.get(path)
        change.order, change.error, change.held = None, reading.error, ""
        earlier = change.unconfirmed or (self._published.hashed(path) if old == file else None)
        if reading.error:
            change.retry_s = now_s + RETRY_S + 10 * reading.spent_s
        elif order.is_growing:
            change.check_s = now_s + max(settling.QUIET_S, _size(file) / GROWING_BYTES_S)
            change.reference = change.put = None
            if hashed is not None and reading.has_grown:
                is_whole = reading.is_unchanged and not reading.is_young
                entry = file if is_whole else unproven(file, hashed.size)
                change.reference, change.put = hashed, Put(entry, hashed.hashes, True)
        elif hashed is None or not reading.is_unchanged:
            change.changed_s = now_s
        elif reading.is_young and not change.was_young:
            change.changed_s, change.was_young = now_s, True
        elif earlier is not None and hashed != earlier:
            change.changed_s, change.unconfirmed = now_s, hashed
            change.retry_s = now_s + max(AGREE_S, 10 * reading.spent_s)
        else:
            change.put = Put(file, hashed.hashes, _size(old) > 0 and path in self._logs)

    def refuse_largest(self, batch: Batch, now_s: float) -> None:
        """Record that the manifest with ``batch`` is too large. Its largest entries must wait."""
        costs = {path: len(path) + len(put.hashes) for path, put in batch.items() if put.entry}
        left = sum(costs.values()) / 4
        for path in sorted(costs, key=costs.__getitem__, reverse=True):
            if left > 0:
                self._refuse(path, self._changes[path], now_s)
                left -= costs[path]

    def _refuse(self, path: str, change: _Change, now_s: float) -> None:
        change.put, change.error = None, f"{self._place(path)} {TOO_LARGE}"
        change.retry_s = now_s + max(GROWING_S, _size(self._present.entries.get(path)) / MIB)

    def done(self, batch: Batch, scanned: Scanned, now_s: float) -> None:
        """Record that ``scanned``, the version with ``batch``, is published."""
        if scanned.encoded != self._published.scanned.encoded:
            gap_s = QUIETS_PER_VERSION * settling.QUIET_S
            self._version_s = max(self._version_s, now_s - (BURST - 1) * gap_s) + gap_s
            if any(put.joins_round for put in batch.values()):
                self._round_s = now_s + GROWING_S
        self._large_logs = {x: s for x, s in self._large_logs.items() if s > now_s}
        for path, put in batch.items():
            if put.joins_round and (pause_s := _size(put.entry) / GROWING_BYTES_S) > GROWING_S:
                self._large_logs[path] = now_s + pause_s
        self._published.advance(batch, scanned)
        for path, put in batch.items():
            before = self._changes.pop(path, None)
            if before is not None and before.is_doubted and before.put is not put:
                self.doubt(path, now_s)
            elif (change := self._change_of(path, now_s)) is not None and before is not None:
                change.changed_s = before.changed_s
            elif before is not None and before.was_closed:
                self.closed(path, now_s)

    # -- what to do -------------------------------------------------------------------------------

    def plan(self, being_written: Collection[str], now_s: float) -> Plan:
        """Decide after a look at a path that has files."""
        present, published = self._present.entries, self._published.entries
        due = {
            path: max(self._settled_s(path, one.changed_s, being_written), one.retry_s)
            for path, one in self._changes.items()
        }
        unsettled_rules = self._unsettled_rules(being_written, now_s)
        missing = ((path, published.get(path)) for path in due if path not in present)
        gone = {path: old for path, old in missing if isinstance(old, ListedFile)}
        moved = {old.stamps: path for path, old in gone.items() if self._trusts_inodes}
        orders, ready, times = list[Order](), dict[str, Put](), [*unsettled_rules.values()]
        for path, change in [*self._changes.items()]:
            now, due_s = present.get(path), due[path]
            if unsettled_rules and path not in published and unsettled_rules.keys() & above(path):
                continue
            put: Put | None = Put(now)
            if isinstance(now, ListedFile):
                known = self._published.hashed(moved[now.stamps]) if now.stamps in moved else None
                if known is not None and change.put is None and not change.is_doubted:
                    change.put, change.order = Put(now, known.hashes), None
                if change.order is None and (change.put is None or change.put.entry != now):
                    times.append(self._order(path, change, now, due_s, now_s))
                    orders += filter(None, [change.order])
                if (put := change.put) is not None and put.joins_round:
                    due_s = self._next_round_s(path)
            if put is not None and due_s > now_s:
                times.append(due_s)
            elif put is not None and self._change_of(path, now_s) is not None:
                ready[path] = put
        times += self._hold_old_names(ready, gone, now_s)
        batch = self._batch_of(ready) if ready else {}
        if batch and (at_s := self._next_version_s(batch, due, now_s)) > now_s:
            batch, times = {}, [*times, at_s]
        return Plan(orders, batch, min(times, default=math.inf))

    def _batch_of(self, ready: Batch) -> Batch:
        """Return what may be published of ``ready``, with the old names of its entries."""
        present, published = self._present.entries, self._published.entries
        renamed = old_names(ready, self._changes, self._published, present)
        while True:
            both = {**ready, **dict.fromkeys(renamed, Put(None))}
            batch = fitting(both, self._changes, published, present, may_empty=self._may_empty)
            if all(new in batch for new in renamed.values()):
                return batch
            renamed = {old: new for old, new in renamed.items() if new in batch}

    def _unsettled_rules(self, being_written: Collection[str], now_s: float) -> dict[str, float]:
        """Return the directories whose ignore files have not settled, and when they will have."""
        unsettled = {}
        for directory, changed_s in [*self._rules_changed_s.items()]:
            stamps = self._rules.get(directory)
            if stamps and f"{directory}/{IGNORE_FILE}".lstrip("/") in being_written:
                quiet_s = settling.WHILE_OPEN_S
            else:
                is_filled = stamps and size_in(stamps)
                quiet_s = settling.QUIET_S if is_filled else settling.AFTER_DELETION_S
            if changed_s + quiet_s > now_s:
                unsettled[directory] = changed_s + quiet_s
            else:
                del self._rules_changed_s[directory]
        return unsettled

    def _settled_s(self, path: str, changed_s: float, being_written: Collection[str]) -> float:
        old, now = self._published.entries.get(path), self._present.entries.get(path)
        if now is not None and path in being_written:
            return changed_s + settling.WHILE_OPEN_S
        if old is not None and now is None:
            shared_s = max(changed_s, self._deleted_s) + settling.AFTER_DELETION_S
            return min(shared_s, changed_s + DELETIONS_S)
        is_emptied = is_lost(path, old, now)
        return changed_s + (settling.AFTER_DELETION_S if is_emptied else settling.QUIET_S)

    def _order(
        self, path: str, change: _Change, now: ListedFile, settled_s: float, now_s: float
    ) -> float:
        """Give ``change`` an order if its file is to be read, or else return when that is."""
        at_s = settled_s
        if _size(now) > 0 and path in self._logs:
            earliest_s = change.since_s + settling.QUIET_S, change.check_s, change.retry_s
            round_s = max(*earliest_s, self._next_round_s(path))
            at_s = round_s if _size(self._published.entries.get(path)) > 0 else min(at_s, round_s)
        if at_s > now_s:
            return at_s
        if not self._has_room(path, now):
            self._refuse(path, change, now_s)
            return change.retry_s
        is_growing = settled_s > now_s
        reference = change.reference if is_growing else None
        change.order, change.ordered_s = Order(path, now, reference, is_growing), now_s
        change.was_closed = False
        return math.inf

    def _next_round_s(self, path: str) -> float:
        return max(self._round_s, self._large_logs.get(path, -math.inf))

    def _has_room(self, path: str, now: ListedFile) -> bool:
        scanned = self._published.scanned
        added = _size(now) - _size(self._published.entries.get(path))
        hash_bytes = added // scanned.manifest.piece_bytes * HASH_BYTES
        return len(scanned.manifest.encode()) + hash_bytes <= LIMITS.manifest_bytes_max

    def _hold_old_names(
        self, ready: dict[str, Put], gone: Mapping[str, ListedFile], now_s: float
    ) -> list[float]:
        """Take the deletions out of ``ready`` whose files still wait under another name. Return
        when that ends."""
        by_inode = {old.inode: path for path, old in gone.items() if path in ready and old.inode}
        times = []
        for path, change in self._changes.items() if by_inode else ():
            now = self._present.entries.get(path)
            if path not in ready and isinstance(now, ListedFile) and now.inode in by_inode:
                old_name = by_inode[now.inode]
                until_s = self._changes[old_name].changed_s + RENAMED_S
                is_shorter = _size(now) < _size(gone[old_name])  # a new file has got the inode
                if not is_shorter and (now_s < until_s or change.order is not None or change.held):
                    del ready[by_inode.pop(now.inode)]
                    times.append(max(until_s, now_s + settling.QUIET_S))
        return times

    def _next_version_s(self, ready: Batch, due: Mapping[str, float], now_s: float) -> float:
        """Return when ``ready`` is published. It waits briefly for what is about to be ready, so
        that one command makes one version."""
        first_s = min(min(due[path], now_s) for path in ready)
        until_s, at_s = first_s + settling.QUIET_S / 2, self._version_s
        has_round = any(put.joins_round for put in ready.values())
        for path, change in self._changes.items():
            if change.order is not None:
                if has_round and change.order.is_growing:
                    at_s = max(at_s, min(change.ordered_s, until_s) + settling.QUIET_S)
                else:
                    at_s = max(at_s, min(until_s, change.ordered_s + settling.QUIET_S / 2))
            elif due[path] <= until_s and not change.put:
                is_brief = change.changed_s - change.since_s < settling.QUIET_S
                at_s = max(at_s, due[path] if is_brief else at_s)
        return at_s

    def _place(self, path: str) -> str:
        return f"{self._present.top}/{path}" if path else self._present.top


def _size(entry: Entry | None) -> int:
    return entry.source.size if isinstance(entry, ListedFile) else -1
