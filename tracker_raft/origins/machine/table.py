"""Names that are bound to an origin and not published yet, and who reads which part of it. Pure.

Rules
-----
* A binding ends when its name is published or unbound. What was read so far is also forgotten when
  nobody has worked on it for ``origin_idle_ms`` and no peer serves it.
* A part has one reader at a time. The tracker chooses the lowest one that is free, so the parts
  with a row are always the first ones. A claim ends with its lease, which needs no timer: the next
  claim finds that out.
* The hashes of a part only grow. A changed origin drops all of them, and the next claimant
  describes it anew. ``revision`` never goes back, so readers notice both.
* A part that no peer has any more is read again with the hashes that are known, but not before the
  time of a lease has passed since somebody read it.
* A *hashed* binding has no URL, and always keeps its draft. Readers make these, so they are counted
  apart from those of publishers, and the least recently used ones make room for new ones.
"""

from __future__ import annotations

import heapq
import string
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Any, Final, NamedTuple

from sortedcontainers import SortedDict, SortedList

from tracker_raft.config import MachineLimits
from tracker_raft.errors import Conflict, LimitReached, NotFound
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.origins.machine.listings import Listings
from tracker_raft.origins.protocol.hashed_files import hashed_draft, hashed_name
from tracker_raft.origins.protocol.operations import (
    READERS,
    REASON_BYTES_MAX,
    BindHash,
    BindOrigin,
    ClaimPart,
    DescribeOrigin,
    Origins,
    ReadOrigin,
    ReleasePart,
    ReportPart,
)
from tracker_raft.protocol.entries import LoggedOperation
from tracker_raft.protocol.fields import CONTENT_ID_BYTES, check_name, check_text
from tracker_raft.protocol.meta import meta_of_text

DESCRIPTION: Final = 0
"""The part number that stands for the task of describing the origin, before any data is read."""
PAGE_BYTES: Final = 256 * 1024
"""The bytes of piece hashes at which a reply ends. Its last part is still sent whole."""
USED_STEP_MS: Final = 60_000
"""The precision with which the time of an origin's last use is recorded."""
EVICTED_MAX: Final = 256
"""The most bindings by hash that one operation evicts to make room."""


def not_bound(name: str) -> NotFound:
    """The refusal for a name without an origin, and for one that the caller may not see."""
    return NotFound(f"{name!r} is not bound to an origin, or is published by now")


class OriginRow(NamedTuple):
    """The binding of an unpublished name to its origin, with what is known of the files there."""

    name: str
    url: str
    """The origin's URL. It is empty if the name is bound by its hash."""
    sha256: bytes
    readers: int
    bytes_s: int
    used_ms: int
    fence: int = 0
    """The fencing token of the latest claim on a part. Each claim raises it by one."""
    revision: int = 0
    """A counter that rises whenever the origin's description or piece hashes change."""
    reason: str = ""
    """The reason why the last reader gave up, or an empty string if it did not."""
    draft: bytes = b""
    """The id of the draft manifest, under which peers share pieces before the name is published. It
    is empty until the origin is described."""
    manifest_bytes: int = 0
    size: int = 0
    pieces: int = 0
    part_pieces: int = 1
    in_order: bool = False
    """Whether a single peer must read all parts in order."""
    meta: str = ""

    @property
    def row(self) -> Row:
        return self if self.meta else self[:-1]

    @property
    def parts(self) -> int:
        return -(-self.pieces // self.part_pieces)

    def pieces_of(self, part: int) -> int:
        return min(self.part_pieces, self.pieces - (part - 1) * self.part_pieces)


class PartRow(NamedTuple):
    """The state of one part of an origin: its known piece hashes, and the claim to read it."""

    revision: int = 0
    """The origin's revision when this part's hashes last changed."""
    hashes: bytes = b""
    fence: int = 0
    peer: str = ""
    """The id of the peer that reads this part, or an empty string."""
    ends_ms: int = 0
    """The time at which the claim ends. A part without a reader is not reassigned as lost before
    this time."""

    @property
    def known(self) -> int:
        """The number of pieces in this part whose hash is known."""
        return len(self.hashes) // CONTENT_ID_BYTES


class _Bound:
    """One origin with its parts."""

    def __init__(self, origin: OriginRow) -> None:
        self.origin = origin
        self.parts: SortedDict[int, PartRow] = SortedDict()
        self.open: SortedDict[int, None] = SortedDict()
        """Parts that lack hashes or have a reader: a few more than ``readers`` at most."""
        self.changes: SortedDict[int, int] = SortedDict()
        """The number of each part that has hashes, by the revision at which they last changed."""
        self.known = 0
        """The number of the origin's pieces whose hash is known."""

    def put(self, part: int, row: PartRow) -> None:
        self.parts[part] = row
        self.known += row.known
        if row.revision:
            self.changes[row.revision] = part
        if row.peer or not self.is_complete(part):
            self.open[part] = None

    def pop(self, part: int) -> PartRow:
        row: PartRow = self.parts.pop(part)
        self.known -= row.known
        self.changes.pop(row.revision, None)
        self.open.pop(part, None)
        return row

    def is_complete(self, part: int) -> bool:
        return part != DESCRIPTION and self.parts[part].known == self.origin.pieces_of(part)

    def read_now(self, now_ms: int) -> list[int]:
        """Return the parts that peers are reading under an unexpired claim."""
        return [n for n in self.open if self.parts[n].peer and self.parts[n].ends_ms > now_ms]

    def free_part(self, now_ms: int, lost: int = 0) -> int | None:
        """Return the next part that a peer may claim, or None if there is none now. ``lost`` asks
        for a part that no peer has any more, which is granted if nobody reads it."""
        taken, origin = self.read_now(now_ms), self.origin
        if len(taken) >= (1 if origin.in_order else origin.readers):
            return None
        if not origin.draft:
            return None if taken else DESCRIPTION
        if lost in self.parts:
            return None if self.parts[lost].ends_ms > now_ms else lost
        begun = (n for n in self.open if n not in taken and not self.is_complete(n))
        if (part := next(begun, None)) is not None:
            return int(part)
        return len(self.parts) + 1 if len(self.parts) < origin.parts else None


class OriginTable(StatePart):
    """All bindings of unpublished names to origins. A method that raises has changed nothing."""

    def __init__(self, limits: MachineLimits, digest: Digest) -> None:
        self._limits = limits
        self._digest = digest
        self._bound: dict[str, _Bound] = {}
        self.names: Collection[str] = self._bound
        self._used: list[tuple[int, str]] = []
        """A heap with (used_ms, name) of each origin with a draft, and outdated pairs."""
        self._drafts: dict[bytes, dict[str, None]] = {}
        """The bound names that have each draft manifest, by its id."""
        self._pieces = 0
        """The total number of pieces of all origins that have a URL."""
        self._hashed: SortedList[tuple[int, str]] = SortedList()
        """(used_ms, name) of each binding by hash, least recently used first."""
        self._hashed_pieces = 0
        self.listings = Listings(digest)

    def __len__(self) -> int:
        return len(self._bound)

    # -- bindings ---------------------------------------------------------------------------------

    def bind(self, wanted: BindOrigin, now_ms: int, *, published: bool) -> dict[str, Any]:
        """Bind a name to an origin's URL. ``published`` says whether the name already has a
        version. Raises :class:`Conflict` or :class:`LimitReached`."""
        name = wanted.name
        new = OriginRow(
            name,
            wanted.url,
            wanted.sha256,
            wanted.readers,
            wanted.bytes_s,
            now_ms,
            meta=wanted.meta,
        )
        if published:
            raise Conflict(
                f"{name!r} is published; nothing was bound. Remove it first, or bind another name"
            )
        if (known := self._bound.get(name)) is not None:
            if known.origin[:5] == new[:5] and new.meta in ("", known.origin.meta):
                return {"created": False}
            raise Conflict(
                f"{name!r} is bound to {known.origin.url}, or with other settings; nothing was "
                f"done. Unbind it first (p2p-cluster rm)"
            )
        if (count := len(self._bound) - len(self._hashed)) >= self._limits.origins_max:
            raise LimitReached(
                f"{count} names with an origin, limit {self._limits.origins_max}; nothing was bound"
            )
        self._put(new)
        return {"created": True}

    def bind_hash(self, wanted: BindHash, now_ms: int, *, in_order: bool = False) -> None:
        """Bind a file by its hash and size, without a URL. Raises :class:`Conflict` or
        :class:`LimitReached`."""
        name = hashed_name(wanted.digest, wanted.size)
        if (known := self._bound.get(name)) is not None:
            if known.origin.url:
                raise Conflict(f"{name!r} is bound to {known.origin.url}; nothing was done")
            self._change(known, used_ms=now_ms)
            return
        described = hashed_draft(wanted.digest, wanted.size)
        for old in self._in_the_way(described.pieces):
            self.forget(old)
        self._put(OriginRow(name, "", b"", READERS, 0, now_ms, 0, 0, "", *described, in_order))

    def _in_the_way(self, pieces: int) -> list[str]:
        """Return the bindings by hash to evict so that a new one with ``pieces`` pieces fits.
        Raises :class:`LimitReached`."""
        names = len(self._hashed) + 1 - self._limits.origins_max
        pieces += self._hashed_pieces - self._limits.origin_pieces_max
        oldest, found = self._hashed.islice(0, EVICTED_MAX), list[str]()
        while len(found) < names or pieces > 0:
            if (old := next(oldest, None)) is None:
                raise LimitReached("no room for the hashes of this file; nothing was bound")
            found.append(old[1])
            pieces -= self._bound[old[1]].origin.pieces
        return found

    def unbind(self, name: str) -> None:
        """Remove the binding of ``name`` to its origin. Raises :class:`NotFound`."""
        self._of(name)
        self.forget(name)

    def forget(self, name: str) -> None:
        """Drop the binding of a name that was published or unbound, if it has one."""
        if name in self._bound:
            self._drop_parts(name)
            self._take_out(name)
            del self._bound[name]

    def concern(self, publishes: Iterable[LoggedOperation]) -> bool:
        """Return whether any of these publishes, in array form, has a name that is bound to an
        origin."""
        names: Iterable[Any] = (body[1] for *_, body in publishes)  # type: ignore[index]
        return any(type(name) is str and name in self._bound for name in names)

    # -- reading ----------------------------------------------------------------------------------

    def claim(
        self, wanted: ClaimPart, now_ms: int, is_served: Callable[[bytes], bool]
    ) -> dict[str, Any]:
        """Give a peer the next free part of an origin to read. ``is_served`` says whether any peer
        has pieces of a content. Raises :class:`NotFound`."""
        self._forget_idle(now_ms, is_served)
        bound = self._of(wanted.name)
        if wanted.draft != bound.origin.draft:
            return {"fence": 0}
        if bound.origin.in_order:
            self._end_claims(bound, wanted.peer, now_ms)
        part = bound.free_part(now_ms, wanted.lost)
        if part is None:
            return {"fence": 0}
        fence = bound.origin.fence + 1
        self._change(bound, fence=fence, used_ms=now_ms)
        ends_ms = now_ms + self._limits.origin_claim_ms
        before: PartRow = bound.parts.get(part, PartRow())
        new = before._replace(fence=fence, peer=wanted.peer, ends_ms=ends_ms)
        self._put_part(bound, part, new)
        return {"fence": fence, "part": part, "done": before.known, **self._terms(bound, now_ms)}

    def describe(self, wanted: DescribeOrigin, now_ms: int) -> None:
        """Store an origin's draft manifest and sizes, as its first reader reports them. Raises
        :class:`NotFound`, :class:`Conflict` or :class:`LimitReached`."""
        bound = self._claimed(wanted.name, DESCRIPTION, wanted.fence, wanted.peer)
        if self._pieces + wanted.pieces > self._limits.origin_pieces_max:
            raise LimitReached(
                f"{wanted.pieces} pieces to read, and {self._pieces} of other origins; limit "
                f"{self._limits.origin_pieces_max}. Try again when those are published"
            )
        self._drop_part(bound, DESCRIPTION)
        self._change(
            bound,
            used_ms=now_ms,
            revision=bound.origin.revision + 1,
            reason="",
            draft=wanted.draft,
            manifest_bytes=wanted.manifest_bytes,
            size=wanted.size,
            pieces=wanted.pieces,
            part_pieces=wanted.part_pieces,
            in_order=wanted.in_order,
        )

    def report(self, wanted: ReportPart, now_ms: int) -> dict[str, Any]:
        """Store the piece hashes that a part's reader reports, and renew its claim. Raises
        :class:`NotFound` or :class:`Conflict`."""
        bound = self._claimed(wanted.name, wanted.part, wanted.fence, wanted.peer)
        part: PartRow = bound.parts[wanted.part]
        if wanted.hashes:
            added = len(wanted.hashes) // CONTENT_ID_BYTES
            room = bound.origin.pieces_of(wanted.part) if wanted.part else 0
            if wanted.done != part.known or part.known + added > room:
                raise Conflict(
                    f"{added} pieces after {wanted.done} of part {wanted.part}, which has {room} "
                    f"and {part.known} known ones; nothing was recorded"
                )
            revision = bound.origin.revision + 1
            self._change(bound, revision=revision, used_ms=now_ms, reason="")
            part = part._replace(revision=revision, hashes=part.hashes + wanted.hashes)
        ends_ms = now_ms + self._limits.origin_claim_ms
        self._put_part(bound, wanted.part, part._replace(ends_ms=ends_ms))
        # Who reads in order keeps its place until it claims the next part.
        if wanted.hashes and bound.is_complete(wanted.part) and not bound.origin.in_order:
            self._end_claim(bound, wanted.part, now_ms)
        return self._terms(bound, now_ms)

    def release(self, wanted: ReleasePart, now_ms: int) -> None:
        """End a reader's claim on a part. If the origin has changed, forget all that was read.
        Raises :class:`NotFound` or :class:`Conflict`."""
        bound = self._claimed(wanted.name, wanted.part, wanted.fence, wanted.peer)
        if wanted.changed:
            self._drop_parts(wanted.name)
        elif wanted.part == DESCRIPTION:
            self._drop_part(bound, DESCRIPTION)
        else:
            self._end_claim(bound, wanted.part, now_ms)
        if wanted.reason:
            self._change(bound, used_ms=now_ms, reason=wanted.reason)

    def _end_claims(self, bound: _Bound, peer: str, now_ms: int) -> None:
        """End the claims of ``peer`` on parts that are complete."""
        for part in [*bound.open]:
            if bound.parts[part].peer == peer and bound.is_complete(part):
                self._end_claim(bound, part, now_ms)

    def _end_claim(self, bound: _Bound, part: int, now_ms: int) -> None:
        """End the claim on a part. The part does not count as lost for one more lease, because the
        other peers may not know its reader yet."""
        ends_ms = now_ms + self._limits.origin_claim_ms
        self._put_part(bound, part, bound.parts[part]._replace(peer="", ends_ms=ends_ms))

    def _terms(self, bound: _Bound, now_ms: int) -> dict[str, Any]:
        """How long a claim lasts, and how fast its part may be read."""
        rate = bound.origin.bytes_s
        share = max(rate // max(len(bound.read_now(now_ms)), 1), 1) if rate else 0
        return {"lease_ms": self._limits.origin_claim_ms, "bytes_s": share}

    def _of(self, name: str) -> _Bound:
        bound = self._bound.get(name)
        if bound is None:
            raise not_bound(name)
        return bound

    def _claimed(self, name: str, part: int, fence: int, peer: str) -> _Bound:
        """Raise :class:`Conflict` unless this is the last claim of the part. One whose lease is
        over still counts until somebody else claims the part."""
        bound = self._of(name)
        found = bound.parts.get(part, PartRow())
        if (found.fence, found.peer) != (fence, peer):
            raise Conflict(
                f"part {part} of {name!r} is not claimed with number {fence} any more; nothing was "
                f"recorded"
            )
        return bound

    def _forget_idle(self, now_ms: int, is_served: Callable[[bytes], bool]) -> None:
        """Forget what was read from the least recently used origin, if it is idle and no peer
        serves it."""
        while self._used and self._used[0][0] + self._limits.origin_idle_ms <= now_ms:
            used_ms, name = heapq.heappop(self._used)
            bound = self._bound.get(name)
            if bound is None or not bound.origin.draft or bound.origin.used_ms != used_ms:
                continue
            if not is_served(bound.origin.draft):
                if not bound.origin.url:
                    self.forget(name)
                    return
                self._drop_parts(name)
            self._take_out(name)
            self._put(bound.origin._replace(used_ms=now_ms))
            return

    # -- steps that keep tables and digest consistent ---------------------------------------------

    def _change(self, bound: _Bound, *, used_ms: int | None = None, **fields: Any) -> None:
        if used_ms is not None and used_ms - bound.origin.used_ms >= USED_STEP_MS:
            fields["used_ms"] = used_ms
        if fields:
            self._take_out(bound.origin.name)
            self._put(bound.origin._replace(**fields))

    def _put(self, origin: OriginRow) -> None:
        bound = self._bound.get(origin.name)
        if bound is None:
            bound = self._bound[origin.name] = _Bound(origin)
        before, bound.origin = bound.origin, origin
        self._digest.add("origin", *origin.row)
        if origin.draft:
            if before is origin or (before.draft, before.used_ms) != (origin.draft, origin.used_ms):
                heapq.heappush(self._used, (origin.used_ms, origin.name))
            self._drafts.setdefault(origin.draft, {})[origin.name] = None
        if origin.url:
            self._pieces += origin.pieces
        else:
            self._hashed.add((origin.used_ms, origin.name))
            self._hashed_pieces += origin.pieces

    def _take_out(self, name: str) -> None:
        origin = self._bound[name].origin
        self._digest.remove("origin", *origin.row)
        if origin.url:
            self._pieces -= origin.pieces
        else:
            self._hashed.remove((origin.used_ms, name))
            self._hashed_pieces -= origin.pieces
        if origin.draft:
            del self._drafts[origin.draft][name]
            if not self._drafts[origin.draft]:
                del self._drafts[origin.draft]

    def _drop_parts(self, name: str) -> None:
        """Forget what was read, and the description unless it follows from a hash."""
        bound = self._bound[name]
        for part in [*bound.parts]:
            self._drop_part(bound, part)
        none = OriginRow._field_defaults
        described = "draft", "manifest_bytes", "size", "pieces", "part_pieces", "in_order"
        fields = {field: none[field] for field in described if bound.origin.url}
        self._change(bound, revision=bound.origin.revision + 1, **fields)

    def _put_part(self, bound: _Bound, part: int, row: PartRow) -> None:
        if part in bound.parts:
            self._drop_part(bound, part)
        bound.put(part, row)
        self._digest.add("origin_part", bound.origin.name, part, *row)

    def _drop_part(self, bound: _Bound, part: int) -> None:
        self._digest.remove("origin_part", bound.origin.name, part, *bound.pop(part))

    # -- reads ------------------------------------------------------------------------------------

    def names_of(self, draft: bytes) -> Sequence[str]:
        """Return the bound names that have this draft manifest."""
        return (*self._drafts.get(draft, ()),)

    def hashed_name_of(self, draft: bytes) -> str:
        """Return the name that is bound by hash and has this draft manifest, or an empty string."""
        return next((one for one in self.names_of(draft) if not self.url_of(one)), "")

    def url_of(self, name: str) -> str:
        """Return the URL that ``name`` is bound to, or an empty string."""
        return bound.origin.url if (bound := self._bound.get(name)) is not None else ""

    def __contains__(self, name: str) -> bool:
        return name in self._bound

    def read(self, wanted: ReadOrigin, now_ms: int) -> dict[str, Any]:
        """Return the reply to ``origin``: the binding, and the piece hashes that changed after the
        caller's revision. Raises :class:`NotFound`."""
        bound = self._of(wanted.name)
        parts, revision, size = [], wanted.after, 0
        for changed in bound.changes.irange(wanted.after, inclusive=(False, True)):
            if size >= PAGE_BYTES:
                break
            revision, part = changed, bound.changes[changed]
            parts.append([part, bound.parts[part].hashes])
            size += len(parts[-1][1])
        shown, is_free = self._shown(bound), bound.free_part(now_ms) is not None
        return {"origin": shown, "parts": parts, "revision": revision, "free": is_free}

    def explain(self, name: str, rollout: dict[str, Any]) -> dict[str, Any]:
        """Add the reason why reading the origin of ``name`` failed to each host of a ``rollout``
        reply that has no message."""
        if (bound := self._bound.get(name)) is not None:
            for host in rollout["hosts"]:
                host["message"] = host["message"] or bound.origin.reason
        return rollout

    def page(self, wanted: Origins, sees: Callable[[str], bool] | None) -> dict[str, Any]:
        """Return the reply to ``origins``: one page of bindings. ``sees`` filters the names, and
        None shows all."""
        rows: list[dict[str, Any]] = []
        for name in self._names_after(wanted.after):
            if not name.startswith(wanted.prefix) or (sees is not None and not sees(name)):
                continue
            names_the_hash = wanted.prefix == name.rstrip(string.digits)
            if not (self._bound[name].origin.url or names_the_hash):
                continue
            if len(rows) == wanted.limit:
                return {"origins": rows, "more": True}
            rows.append(self._shown(self._bound[name]))
        return {"origins": rows, "more": False}

    def _names_after(self, name: str | None) -> list[str]:
        """Return the bound names after ``name`` in order. Each call sorts them, as they are few and
        rarely read."""
        return sorted(found for found in self._bound if name is None or found > name)

    def _shown(self, bound: _Bound) -> dict[str, Any]:
        hidden = ("used_ms", "fence", "revision", "meta")
        row = {key: value for key, value in bound.origin._asdict().items() if key not in hidden}
        if bound.origin.meta:
            row["meta"] = dict(meta_of_text(bound.origin.meta))
        return {**row, "known": bound.known}

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``origins`` and ``origin_parts``. The first has the fields
        of :class:`OriginRow`, by name. The second has name, part number and the fields of
        :class:`PartRow`, in that order. The listings follow."""
        origins = "origins", "origin", itemgetter(1), self._rows_after
        parts = "origin_parts", "origin_part", itemgetter(1, 2), self._parts_after
        return (
            Table(*origins, row_checks.each(_check_origin), self.load, _bindings),
            Table(*parts, row_checks.each(_check_origin_part), self.load_parts, None),
            self.listings.table(),
        )

    def _rows_after(self, name: str | None) -> Iterator[tuple[str, Row]]:
        for found in self._names_after(name):
            yield found, self._bound[found].origin.row

    def _parts_after(self, key: tuple[str, int] | None) -> Iterator[tuple[Any, Row | None]]:
        """Yield the snapshot rows of the parts after ``key``. A placeholder precedes the parts of
        each origin, because most have none."""
        name, after = key or (None, -1)
        if name in self._bound:
            yield from self._parts_of(name, after)
        for found in self._names_after(name):
            yield (found, -1), None
            yield from self._parts_of(found, -1)

    def _parts_of(self, name: str, after: int) -> Iterator[tuple[Any, Row]]:
        parts = self._bound[name].parts
        for part in parts.irange(after, inclusive=(False, True)):
            yield (name, part), (name, part, *parts[part])

    def load(self, rows: Iterable[Iterable[Any]]) -> None:
        for row in rows:
            self._put(OriginRow(*row))

    def load_parts(self, rows: Iterable[Sequence[Any]]) -> None:
        """Load the parts from a snapshot, after the origins. Raises ``KeyError`` for a part without
        an origin."""
        for name, part, *row in rows:
            self._put_part(self._bound[name], part, PartRow(*row))


def _check_origin(
    name: str,
    url: str,
    sha256: bytes,
    readers: int,
    bytes_s: int,
    used_ms: int,
    fence: int,
    revision: int,
    reason: str,
    draft: bytes,
    *described: Any,
) -> None:
    meta = ""
    if len(described) == 6 and url != "" and described[-1] != "":
        described, meta = described[:-1], described[-1]
    if url != "":
        BindOrigin(name, url, sha256, readers, bytes_s, meta)
    elif (sha256, readers, bytes_s) != (b"", READERS, 0) or not draft:
        raise ValueError(f"{check_name(name)!r} has neither a URL nor a hash")
    row_checks.numbers(used_ms, fence, revision)
    check_text("reason", reason, REASON_BYTES_MAX)
    if draft == b"":
        if described != (0, 0, 0, 1, False):
            raise ValueError("an origin that is described without a draft")
        return
    if len(described) != 5:
        raise ValueError(f"an origin with {len(described)} numbers")
    DescribeOrigin(name, "peer", 1, draft, *described)


def _check_origin_part(
    name: str, part: int, revision: int, hashes: bytes, fence: int, peer: str, ends_ms: int
) -> None:
    ReportPart(name, peer or "none", part, fence, 0, hashes)
    row_checks.numbers(revision, ends_ms)


def _bindings(rows: Iterable[Row]) -> Iterator[Row]:
    """Return the origins that a restored cluster inherits: those with a URL, without what was read
    so far."""
    found = (OriginRow(*row) for row in rows if row[1])
    return (OriginRow(*one[:6], meta=one.meta).row for one in found)
