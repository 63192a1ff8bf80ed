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
"""The default of a text that narrows a write. It equals ``""``; compare it with ``is``."""


def narrowing(argument: str, value: Labels, otherwise: str) -> str:
    """``value`` as plain text. Raises :class:`BadRequest` if it was given, but is empty or None."""
    if value is OMITTED:
        return ""
    if not value:
        raise BadRequest(f"{argument} is {value!r}; omit it {otherwise}. Nothing was done")
    return as_text(value)
