"""The audit trail: who changed names, tags, settings, keys and members. Pure.

Rules
-----
* A write has a row if it succeeded, changed something, and its session belongs to a principal
  (:class:`~tracker_raft.protocol.access.Actor`). A repeat has none.
* What trackers note themselves has a random id. The same id is noted once, while its row is kept.
* The newest ``audit_rows_max`` rows are kept, and the rest of the oldest run.
* There is no secret in a row: the hash of a join token is public to operators.

Storage: the rows of an entry form runs of up to :data:`RUN_MAX`, each one item of the digest and
one row of a snapshot, because most entries publish many names. A cluster without identity has none.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Any, Final, NamedTuple

import msgpack

from tracker_raft.config import MachineLimits
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.protocol.access import KEY_CHARS_MIN, Actor, check_actor
from tracker_raft.protocol.audit import Audit, NoteAction, check_note_id
from tracker_raft.protocol.changes import Place
from tracker_raft.protocol.commands import (
    Operation,
    Publish,
)
from tracker_raft.protocol.fields import LABEL_BYTES_MAX, NAME_BYTES_MAX, check_text
from tracker_raft.support.labels import LABELS_CHARS_MAX

RUN_MAX: Final = 128
PAGE_ROWS: Final = 512
"""The number of audit rows after which a request stops, once it has finished the current run."""


class Deed(NamedTuple):
    """One audited change: who did what to which name. The log index and time are stored apart."""

    position: int
    actor: Actor
    action: str
    """The name of the operation."""
    name: str
    """The file name; empty for other changes."""
    detail: str
    id: bytes = b""
    """The random id that prevents duplicates of a tracker's own note. Other rows have none."""


class AuditRun(NamedTuple):
    """A batch of audited changes from one log entry, stored as one snapshot row."""

    time_ms: int
    size: int
    packed: bytes
    """The msgpack encoding of (actors, rows). Each row refers to its actor by index."""


class AuditTrail(StatePart):
    """The record of who changed what. It keeps the newest changes, in log order."""

    def __init__(self, limits: MachineLimits, digest: Digest) -> None:
        self._rows_max = limits.audit_rows_max
        self._digest = digest
        self._pack = msgpack.Packer(use_bin_type=True).pack
        self._new: list[tuple[Any, ...]] = []
        """The fields of each :class:`Deed` of the current entry."""
        self._runs: OrderedDict[Place, AuditRun] = OrderedDict()
        """The stored batches of changes by log index and position, oldest first."""
        self._count = 0

    # -- writes -----------------------------------------------------------------------------------

    def note(self, position: int, actor: Actor, action: str, name: str, detail: str) -> None:
        self._new.append((position, actor, action, name, detail))

    def note_action(self, position: int, done: NoteAction) -> None:
        """Record an action that happened outside the log, unless its id is already recorded."""
        known = (run.packed for run in self._runs.values())
        # The ids are random, so their bytes are nowhere else.
        if not done.id or not (
            any(done.id in packed for packed in known) or any(done.id in row for row in self._new)
        ):
            own = (done.id,) if done.id else ()
            self._new.append((position, Actor(*done.by), done.action, "", done.detail, *own))

    def note_publishes(self, deeds: Iterable[tuple[int, Actor | None, str]]) -> None:
        """Note publishes of new names: the position, who did it, and the name."""
        self._new += [
            (position, actor, Publish.op, name, "v1")
            for position, actor, name in deeds
            if actor is not None
        ]

    def note_write(
        self, position: int, actor: Actor, operation: Operation, ok: dict[str, Any]
    ) -> None:
        """Note an operation that succeeded with this reply."""
        for offset, name, detail in operation.audit(ok):
            self.note(position + offset, actor, operation.op, name, detail)

    def end_entry(self, now_ms: int, place: Place) -> None:
        """Store what was noted since the last call, and drop old runs."""
        if not self._new:
            return
        new, self._new = self._new, []
        for start in range(0, len(new), RUN_MAX):
            deeds = new[start : start + RUN_MAX]
            actors: dict[Actor, int] = {}
            rows = [
                (position, actors.setdefault(actor, len(actors)), *more)
                for position, actor, *more in deeds
            ]
            packed = self._pack(([*actors], rows))
            self._put((place[0], deeds[0][0]), AuditRun(now_ms, len(deeds), packed))
        while self._count - next(iter(self._runs.values())).size >= self._rows_max:
            oldest, run = self._runs.popitem(last=False)
            self._digest.remove("audit", *oldest, *run)
            self._count -= run.size

    def _put(self, place: Place, run: AuditRun) -> None:
        self._runs[place] = run
        self._count += run.size
        self._digest.add("audit", *place, *run)

    # -- reads ------------------------------------------------------------------------------------

    def page(self, wanted: Audit, now_ms: int) -> dict[str, Any]:
        """Return the reply to ``audit``: one page of the changes that match ``wanted``."""
        found: list[dict[str, Any]] = []
        since_ms = now_ms - wanted.within_ms if wanted.within_ms else 0
        looked = 0
        start = wanted.index, wanted.position
        for place, run in self._runs.items():
            if place < start:
                continue
            if looked >= PAGE_ROWS:
                return {"changes": found, "next": place}
            looked += run.size
            if run.time_ms < since_ms:
                continue
            found += [
                _shown(place[0], now_ms - run.time_ms, deed)
                for deed in unpack(run.packed)
                if deed.name.startswith(wanted.prefix) and _is_by(wanted.user, deed.actor)
            ]
        return {"changes": found, "next": None}

    def newest(self, count: int, now_ms: int) -> list[dict[str, Any]]:
        """The last rows, newest first, as :meth:`page` has them."""
        found: list[dict[str, Any]] = []
        for place in reversed(self._runs):
            run = self._runs[place]
            deeds = [*unpack(run.packed)][-count:]
            found += [_shown(place[0], now_ms - run.time_ms, deed) for deed in reversed(deeds)]
            if len(found) >= count:
                break
        return found[:count]

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot table ``audit``: (index, position, time_ms, size, packed), in log
        order."""
        check = row_checks.each(_check_audit)
        return (
            Table("audit", "audit", itemgetter(1, 2), self._rows_after, check, self.load, all_rows),
        )

    def _rows_after(self, key: Place | None) -> Iterator[tuple[Place, Row]]:
        for place, run in self._runs.items():
            if key is None or place > key:
                yield place, (*place, *run)

    def load(self, rows: Iterable[Sequence[Any]]) -> None:
        for index, position, *run in rows:
            self._put((index, position), AuditRun(*run))


def _is_by(user: str, actor: Actor) -> bool:
    is_key = len(user) >= KEY_CHARS_MIN and actor.key.startswith(user)
    return is_key or user in ("", actor.name)


def unpack(packed: bytes) -> Iterator[Deed]:
    """Decode a packed batch of audited changes. Raises ``ValueError``, ``TypeError`` or
    ``LookupError`` if it is malformed."""
    actors, rows = msgpack.unpackb(packed, use_list=False)
    for position, actor, *more in rows:
        yield Deed(position, Actor(*actors[actor]), *more)


def _shown(index: int, ago_ms: int, deed: Deed) -> dict[str, Any]:
    role, user, key, host = deed.actor
    return {
        "index": index,
        "position": deed.position,
        "ago_ms": ago_ms,
        "role": role,
        "user": user,
        "key": key,
        "host": host,
        "action": deed.action,
        "name": deed.name,
        "detail": deed.detail,
    }


def _check_audit(index: int, position: int, time_ms: int, count: int, packed: bytes) -> None:
    row_checks.numbers(index, position, time_ms, count)
    row_checks.indices(index)
    rows = [*unpack(packed)]
    if not rows or len(rows) != count:
        raise ValueError(f"{len(rows)} changes instead of {count}")
    for at, actor, action, name, detail, note_id in rows:
        row_checks.numbers(at)
        check_actor(tuple(actor))
        check_text("action", action, LABEL_BYTES_MAX)
        check_text("name", name, NAME_BYTES_MAX + LABEL_BYTES_MAX)
        check_text("detail", detail, NAME_BYTES_MAX + LABELS_CHARS_MAX)  # it may have a selector
        check_note_id(note_id)
