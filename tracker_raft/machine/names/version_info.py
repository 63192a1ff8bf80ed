"""Encodes the time, the publisher and the metadata of a version. Pure.

A version stores them as one field, ``(wall_ms, publisher)`` or ``(wall_ms, publisher, meta)``.
Versions from before cluster version 7 lack that field. ``wall_ms`` is from the leader's clock, and
0 in a staged version. Clients get the time of the signature instead if there is one, because they
can verify that. From cluster version 9 on, the number of its parent may follow, and from version 10
on its packed :mod:`.descent`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from tracker_raft.machine.names.descent import Descent, check_descent, unpack_descent
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.fields import LABEL_BYTES_MAX, VERSION_MAX, check_int, check_text
from tracker_raft.protocol.meta import (
    NO_META,
    Metadata,
    check_meta_text,
    meta_of_text,
)
from tracker_raft.protocol.records import PUBLISHED_MS_MAX
from tracker_raft.protocol.signatures import STAGED_AT_MS, time_of

About = Sequence[Any]
PLAIN_FIELDS: Final = 3
"""The most fields of a version that has neither a parent nor a descent."""


def about_of(wall_ms: int, publisher: str, meta: str = "") -> About:
    if meta:
        return wall_ms, publisher, meta
    return (wall_ms, publisher) if wall_ms else ()


def abouts_of(wall_ms: int, actors: Sequence[Actor | None]) -> list[About]:
    """Return :func:`about_of` for a version without metadata by each of ``actors``."""
    if not wall_ms:
        return [()] * len(actors)
    return [(wall_ms, "" if actor is None else actor.name) for actor in actors]


def meta_in(about: About) -> str:
    """Return the metadata as text."""
    return about[2] if len(about) > 2 else ""


def parent_in(about: About) -> int:
    """Return the number of the parent, or 0."""
    return about[3] if len(about) > 3 else 0


def descent_in(about: About) -> Descent:
    return unpack_descent(about[4] if len(about) > 4 else b"")


def with_parent(about: About, parent: int) -> About:
    return _with_lineage(about, parent, descent_in(about))


def with_descent(about: About, descent: Descent) -> About:
    return _with_lineage(about, parent_in(about), descent)


def _with_lineage(about: About, parent: int, descent: Descent) -> About:
    wall_ms, publisher = about[:2] or (0, "")
    fields = wall_ms, publisher, meta_in(about)
    if packed := descent.packed():
        return *fields, parent, packed
    return (*fields, parent) if parent else about_of(*fields)


def shown(about: About, signature: bytes) -> tuple[int, str, Metadata]:
    """Return ``published_ms``, ``publisher`` and ``meta`` of a record."""
    if not about:
        return 0, "", NO_META
    time_ms = about[0]
    if signature and time_ms and (signed_ms := time_of(signature)) > STAGED_AT_MS:
        time_ms = min(signed_ms, PUBLISHED_MS_MAX)
    return time_ms, about[1], meta_of_text(about[2]) if len(about) > 2 else NO_META


def add_to_wire(found: dict[str, Any], about: About, signature: bytes) -> dict[str, Any]:
    """Add a version's time, publisher and metadata to ``found``, in the form of
    :meth:`FileRecord.to_wire`, and return it."""
    time_ms, publisher, meta = shown(about, signature)
    if time_ms:
        found["published_ms"] = time_ms
    if publisher:
        found["publisher"] = publisher
    if meta:
        found["meta"] = dict(meta)
    return found


def check_about(about: About) -> None:
    """Raise :class:`BadRequest` or ``ValueError`` for an invalid field in a snapshot."""
    wall_ms, publisher, *_ = about
    check_int("the time of a version", wall_ms, 0, PUBLISHED_MS_MAX)
    check_text("publisher", publisher, LABEL_BYTES_MAX)
    check_meta_text(meta_in(about))
    parent = check_int("the parent of a version", parent_in(about), 0, VERSION_MAX)
    for packed in about[4:]:
        check_descent(packed)
    if tuple(about) != with_parent(about, parent):
        raise ValueError("a version with an invalid description")
