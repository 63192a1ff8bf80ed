"""Tells an argument that was left out from an empty one, which may be a missing setting."""

from __future__ import annotations

from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.support.arguments import (
    Labels,
    as_text,
)


class _Omitted(str):
    __slots__ = ()


OMITTED: Final[str] = _Omitted()
"""The default of an optional text argument that limits what a write affects. It equals ``""``, so
compare it with ``is``."""


def narrowing(argument: str, value: Labels, otherwise: str) -> str:
    """Return the optional filter ``value`` as plain text, which is empty if it was omitted. Raises
    :class:`BadRequest` if it was given, but is empty or None."""
    if value is OMITTED:
        return ""
    if not value:
        raise BadRequest(f"{argument} is {value!r}; omit it {otherwise}. Nothing was done")
    return as_text(value)
