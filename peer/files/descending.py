"""Walks trees that are deeper than Python's stack: a path may have 2,047 levels."""

from __future__ import annotations

import os
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path
from typing import Any, TypeAlias, TypeVar

T = TypeVar("T")
Descent: TypeAlias = Generator[Any, Any, T]
"""A recursive function as a generator. It yields its inner call, and gets that call's result or
error."""


def descend[T](top: Descent[T]) -> T:
    """Run ``top``, and return its result."""
    calls: list[Descent[Any]] = [top]
    result: Any = None
    error: BaseException | None = None
    while calls:
        try:
            calls.append(calls[-1].send(result) if error is None else calls[-1].throw(error))
            result, error = None, None
        except StopIteration as end:
            calls.pop()
            result, error = end.value, None
        except BaseException as raised:
            calls.pop()
            if not calls:
                raise
            error = raised
    return result  # type: ignore[no-any-return]


def make_directories(place: str | Path) -> None:
    """Make a directory and its missing parents. Raises :class:`OSError`."""
    missing = []
    while not os.path.isdir(place):  # noqa: PTH112 never raises
        missing.append(place)
        place = os.path.dirname(place) or "."  # noqa: PTH120
    for one in reversed(missing):
        with suppress(FileExistsError):
            os.mkdir(one)  # noqa: PTH102
