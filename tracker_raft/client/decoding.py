"""Decodes a tracker's reply into a result, as the result's dataclass describes it. Pure.

Each field is read from the key with its name. Its type says what that key must hold:

* ``int``: a whole number, 0 or more.
* ``float``: a time. Trackers send whole milliseconds, so ``soak_s`` is read from ``soak_ms``.
* ``bool``: true or false. If the key may be missing, all values except true count as false.
* ``str``: any value, as text. ``bytes``: bytes. An enum: one of its values.
* A dataclass: a map with its fields. A record of the protocol has its own ``from_wire``.
* ``tuple[X, ...]``: a list of ``X``. ``X | None``: an ``X``.

Unknown keys are ignored, because newer trackers add some. Older trackers omit some, so a field with
a default may be missing, and so may one that can be None. A field that departs from these rules
says so with :func:`sent_as`.

The decoder of a class is built at its first use, so that an import does not pay for it.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from enum import Enum
from functools import cache, partial
from types import GenericAlias, NoneType, UnionType
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypeVar, cast, get_args, get_type_hints

from msgspec import Struct

from tracker_raft.errors import BadRequest, OutcomeUnknown
from tracker_raft.protocol import operation as operations
from tracker_raft.protocol.fields import check_bool, check_int
from tracker_raft.protocol.files import WatchChanges
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.checks import INTEGER_MAX

if TYPE_CHECKING:
    from tracker_raft.client.transport.call import Reply

T = TypeVar("T")

Kind: TypeAlias = Callable[..., T]
"""What to decode: one of the types above, or a function that converts the received value."""
Seconds: TypeAlias = float
"""The kind of a key that holds milliseconds."""
Files: TypeAlias = tuple[FileRecord, ...]

_TYPES: Final = type, GenericAlias
_MALFORMED: Final = LookupError, TypeError, ValueError, OverflowError, AttributeError, BadRequest
"""The errors that a decoder raises for a value that it cannot read."""


# -- declaring ------------------------------------------------------------------------------------


class _Sent(Struct, frozen=True):
    key: str
    read: Callable[[Any], object] | None
    required: bool
    zero_is_none: bool


def sent_as(
    key: str = "",
    *,
    read: Callable[[Any], object] | None = None,
    required: bool = False,
    zero_is_none: bool = False,
) -> dict[str, object]:
    """Return the ``metadata`` of a field that departs from the rules.

    Args:
        key: The key in the reply, if the field's name does not give it.
        read: Checks and converts the value, in place of the rule for the field's type.
        required: Refuse a reply without the key, although the field has a default or can be None.
        zero_is_none: The trackers send 0 where the field has None.
    """
    return {"sent": _Sent(key, read, required, zero_is_none)}


NOT_SENT: Final = {"sent": None}
"""The ``metadata`` of a field that only the client sets."""


def is_true(value: object) -> bool:
    return value is True


# -- decoding -------------------------------------------------------------------------------------


def read_reply[T](operation: Operation, reply: Reply, kind: Kind[T], /, **given: object) -> T:
    """Decode a whole reply as :func:`decode` does.

    If that fails, the operation has happened all the same. So this raises :class:`OutcomeUnknown`
    for a write, and :class:`BadRequest` for a read.
    """
    try:
        return _decode(kind, reply.body, given)
    except _MALFORMED as error:
        raise _undecodable(operation, reply, error) from error


def read_key[T](operation: Operation, reply: Reply, key: str, kind: Kind[T]) -> T:
    """Decode one key of a reply. Raises as :func:`read_reply` does."""
    try:
        return decoder(kind, key)(reply.body[key])
    except _MALFORMED as error:
        raise _undecodable(operation, reply, error) from error


def _undecodable(
    operation: Operation, reply: Reply, error: Exception
) -> BadRequest | OutcomeUnknown:
    is_read = operations.kind_of(operation) is operations.Kind.READ
    cls = BadRequest if is_read or isinstance(operation, WatchChanges) else OutcomeUnknown
    return cls(
        f"the reply of {reply.endpoint} to {operation.op} cannot be decoded by this version: "
        f"{error!r}"
    )


def decode[T](kind: Kind[T], row: object, /, **given: object) -> T:
    """Decode a part of a reply. ``given`` has the fields of a dataclass that are not read from it.

    A malformed value raises errors such as KeyError, so call this inside :func:`read_reply`.
    """
    return _decode(kind, row, given)


def _decode[T](kind: Kind[T], row: object, given: Mapping[str, object]) -> T:
    if not given:
        return decoder(kind)(row)
    result: T = _dataclass_decoder(kind, *given)(row, given)
    return result


def decode_key[T](row: Mapping[str, Any], key: str, kind: Kind[T]) -> T:
    """Decode one key of a part of a reply. Raises as :func:`decode` does."""
    return decoder(kind, key)(row[key])


def decoder[T](kind: Kind[T], key: str = "") -> Callable[[Any], T]:
    """Return the function that decodes a value of this kind. Its errors name ``key``."""
    return _type_decoder(kind, key) if isinstance(kind, _TYPES) else kind


# -- building decoders ----------------------------------------------------------------------------


@cache
def _type_decoder(hint: Any, key: str) -> Callable[[Any], Any]:
    def count(value: object) -> int:
        if type(value) is int and 0 <= value <= INTEGER_MAX:  # large listings save the call below
            return value
        return check_int(key, value, 0, INTEGER_MAX)

    if hint is int:
        return count
    if hint is float:
        return lambda value: count(value) / 1000
    if hint is bool:
        return partial(check_bool, key)
    if hint is bytes:
        return partial(check_bytes, key)
    if isinstance(hint, GenericAlias):
        if hint.__origin__ is not tuple:
            raise TypeError(f"{key} needs sent_as(read=...)")
        item = _type_decoder(get_args(hint)[0], key)
        return lambda values: tuple(map(item, values))
    if hint is str or issubclass(hint, Enum):
        return cast(Callable[[Any], Any], hint)
    if hasattr(hint, "from_wire"):
        return cast(Callable[[Any], Any], hint.from_wire)
    return _dataclass_decoder(hint)


def check_bytes(what: str, value: object) -> bytes:
    """Return ``value`` if it is bytes. ``bytes()`` would also accept a number, and reserve that
    much memory."""
    if type(value) is not bytes:
        raise BadRequest(f"{what} is {type(value).__name__}, expected bytes")
    return value


@cache
def _dataclass_decoder(cls: Any, *given_names: str) -> Callable[..., Any]:
    """Return a function that takes a map, and a dict with the fields ``given_names``."""
    fields, hints = dataclasses.fields(cls), get_type_hints(cls)
    places = {one.name: place for place, one in enumerate(fields)}
    defaults = [None if one.default is dataclasses.MISSING else one.default for one in fields]
    readers: dict[str, tuple[int, Callable[[Any], object]]] = {}
    required: list[str] = []
    for field in fields:
        sent = field.metadata.get("sent", _Sent("", None, False, False))
        if sent is not None and field.name not in given_names:
            key, read, is_required = _rule_for(field, hints[field.name], sent)
            readers[key] = places[field.name], read
            if is_required:
                required.append(key)

    def decode_row(row: Mapping[str, Any], given: Mapping[str, object] | None = None) -> object:
        for key in required:
            if key not in row:
                raise KeyError(key)
        values = defaults.copy()
        for key, value in row.items():  # most rows have far fewer keys than their class has fields
            if key in readers:
                place, read = readers[key]
                values[place] = read(value)
        if given:
            for name in given:
                values[places[name]] = given[name]
        return cls(*values)

    return decode_row


def _rule_for(
    field: dataclasses.Field[Any], hint: Any, sent: _Sent
) -> tuple[str, Callable[[Any], object], bool]:
    """Return the key of a field, the function that reads its value, and whether it is required."""
    may_be_none = isinstance(hint, UnionType)
    if may_be_none:
        hint, *others = get_args(hint)
        if others != [NoneType]:
            raise TypeError(f"{field.name} has several types, so the call must give it")
    key = sent.key or (field.name.removesuffix("_s") + "_ms" if hint is float else field.name)
    is_required = sent.required or (field.default is dataclasses.MISSING and not may_be_none)
    read = sent.read or (is_true if hint is bool and not is_required else _type_decoder(hint, key))
    if sent.zero_is_none:
        return key, lambda value: read(value) or None, is_required
    return key, read, is_required
