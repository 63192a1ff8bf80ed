"""Warns about a call that did nothing, because its result was never entered or iterated.

The warning is a :class:`RuntimeWarning` at the line of the call, as for a coroutine that is never
awaited. It comes when the result is collected, or when the program ends.
"""

from __future__ import annotations

import functools
import sys
import warnings
import weakref
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from types import FrameType, TracebackType
from typing import Any, NoReturn, TypeVar

T = TypeVar("T")
Function = TypeVar("Function", bound=Callable[..., Any])
_WRAPPERS = (
    __name__,
    "tracker_raft.support.arguments",
    "tracker_raft.support.async_wrappers",
)


def _caller(depth: int) -> FrameType:
    """The frame ``depth`` calls above the calling function, or the next one outside the wrappers of
    the public API."""
    frame, level = sys._getframe(1), 1
    while frame.f_back and (level <= depth or frame.f_globals.get("__name__") in _WRAPPERS):
        frame, level = frame.f_back, level + 1
    return frame


class Reminder:
    """Warns with ``text`` at the caller's line when it is collected or the program ends, unless
    :meth:`cancel` was called.

    ``depth``: how many frames of this project lie between this constructor and that caller.
    """

    def __init__(self, text: str, depth: int = 1) -> None:
        self.text = text
        frame = _caller(depth + 1)
        where = frame.f_code.co_filename, frame.f_lineno, frame.f_globals.get("__name__", "?")
        self._warning = weakref.finalize(self, _warn, text, *where)

    def cancel(self) -> None:
        self._warning.detach()


def until_entered(name: str) -> Reminder:
    """Return a reminder that warns if a context manager is never entered. Call this in the function
    or constructor ``name``."""
    return Reminder(f"{name}() does nothing until it is entered; write 'with {name}(...):'", 2)


def _warn(text: str, file: str, line: int, module: str) -> None:
    warnings.warn_explicit(text, RuntimeWarning, file, line, module)


class Block(AbstractContextManager[T]):
    """A context manager that does its work only in a ``with`` statement, or as a decorator."""

    def __init__(self, inner: Any, reminder: Reminder) -> None:
        self._inner, self._reminder = inner, reminder

    def __enter__(self) -> T:
        self._reminder.cancel()
        entered: T = self._inner.__enter__()
        return entered

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> bool | None:
        is_handled: bool | None = self._inner.__exit__(kind, error, trace)
        return is_handled

    def __call__(self, function: Function) -> Function:
        self._reminder.cancel()
        decorated: Function = self._inner(function)
        return decorated

    def __getattr__(self, name: str) -> NoReturn:
        advice = "" if name.startswith("_") else f": {self._reminder.text}"
        raise AttributeError(f"a context manager has no attribute {name!r}{advice}")


def must_enter[**P, T](function: Callable[P, Iterator[T]]) -> Callable[P, Block[T]]:
    """Decorate a generator function as :func:`contextlib.contextmanager` does, and warn if its
    result is never entered."""
    make = contextmanager(function)

    @functools.wraps(function)
    def call(*arguments: P.args, **named: P.kwargs) -> Block[T]:
        return Block(make(*arguments, **named), until_entered(function.__name__))

    return call
