"""The forms in which a call takes a version: as text, as a record, or as a result. Pure."""

from __future__ import annotations

from typing import Protocol, TypeAlias

from tracker_raft.errors import BadArgument, BadRequest
from tracker_raft.origins.protocol.placed_repos import placed_name
from tracker_raft.protocol.commands import FileRecord, split_reference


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


def placed_reference(given: Reference) -> str:
    """Return the reference as placements have it. It may also be an ``hf://`` or ``oci://`` URL."""
    return placed_name(reference_of(given))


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
