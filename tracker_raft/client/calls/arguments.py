"""Converts arguments of the client's methods to the fields of operations. Pure.

An argument that was left out differs from an empty one, which may be a missing setting.
"""

from __future__ import annotations

from typing import Final, Literal, TypeAlias

from tracker_raft.config import Address
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import content_bytes, parse_content_hex
from tracker_raft.protocol.files import Lookup
from tracker_raft.protocol.operation import Level
from tracker_raft.support.arguments import (
    Duration,
    Labels,
    as_text,
    in_seconds,
)

LevelOrWord: TypeAlias = Level | Literal["linearizable", "session", "local"]
CHANGE_S = 60.0
"""The default deadline of a membership change, including the time for a new node to catch up."""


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


def address_of(tracker: str | Address) -> Address:
    return tracker if isinstance(tracker, Address) else Address.parse(tracker)


def milliseconds(what: str, seconds: Duration) -> int:
    try:
        return round(in_seconds(seconds) * 1000)
    except ValueError, OverflowError:  # NaN, infinity
        raise BadRequest(f"{what} is {seconds}, expected a number of seconds") from None


def lookup_of(name_or_content: str | bytes) -> Lookup:
    if isinstance(name_or_content, bytes):
        return Lookup(content=content_bytes(name_or_content))
    content = parse_content_hex(name_or_content)
    if content is not None:
        return Lookup(content=content)
    return Lookup(name=name_or_content)
