"""The record of one name: its versions and tags, packed into one byte string. Pure.

Rules
-----
* The bytes are the msgpack of ``(highest version, (version, ...))``, and for a name with tags of
  ``(highest version, (version, ...), (tag, ...))``. Each tag is a pair (tag, version), sorted by
  tag. A name without tags has the same bytes as in releases before tags.
* A signed version has its signature as one more field. Signed statements about tags, and about
  which version is the newest, follow the tags: ``(..., (tag, ...), (pointer, ...))``. Each pointer
  is a pair (tag, signature), sorted by tag; an empty tag means the newest version.
* A version that a key published has its account (:mod:`~machine.access.accounts`) after the
  signature, which is then there also if it is empty.
* From cluster version 7 on, what a version says about itself (:mod:`~machine.names.about`) follows
  the account in the same way.
* A name's own retention follows the pointers, as a number.
* A tag always refers to a kept version. Removing a version removes its tags, and versions with a
  tag are never dropped automatically.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Container, Iterable, Mapping, Sequence
from functools import lru_cache
from itertools import compress, filterfalse
from operator import attrgetter, itemgetter, not_
from typing import Any, Final, NamedTuple

import msgpack

from tracker_raft.errors import BadRequest, Conflict, NotFound, Outdated
from tracker_raft.machine.names import version_info as described
from tracker_raft.machine.names.version_info import About, meta_in
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import Tag, Untag
from tracker_raft.protocol.signatures import time_of, version_of

Tags = tuple[tuple[str, int], ...]
"""Pairs of tag and version, sorted by tag."""
Pointers = tuple[tuple[str, bytes], ...]
"""Pairs of tag and signature, sorted by tag. An empty tag means the newest version."""
RECORDS_MAX: Final = 256
"""The most versions of a name in one reply, so that it fits a frame."""
FEW_TAGS: Final = 8
"""With more tags than this, a reply does not repeat all of them in each version."""
LISTED_MAX: Final = 16
UNSIGNED: Final = 7
"""The number of fields in a packed version that has no signature."""
ACCOUNT_AT: Final = 8
"""The index of the publisher's account among the fields of a packed version."""


NewName = tuple[str, bytes, int, int, int, str, str, bytes, About]
"""The fields of the publish of a new name, without ``replace``."""


def fields_of(wanted: Publish | NewFile, signature: bytes, about: About) -> NewName:
    numbers = wanted.size, wanted.manifest_bytes, wanted.piece_bytes
    return (wanted.name, wanted.content, *numbers, wanted.owner, wanted.group, signature, about)


def meta_of(wanted: Publish | NewFile) -> str:
    """The metadata of a publish as text."""
    return wanted.meta if isinstance(wanted, Publish) else ""


def bound(file: NewName) -> dict[str, Any]:
    """The ``ok`` map of the reply to a publish of the new name ``file``."""
    name, content, size, manifest_bytes, piece_bytes, owner, group, signature, about = file
    record = _to_wire(
        name, 1, content, size, manifest_bytes, piece_bytes, owner, group, signature, b"", about
    )
    return {"file": record, "created": True}


class Version(NamedTuple):
    """One version of a name, as packed. Publishing a further version unpacks up to 16, so this is a
    tuple and not a record."""

    version: int
    content: bytes
    size: int
    manifest_bytes: int
    piece_bytes: int
    owner: str
    group: str
    signature: bytes = b""
    account: bytes = b""
    """The account of the key that published this version. It is empty if the publisher had no
    key."""
    about: About = ()

    @classmethod
    def of(cls, number: int, file: NewName, account: bytes) -> Version:
        return cls(number, *file[1:8], account, file[8])

    def holds(self, content: bytes, meta: str) -> bool:
        """Return whether publishing ``content`` with ``meta`` would only repeat this version. Empty
        metadata matches any."""
        return self.content == content and meta in ("", meta_in(self.about))

    def is_repeated_by(self, wanted: Publish | NewFile) -> bool:
        meta = meta_of(wanted)
        if isinstance(wanted, Publish) and wanted.clear_meta and meta != meta_in(self.about):
            return False
        return self.holds(wanted.content, meta)

    def record(self, name: str, tags: Tags, pointer: bytes = b"") -> FileRecord:
        fields: list[Any] = [*self[:UNSIGNED], tags, 0, self.signature, pointer]
        if self.about:
            fields += (), 0, *described.shown(self.about, self.signature)
        return FileRecord(name, *fields)

    def to_wire(self, name: str, tags: Tags = ()) -> dict[str, Any]:
        """Return the wire form of :meth:`record`, without making that."""
        return _to_wire(name, *self, tags)

    def to_row(self) -> tuple[Any, ...]:
        """Return the tuple that msgpack stores."""
        return self[:] if self.about else row_of(self[:UNSIGNED], *self[UNSIGNED:])


# A name may have a thousand versions, so these take no step in Python for each.


def numbers_of(versions: Iterable[Version]) -> set[int]:
    return set(map(itemgetter(0), versions))


def without(versions: Sequence[Version], numbers: Container[int]) -> list[Version]:
    """Return the ``versions`` whose numbers are not among ``numbers``."""
    return [*compress(versions, map(not_, map(numbers.__contains__, map(itemgetter(0), versions))))]


def with_pair[T](
    pairs: tuple[tuple[str, T], ...], tag: str, value: T | None
) -> tuple[tuple[str, T], ...]:
    """Return the sorted ``pairs`` with ``value`` for ``tag``. An empty value removes the tag."""
    at = bisect_left(pairs, tag, key=itemgetter(0))
    end = at + (at < len(pairs) and pairs[at][0] == tag)
    return pairs[:at] + (((tag, value),) if value else ()) + pairs[end:]


def _value_of[T](pairs: Sequence[tuple[str, T]], tag: str, default: T) -> T:
    at = bisect_left(pairs, tag, key=itemgetter(0))
    return pairs[at][1] if at < len(pairs) and pairs[at][0] == tag else default


def have_lineage(versions: Sequence[Version]) -> bool:
    """Whether any of these versions has a parent or a descent."""
    return max(map(len, map(attrgetter("about"), versions)), default=0) > described.PLAIN_FIELDS


def row_of(
    fields: tuple[Any, ...], signature: bytes, account: bytes, about: About = ()
) -> tuple[Any, ...]:
    """Return the stored tuple of a version: ``fields``, then the other arguments up to the last one
    that is not empty."""
    if about:
        return (*fields, signature, account, about)
    if account:
        return (*fields, signature, account)
    return (*fields, signature) if signature else fields


class VersionHistory(NamedTuple):
    """The versions and tags of a name. One that is not bound has none, but may have had some."""

    highest: int = 0
    """The highest version number used so far."""
    kept: Sequence[Version] = ()
    """The versions kept, oldest first."""
    tags: Tags = ()
    pointers: Pointers = ()
    keep: int = 0
    """The name's own number of kept versions, or 0 for that of the cluster."""
    former_signed_ms: int = 0
    """For a removed name: what :attr:`signed_ms` was before the removal."""

    def pointer(self, tag: str = "") -> bytes:
        """Return the signed statement of where ``tag`` points, or empty bytes if there is none."""
        return _value_of(self.pointers, tag, b"") if self.pointers else b""

    @property
    def signed_ms(self) -> int:
        """The time of the latest signature that says which version is the newest, or 0 if there is
        none."""
        if not self.kept:
            return self.former_signed_ms
        return max(time_of(self.kept[-1].signature), time_of(self.pointer()))

    def with_pointers(self, changed: Mapping[str, bytes]) -> VersionHistory:
        """Return a copy with the signed tag pointers in ``changed``. Empty pointers, and pointers
        of missing tags, are removed."""
        if not self.pointers and not any(changed.values()):
            return self
        pointers, tags = self.pointers, {"", *map(itemgetter(0), self.tags)}
        for tag, data in changed.items():
            pointers = with_pair(pointers, tag, data)
        for tag in [*filterfalse(tags.__contains__, map(itemgetter(0), pointers))]:
            pointers = with_pair(pointers, tag, None)
        return self._replace(pointers=pointers)

    def has(self, version: int) -> bool:
        return self.find(version) is not None

    def find(self, version: int) -> Version | None:
        at = bisect_left(self.kept, version, key=itemgetter(0))
        return self.kept[at] if at < len(self.kept) and self.kept[at].version == version else None

    def tagged(self, tag: str) -> int:
        """Return the version that ``tag`` refers to, or 0 if there is no such tag."""
        return _value_of(self.tags, tag, 0)

    def record(self, name: str, wanted: int | str | None) -> FileRecord:
        """Return the version with the number or tag ``wanted``, or the newest for None. Raises
        :class:`NotFound`."""
        pointer = b"" if isinstance(wanted, int) else self.pointer(wanted or "")
        return self.require(name, wanted).record(name, self.tags, pointer)

    def require(self, name: str, wanted: int | str | None) -> Version:
        """Return the version of which :meth:`record` makes a record. Raises :class:`NotFound`."""
        version = self.tagged(wanted) if isinstance(wanted, str) else wanted
        if self.kept and (one := self.kept[-1] if version is None else self.find(version)):
            return one
        raise not_found(name, wanted, self)

    def to_wire(self, name: str, versions: Sequence[Version]) -> list[dict[str, Any]]:
        """Return the newest of ``versions`` for a reply. The last record has all tags, and each
        other at least its own."""
        own: dict[int, Tags] = {}
        for pair in self.tags:
            own[pair[1]] = *own.get(pair[1], ()), pair
        files = []
        for one in versions[-RECORDS_MAX:]:
            has_all = len(self.tags) <= FEW_TAGS or one is versions[-1]
            tags = self.tags if has_all else own.get(one.version, ())
            files.append(one.to_wire(name, tags))
        return files


@lru_cache(maxsize=4)  # one release reads the record of its name many times
def unpack(packed: bytes) -> VersionHistory:
    highest, rows, *more = msgpack.unpackb(packed)
    if more:
        more[:2] = [tuple(map(tuple, pairs)) for pairs in more[:2]]
    return VersionHistory(highest, [Version(*row) for row in rows], *more)


def newest_to_wire(name: str, packed: bytes) -> dict[str, Any]:
    """The newest version as :meth:`FileRecord.to_wire` returns it, without making a record: a
    listing has up to 1,000."""
    _, rows, *more = msgpack.unpackb(packed)
    record = _to_wire(name, *rows[-1])
    if more and more[0]:
        record["tags"] = dict(more[0])
    return record


def holding_to_wire(name: str, packed: bytes, content: bytes) -> list[dict[str, Any]]:
    """Return the versions of ``name`` that have ``content``, in wire form and without tags."""
    rows = msgpack.unpackb(packed)[1]
    return [_to_wire(name, *row) for row in rows if row[1] == content]


def _to_wire(
    name: str,
    version: int,
    content: bytes,
    size: int,
    manifest_bytes: int,
    piece_bytes: int,
    owner: str,
    group: str,
    signature: bytes = b"",
    account: bytes = b"",  # not for clients
    about: About = (),
    tags: Tags = (),
) -> dict[str, Any]:
    record: dict[str, Any] = {
        "name": name,
        "version": version,
        "content": content,
        "size": size,
        "manifest_bytes": manifest_bytes,
        "piece_bytes": piece_bytes,
        "owner": owner,
        "group": group,
    }
    if tags:
        record["tags"] = dict(tags)
    if signature:
        record["signature"] = signature
    return described.add_to_wire(record, about, signature) if about else record


def to_pack(history: VersionHistory) -> tuple[object, ...]:
    """Return a name's versions and tags as the tuple that msgpack stores."""
    highest, kept, tags, pointers, keep, _ = history
    rows = [one.to_row() for one in kept]
    if keep:
        return highest, rows, tags, pointers, keep
    if pointers:
        return highest, rows, tags, pointers
    return (highest, rows, tags) if tags else (highest, rows)


def not_found(name: str, wanted: int | str | None, history: VersionHistory) -> NotFound:
    if wanted is None or not history.kept:
        return NotFound(f"no file is named {name!r}")
    if isinstance(wanted, str):
        words = _last_few(history.tags) or "none"
        is_number = wanted.isdecimal() and wanted == str(int(wanted)) and history.has(int(wanted))
        hint = f". Version {wanted} is {name}@v{wanted}" if is_number else ""
        return NotFound(f"{name!r} has no tag {wanted!r}; its tags: {words}{hint}")
    numbers = _last_few(history.kept)
    return NotFound(f"{name!r} has no version {wanted}; its versions: {numbers}")


def _last_few(rows: Sequence[tuple[Any, ...]]) -> str:
    """List the first field of the last ``rows``."""
    others = f" and {len(rows) - LISTED_MAX} more" if len(rows) > LISTED_MAX else ""
    return ", ".join(str(row[0]) for row in rows[-LISTED_MAX:]) + others


def require_expected(wanted: Tag | Untag, found: int) -> None:
    """Raise :class:`Conflict` unless the tag is at the expected version. ``found`` is its version
    now, or 0 if there is no such tag."""
    if wanted.expected is not None and wanted.expected != found:
        raise Conflict(
            f"{wanted.name}@{wanted.tag} is {f'version {found}' if found else 'no tag'}, expected "
            f"{f'version {wanted.expected}' if wanted.expected else 'no tag'}; nothing was changed"
        )


def require_next(name: str, signature: bytes, history: VersionHistory) -> None:
    """Raise :class:`Outdated` if a signature is not for the next version of ``name``."""
    if signature:
        require_signed(name, signature, history.highest + 1, history.signed_ms)


def require_signed(name: str, data: bytes, version: int, after_ms: int) -> None:
    """Raise :class:`Outdated` if the signature ``data`` is not for ``version``, or not later than
    ``after_ms``. An empty signature passes, because signing is optional."""
    if data and (version_of(data) != version or (after_ms and time_of(data) <= after_ms)):
        raise Outdated(
            f"{name!r} is signed for version {version_of(data)} at time {time_of(data)}, expected "
            f"version {version} and a time after {after_ms}; nothing was changed. Sign again"
        )


def require_same(known: Version, wanted: Publish | NewFile) -> None:
    """Raise :class:`BadRequest` if a publish gives other sizes than a known version with the same
    content id, which determines them."""
    versioned = f"{wanted.name}@v{known.version}"
    for what in ("size", "manifest_bytes", "piece_bytes"):
        if getattr(known, what) != getattr(wanted, what):
            raise BadRequest(
                f"{what} is {getattr(wanted, what)}, but {versioned!r} has the same content "
                f"id with {getattr(known, what)}; the content id fixes it. Nothing was changed"
            )
