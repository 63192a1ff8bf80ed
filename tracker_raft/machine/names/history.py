"""The newest changes of files, for watches. Pure; part of the replicated state.

Rules
-----
* An operation that changes files is one change, at the log position of the operation. A refusal, a
  repeat, or publishing the same content again is no change.
* The newest ``changes_kept_max`` changes are kept, and the rest of the oldest one's *run*. The
  *horizon* is the position after the newest dropped change. A watch from before the horizon is
  refused, because it could miss changes. The horizon is the same on every tracker at the same
  entry, so a watch can continue on any of them.
* Changes are in the digest and in snapshots. So a tracker loaded from a snapshot can serve watches
  from earlier positions.

Storage
-------
A list in log order, trimmed at the old end in batches. Most changes publish new names, many in one
entry. Up to :data:`RUN_MAX` consecutive ones form a run, which is one item of the digest and one
row of a snapshot: hashing them one by one would take a fifth of the time of an operation. All other
changes, and all changes at cluster version 1, are stored alone. A change takes about 400 bytes, and
with the longest name and metadata 2.5 KB: 41 MB for all.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence, Sized
from operator import itemgetter
from typing import Any, Final

import msgpack

from tracker_raft.config import MachineLimits
from tracker_raft.errors import Compacted
from tracker_raft.machine.names import record as naming
from tracker_raft.machine.names.checks import check_change
from tracker_raft.machine.names.record import UNSIGNED, Version, numbers_of, without
from tracker_raft.machine.names.version_info import about_of, shown
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import WAITING_MAX, Digest, Item
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.protocol.changes import (
    PUBLISHED,
    REMOVED,
    REPLACED,
    VERSION_REMOVED,
    Change,
    Place,
)
from tracker_raft.protocol.meta import meta_text
from tracker_raft.versions import Features

RawChange = tuple[int, int, str, bytes | tuple[bytes]]
"""One undecoded change: (log index, position, name, packed details). For a new name, the details
are a tuple that holds the name's record at that time (:mod:`tracker_raft.machine.names.record`)."""
Bound = tuple[int, str, bytes]
"""The publish of one new name: (position, name, packed record). The registry shares the record."""
StoredRow = tuple[int, int, str, bytes | tuple[Bound, ...]]
"""One item of the change history: a single :data:`RawChange`, or a batch (a run) of new names. A
run has the position of its first change and an empty name."""

RUN_MAX: Final = 128
"""The most publishes of new names that are stored together as one run."""
LOOKS_MAX: Final = 2_048
"""The most changes that one request examines, which takes about 1 ms."""
READ_BYTES_MAX: Final = 256 * 1024
"""The size of the packed changes in one reply, so that it fits a frame whatever their metadata."""
_LUMP: Final = 1_024
"""The number of dropped items that accumulate before they are deleted from the list together."""
_ENDS: Final[tuple[Any, ...]] = ("", (), b"", ())
"""The defaults of a packed change's optional last fields: the tag, further dropped versions, the
signature, and the version's time, publisher and metadata. Trailing defaults are left out."""
_place = itemgetter(0, 1)


class ChangeHistory(StatePart):
    """The newest changes to names, in log order, from which watches are served."""

    def __init__(self, limits: MachineLimits, digest: Digest, features: Features) -> None:
        self.place: Place = (0, 0)
        """The log position of the current operation."""
        self.horizon: Place = (0, 0)
        """The log position from which all changes are still kept."""
        self._features = features
        self.named: Callable[[Iterable[str]], None] = lambda names: None
        """A callback that receives the names that each change affects."""
        self.dependents: Sequence[Sized] = ()
        """The tables for which :attr:`named` is called. While they are empty, it is not."""
        self._kept_max = limits.changes_kept_max
        self._digest = digest
        self._bound: list[Bound] = []
        """The current entry's publishes of new names that are not yet stored as a run."""
        self._bound_at = 0
        self._stored: list[StoredRow] = []
        self._hashes: list[int] = []
        """The hash of each stored item that the digest has received. The newest changes are
        reported later (:class:`~tracker_raft.machine.snapshot.digest.Part`)."""
        self._start = 0
        """The number of items at the start of the list that are dropped but not yet deleted."""
        self._count = 0
        self._pack = msgpack.Packer(use_bin_type=True).pack
        digest.join(self)

    def __len__(self) -> int:
        return self._count

    # -- writes -----------------------------------------------------------------------------------

    def published(
        self, names: Iterable[str], packed: Iterable[bytes], positions: Iterable[int]
    ) -> None:
        """Record the publishing of new names, the most frequent change.

        ``packed`` has each name's record, and ``positions`` each operation's position in the
        current entry.
        """
        self._bound_at = self.place[0]
        self._bound += zip(positions, names, packed, strict=True)
        if any(self.dependents):
            self.named(names)

    def note(self, name: str, before: Sequence[Version], after: Sequence[Version]) -> None:
        """Record that the current operation replaced ``before``, the versions of ``name``, by
        ``after``."""
        newest = after[-1].version if after else 0
        dropped: list[int] = []
        if newest > (before[-1].version if before else 0):
            kind, version = (REPLACED if before else PUBLISHED), after[-1]
            if len(after) <= len(before):
                dropped = [one.version for one in without(before, numbers_of(after))]
        elif after:
            if not (gone := without(before, numbers_of(after))):
                if any(self.dependents):  # an older version was added, which no watch reports
                    self.named((name,))
                return
            kind, version = VERSION_REMOVED, gone[0]
        else:
            kind, version = REMOVED, before[-1]
        *others, last = dropped or (0,)
        self._note(name, (kind, newest, last), version, "", others)

    def tagged(self, kind: str, newest: int, name: str, version: Version, tag: str) -> None:
        """Record that ``tag`` was set to ``version`` or removed, as ``kind`` says. ``newest`` is
        the name's newest version."""
        time_ms, publisher, meta = shown(version.about, version.signature)
        about = about_of(time_ms, publisher, meta_text(meta) if meta else "")
        self._note(name, (kind, newest, 0), version._replace(about=about), tag)

    def _note(
        self,
        name: str,
        what: tuple[str, int, int],
        version: Version,
        tag: str = "",
        others: Sequence[int] = (),
    ) -> None:
        """Store one change of ``name``. ``what`` is (kind of change, newest version, dropped
        version)."""
        if self._bound:
            self._end_run()
        self._store((*self.place, name, self._packed(what, version, tag, others)), 1)
        if any(self.dependents):
            self.named((name,))

    def _packed(
        self,
        what: tuple[str, int, int],
        version: Version,
        tag: str = "",
        others: Sequence[int] = (),
    ) -> bytes:
        end: tuple[Any, ...] = (tag, tuple(others), version.signature, version.about)
        while end and end[-1] == _ENDS[len(end) - 1]:
            end = end[:-1]
        data: bytes = self._pack((*what, *version[:UNSIGNED], *end))
        return data

    def _store(self, stored: StoredRow, count: int) -> None:
        self._stored.append(stored)
        self._count += count

    def _end_run(self) -> None:
        bound, self._bound = self._bound, []
        if not self._features.change_runs:
            for position, name, packed in bound:
                (version,) = naming.unpack(packed).kept
                alone = self._packed((PUBLISHED, version.version, 0), version)
                self._store((self._bound_at, position, name, alone), 1)
            return
        self._count += len(bound)
        while bound:
            run, bound = tuple(bound[:RUN_MAX]), bound[RUN_MAX:]
            self._stored.append((self._bound_at, run[0][0], "", run))

    def end_entry(self, now_ms: int, place: Place) -> None:
        """Store the entry's publishes, and drop old changes."""
        if self._bound:
            self._end_run()
        if len(self._stored) - len(self._hashes) >= WAITING_MAX:
            self.settle()
        while self._count > self._kept_max:
            oldest = self._stored[self._start]
            index, position, _, rest = oldest
            size, last = (len(rest), rest[-1][0]) if isinstance(rest, tuple) else (1, position)
            if self._count - size < self._kept_max:
                break
            if self._start == len(self._hashes):
                self.settle()
            self._digest.remove_known(self._hashes[self._start], self._item, oldest)
            self._count -= size
            self._start += 1
            self.horizon = index, last + 1
        if self._start >= _LUMP:
            del self._stored[: self._start]
            del self._hashes[: self._start]
            self._start = 0

    def settle(self) -> None:
        """Report the newest changes to the digest."""
        new = self._stored[len(self._hashes) :]
        self._hashes += self._digest.insert_many([*map(self._item, new)])

    def _item(self, stored: StoredRow) -> Item:
        index, position, name, rest = stored
        return "change", index, position, name, self._pack(rest) if type(rest) is tuple else rest

    # -- reads ------------------------------------------------------------------------------------

    def since(self, place: Place) -> Iterator[RawChange]:
        """Yield the changes from ``place`` on, oldest first. No change may be added during the
        iteration."""
        stored = self._stored
        for at in range(self._find(place), len(stored)):
            index, position, name, rest = stored[at]
            if not isinstance(rest, tuple):
                yield index, position, name, rest
                continue
            if (index, position) < place:
                rest = tuple(bound for bound in rest if (index, bound[0]) >= place)
            for position, one, packed in rest:
                yield index, position, one, (packed,)

    def newest(self, limit: int) -> list[RawChange]:
        """The last changes, newest first."""
        found: list[RawChange] = []
        for at in range(len(self._stored) - 1, self._start - 1, -1):
            index, position, name, rest = self._stored[at]
            if isinstance(rest, tuple):
                last = rest[-limit:]
                found += [(index, at, one, (packed,)) for at, one, packed in reversed(last)]
            else:
                found.append((index, position, name, rest))
            if len(found) >= limit:
                break
        return found[:limit]

    def _find(self, place: Place) -> int:
        """The list index of the first change from ``place`` on, which may be inside a run."""
        at = bisect_left(self._stored, place, lo=self._start, key=_place)
        if at > self._start:
            before = self._stored[at - 1]
            if (before[0], _last_position(before)) >= place:
                return at - 1
        return at

    def read(
        self, prefix: str, place: Place, limit: int, sees: Callable[[str], bool] | None = None
    ) -> tuple[list[RawChange], Place | None]:
        """Return up to ``limit`` changes of names with ``prefix`` from ``place`` on, oldest first,
        and the place to continue from, which is None at the end.

        ``sees`` filters the names. The call examines at most :data:`LOOKS_MAX` changes, so it may
        return no change but a place to continue. Raises :class:`Compacted`.
        """
        if place < self.horizon:
            oldest = self.horizon[0] + 1
            raise Compacted(
                f"changes from {place[0]}.{place[1]} on were requested, but those before entry "
                f"{oldest} are no longer kept. List the files again, then watch from the entry "
                f"after that of the listing",
                oldest=oldest,
            )
        found: list[RawChange] = []
        size = 0
        for looked, change in enumerate(self.since(place)):
            if looked == LOOKS_MAX:
                return found, change[:2]
            if change[2].startswith(prefix) and (sees is None or sees(change[2])):
                if len(found) == limit or size > READ_BYTES_MAX:
                    return found, change[:2]
                found.append(change)
                rest = change[3]
                size += len(rest if isinstance(rest, bytes) else rest[0])
        return found, None

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot table ``changes``: (index, position, name, details), in log
        order."""
        check = row_checks.each(check_change)
        return (
            Table("changes", "change", itemgetter(1, 2), self._rows_after, check, self.load, None),
        )

    def _rows_after(self, key: Place | None) -> Iterator[tuple[Place, Row]]:
        place = (0, 0) if key is None else (key[0], key[1] + 1)
        start = bisect_left(self._stored, place, lo=self._start, key=_place)
        for at in range(start, len(self._stored)):
            stored = self._stored[at]
            yield _place(stored), self._item(stored)[1:]

    def load(self, rows: Iterable[tuple[int, int, str, bytes]]) -> None:
        """Load rows of a snapshot. Raises ``ValueError`` for changes out of order: the next
        snapshot would return to the same ones for ever."""
        for index, position, name, packed in rows:
            if self._stored and _place(self._stored[-1]) >= (index, position):
                raise ValueError(f"change {index}.{position} is out of order")
            if name:
                self._store((index, position, name, packed), 1)
            else:
                run = msgpack.unpackb(packed, use_list=False)
                self._store((index, position, name, run), len(run))
        self.settle()


def _last_position(stored: StoredRow) -> int:
    return stored[3][-1][0] if isinstance(stored[3], tuple) else stored[1]


def unpack(kept: RawChange) -> Change:
    """Decode a change."""
    index, position, name, rest = kept
    if not isinstance(rest, bytes):
        first = naming.unpack(rest[0]).record(name, None)
        return Change(index, position, PUBLISHED, first, first.version, 0)
    fields: tuple[Any, ...] = msgpack.unpackb(rest, use_list=False)
    kind, newest, dropped, *more = fields
    tag, others, signature, about = [*more[UNSIGNED:], *_ENDS[len(more) - UNSIGNED :]]
    version: list[Any] = [*more[:UNSIGNED], signature, b"", about]
    return Change(
        index, position, kind, Version(*version).record(name, ()), newest, dropped, tag, others
    )
