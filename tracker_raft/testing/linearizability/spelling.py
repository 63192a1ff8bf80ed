"""Gives equal bytes one spelling in the report on a history. Pure.

A ``ContentId`` equals the plain bytes of its digest, but prints as hexadecimal digits. A reader
could not match a write of one with a read of the other.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from tracker_raft.testing.linearizability.operations import TimedOperation


def spelled_alike(operations: tuple[TimedOperation, ...]) -> tuple[TimedOperation, ...]:
    """Return equal operations, in which a value of a subclass of ``bytes`` stands for all plain
    bytes that equal it."""
    found = [value for one in operations for value in _bytes_in((one.input, one.output))]
    special = {bytes(value): value for value in found if type(value) is not bytes}
    if not any(type(value) is bytes and value in special for value in found):
        return operations
    return tuple(
        replace(one, input=_with(one.input, special), output=_with(one.output, special))
        for one in operations
    )


def _bytes_in(value: object) -> Iterator[bytes]:
    if isinstance(value, bytes):
        yield value
    elif isinstance(value, tuple | list):
        for item in value:
            yield from _bytes_in(item)


def _with(value: Any, special: dict[bytes, bytes]) -> Any:
    if type(value) in (tuple, list):
        return type(value)(_with(item, special) for item in value)
    return special.get(value, value) if type(value) is bytes else value
