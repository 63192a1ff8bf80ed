"""Turns results into data for ``json.dumps`` and for web frameworks."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from datetime import date, timedelta
from enum import Enum
from typing import Any

from msgspec import Struct, structs


class HexBytes(bytes):
    """Bytes that are no text, such as an id or a signature. Their text form is hexadecimal.

    FastAPI takes a returned dataclass apart and calls ``decode()`` on its bytes. A field of this
    type then gives the same digits as :meth:`AsJson.to_dict`.
    """

    __slots__ = ()

    def decode(self, encoding: str | None = None, errors: str | None = None) -> str:
        """Return the hexadecimal digits. With an argument, decode as ``bytes`` does."""
        if encoding is None and errors is None:
            return self.hex()
        return super().decode(encoding or "utf-8", errors or "strict")

    @classmethod
    def __get_pydantic_core_schema__(cls, source: object, handler: Callable[..., Any]) -> Any:
        return handler(bytes)


class AsJson:
    """A base class that gives a dataclass :meth:`to_dict`."""

    __slots__ = ()

    def to_dict(self) -> dict[str, Any]:
        """Return the fields as data that ``json.dumps`` takes.

        Ids and other bytes become hexadecimal digits, paths and addresses text, dates ISO 8601,
        and tuples lists.
        """
        return _fields_of(self)

    @classmethod
    def __get_pydantic_core_schema__(cls, source: object, handler: Callable[..., Any]) -> Any:
        """Make pydantic, and so an annotated FastAPI route, write the JSON of :meth:`to_dict`."""
        try:
            schema = handler(source)
        except NameError, TypeError, RuntimeError:  # pydantic does not know the type of a field
            schema = {"type": "is-instance", "cls": cls}
        writer = {
            "type": "function-plain",
            "function": json_ready,
            "return_schema": {"type": "dict"},
            "when_used": "json",
        }
        return {"type": "chain", "steps": [schema], "serialization": writer}


def json_ready(value: object) -> Any:
    """Return ``value`` as data that ``json.dumps`` takes, or raise TypeError."""
    if isinstance(value, Enum):
        return json_ready(value.value)
    if value is None or isinstance(value, str | int | float):
        return value
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value).hex()
    if callable(convert := getattr(value, "to_dict", None)):
        return convert()
    if hasattr(value, "__fspath__"):
        return json_ready(value.__fspath__())
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, Mapping):
        return {str(json_ready(key)): json_ready(one) for key, one in value.items()}
    if isinstance(value, list | tuple):
        return [json_ready(one) for one in value]
    if isinstance(value, set | frozenset):
        return [json_ready(one) for one in sorted(value)]
    if dataclasses.is_dataclass(value):
        has_text_form = type(value).__str__ is not object.__str__  # as an address has
        return str(value) if has_text_form else _fields_of(value)
    if isinstance(value, Struct):
        return json_ready(structs.asdict(value))
    raise TypeError(f"{type(value).__name__} has no form in JSON")


def _fields_of(record: Any) -> dict[str, Any]:
    names = (one.name for one in dataclasses.fields(record) if not one.name.startswith("_"))
    return {name: json_ready(getattr(record, name)) for name in names}
