"""The forms in which a call takes a version: as text, as a record, or as a result.

A restored cluster gives out again the numbers that came after its backup, so the ``NAME@vN`` of a
record can come to mean other files. Each call that takes a record therefore compares the content
ids. For a write, the trackers do that (:mod:`.calls.conditions`).

Container tools write ``NAME:TAG`` for ``NAME@TAG``. A name may contain a colon, so that form only
gets a hint (:func:`colon_hint`).
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Protocol, TypeAlias

from tracker_raft.errors import BadArgument, BadRequest, NotFound
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.files import other_files
from tracker_raft.protocol.records import FileRecord

if TYPE_CHECKING:
    from tracker_raft.client.transport.deadline import Deadline
    from tracker_raft.support.arguments import Duration


class HasRecord(Protocol):
    """The result of a share, a push or a fetch."""

    @property
    def record(self) -> FileRecord | None: ...


Reference: TypeAlias = str | FileRecord | HasRecord
"""``NAME``, ``NAME@TAG``, ``NAME@vN``, a record, or a result that has a ``record``."""


def record_of(given: object) -> FileRecord:
    """Return the record that ``given`` is or has. Raises :class:`BadArgument` if there is none."""
    record = given if isinstance(given, FileRecord) else getattr(given, "record", None)
    if not isinstance(record, FileRecord):
        raise BadArgument(
            f"the {type(given).__name__} names no version; pass NAME, NAME@TAG, NAME@vN or a "
            f"FileRecord"
        )
    return record


def reference_of(given: Reference) -> str:
    """Return the reference as text. A record stands for its ``NAME@vN``."""
    if isinstance(given, str):
        return given
    if hasattr(given, "__fspath__"):  # a name may be built as a path
        return str(given.__fspath__())
    return record_of(given).versioned


def is_record(given: object) -> bool:
    """Whether a reference is a record or a result, and not text, a path or a content id."""
    return isinstance(given, FileRecord) or isinstance(getattr(given, "record", None), FileRecord)


def check_same(given: object, found: FileRecord | None, kind: type[NotFound] = NotFound) -> None:
    """Raise ``kind`` if ``given`` is a record, and ``found`` has its number but other content."""
    if found is None or not is_record(given):
        return
    record = record_of(given)
    if found.version == record.version and found.content != record.content:
        raise kind(other_files(record.versioned))


class Lookups(Protocol):
    """The part of a client that :func:`current_reference` uses."""

    @property
    def lookup(self) -> Callable[..., FileRecord]: ...

    @property
    def _deadline(self) -> Callable[[Duration | None], Deadline]: ...


def current_reference(
    client: Lookups, given: Reference, deadline_s: Duration | None
) -> tuple[str, Duration | None]:
    """Return the reference as text after :func:`check_same`, and the rest of ``deadline_s``.
    This is for calls that also work for a version that is gone. Text costs no request."""
    if not is_record(given):
        return reference_of(given), deadline_s
    deadline = client._deadline(deadline_s)
    found = None
    with suppress(NotFound):
        found = client.lookup(reference_of(given), deadline_s=deadline.rest())
    check_same(given, found)
    return reference_of(given), deadline.rest()


def name_of(given: Reference) -> str:
    """Return the name alone, without a tag or version."""
    return split_reference(reference_of(given))[0]


def check_prefix(prefix: str) -> None:
    """Raise :class:`BadRequest` for a reference, with which no name can start."""
    if "@" in prefix:
        name = prefix.partition("@")[0]
        raise BadRequest(
            f"the prefix {prefix!r} has an '@', which names do not have. Pass {name!r}, or find "
            f"one version with lookup()"
        )


def reference_meant(text: object) -> str | None:
    """Return the reference that text with a colon probably means, such as ``a@stable`` for
    ``a:stable``. Return None for text of another form."""
    if not isinstance(text, str) or "@" in text or "://" in text:
        return None
    name, _, which = text.rpartition(":")
    try:
        split_reference(f"{name}@{which}")
    except BadRequest:
        return None
    return f"{name}@{which}"


def colon_hint(text: object) -> str:
    """A sentence to append to an error about the name ``text``; empty if there is no hint."""
    meant = reference_meant(text)
    return "" if meant is None else f". A tag or version follows '@', not ':', as in {meant}"
