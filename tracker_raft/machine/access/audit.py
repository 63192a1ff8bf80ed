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

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from itertools import repeat
from operator import itemgetter
from typing import Any, Final, NamedTuple

import msgpack

from tracker_raft.config import MachineLimits
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import WAITING_MAX, Digest, Item
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.protocol.access import KEY_CHARS_MIN, Actor, check_actor
from tracker_raft.protocol.audit import Audit, NoteAction, check_note_id
from tracker_raft.protocol.changes import Place
from tracker_raft.protocol.fields import LABEL_BYTES_MAX, NAME_BYTES_MAX, check_text
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.operation import Operation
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


AuditRun = tuple[int, int, int, int, bytes]
"""A batch of audited changes from one log entry, as its snapshot row: (log index, position,
time_ms, number of rows, packed). The last is the msgpack encoding of (actors, rows), in which each
row refers to its actor by index."""


class AuditTrail(StatePart):
    """The record of who changed what. It keeps the newest changes, in log order."""

    def __init__(self, limits: MachineLimits, digest: Digest) -> None:
        self._rows_max = limits.audit_rows_max
        self._digest = digest
        self._pack = msgpack.Packer(use_bin_type=True).pack
        self._new: list[tuple[Any, ...]] = []
        """The fields of each :class:`Deed` of the current entry."""
        self._runs: deque[AuditRun] = deque()
        """The stored batches of changes, oldest first."""
        self._hashes: deque[int] = deque()
        """The hash of each run that the digest has received."""
        self._waiting: list[AuditRun] = []
        """The newest runs, which it has not (:class:`~machine.snapshot.digest.Part`)."""
        self._count = 0
        digest.join(self)

    # -- writes -----------------------------------------------------------------------------------

    def note(self, position: int, actor: Actor, action: str, name: str, detail: str) -> None:
        self._new.append((position, actor, action, name, detail))

    def note_action(self, position: int, done: NoteAction) -> None:
        """Record an action that happened outside the log, unless its id is already recorded."""
        known = (run[-1] for run in self._runs)
        # The ids are random, so their bytes are nowhere else.
        if not done.id or not (
            any(done.id in packed for packed in known) or any(done.id in row for row in self._new)
        ):
            own = (done.id,) if done.id else ()
            self._new.append((position, Actor(*done.by), done.action, "", done.detail, *own))

    def note_publishes(
        self, positions: Iterable[int], actors: Sequence[Actor | None], names: Iterable[str]
    ) -> None:
        """Note publishes of new names: the position of each, who did it, and the name."""
        deeds = zip(positions, actors, repeat(Publish.op), names, repeat("v1"))
        self._new += deeds if all(actors) else filter(itemgetter(1), deeds)

    def note_write(
        self, position: int, actor: Actor, operation: Operation, ok: dict[str, Any]
    ) -> None:
        """Note an operation that succeeded with this reply."""
        for offset, name, detail in operation.audit(ok):
            self._new.append((position + offset, actor, operation.op, name, detail))

    def end_entry(self, now_ms: int, place: Place) -> None:
        """Store what was noted since the last call, and drop old runs."""
        while self._new:
            deeds, self._new = self._new[:RUN_MAX], self._new[RUN_MAX:]
            actors: dict[Actor, int] = {}
            rows = []
            for deed in deeds:
                row = [*deed]
                row[1] = actors.setdefault(deed[1], len(actors))
                rows.append(row)
            self._put((place[0], deeds[0][0], now_ms, len(rows), self._pack(([*actors], rows))))
            if not self._new:
                self._drop_oldest()

    def _put(self, run: AuditRun) -> None:
        self._runs.append(run)
        self._waiting.append(run)
        self._count += run[3]
        if len(self._waiting) >= WAITING_MAX:
            self.settle()

    def _drop_oldest(self) -> None:
        while self._count - self._runs[0][3] >= self._rows_max:
            if not self._hashes:
                self.settle()
            oldest = self._runs.popleft()
            self._digest.remove_known(self._hashes.popleft(), _item, oldest)
            self._count -= oldest[3]

    def settle(self) -> None:
        """Report the newest runs to the digest."""
        waiting, self._waiting = self._waiting, []
        self._hashes += self._digest.insert_many([*map(_item, waiting)])

    # -- reads ------------------------------------------------------------------------------------

    def page(self, wanted: Audit, now_ms: int) -> dict[str, Any]:
        """Return the reply to ``audit``: one page of the changes that match ``wanted``."""
        found: list[dict[str, Any]] = []
        since_ms = now_ms - wanted.within_ms if wanted.within_ms else 0
        looked = 0
        start = wanted.index, wanted.position
        for index, position, time_ms, size, packed in self._runs:
            if (index, position) < start:
                continue
            if looked >= PAGE_ROWS:
                return {"changes": found, "next": (index, position)}
            looked += size
            if time_ms < since_ms:
                continue
            found += [
                _shown(index, now_ms - time_ms, deed)
                for deed in unpack(packed)
                if deed.name.startswith(wanted.prefix) and _is_by(wanted.user, deed.actor)
            ]
        return {"changes": found, "next": None}

    def newest(self, count: int, now_ms: int) -> list[dict[str, Any]]:
        """The last rows, newest first, as :meth:`page` has them."""
        found: list[dict[str, Any]] = []
        for index, _, time_ms, _, packed in reversed(self._runs):
            deeds = [*unpack(packed)][-count:]
            found += [_shown(index, now_ms - time_ms, deed) for deed in reversed(deeds)]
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
        for run in self._runs:
            if key is None or run[:2] > key:
                yield run[:2], run

    def load(self, rows: Iterable[Sequence[Any]]) -> None:
        for index, position, time_ms, size, packed in rows:
            self._put((index, position, time_ms, size, packed))


def _item(run: AuditRun) -> Item:
    return "audit", *run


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
