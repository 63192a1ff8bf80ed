"""Builds an asynchronous class from a blocking one, with the same arguments, types and docstrings.

::

    class AsyncClient(Wrapper[Client]):
        lookup = awaitable(Client.lookup)               # await client.lookup(...)
        files = listing(Client.files)                   # async for file in client.files(...)
        open = opening(Client.open, AsyncFile.around)   # async with client.open(...) as file
"""

from __future__ import annotations

import functools
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Iterator
from contextlib import suppress
from itertools import islice
from typing import Any, Concatenate, Final, Generic, ParamSpec, Protocol, Self, TypeVar

from tracker_raft.errors import BadRequest
from tracker_raft.support.arguments import in_seconds
from tracker_raft.support.awaiting import Polls, awaited, completed, in_lane, polled

LEAST_S: Final = 0.001
BATCH: Final = 500
"""The number of items that an asynchronous listing takes from the blocking one in one thread."""


class _Closable(Protocol):
    def close(self) -> None: ...


class _AsyncClosable(Protocol):
    async def aclose(self) -> None: ...


_P = ParamSpec("_P")
_T = TypeVar("_T")
_T_co = TypeVar("_T_co", covariant=True)
_Blocking = TypeVar("_Blocking", bound=_Closable)
_Opened = TypeVar("_Opened", bound=_AsyncClosable)
_Opened_co = TypeVar("_Opened_co", bound=_AsyncClosable, covariant=True)


class _Stream(_AsyncClosable, Protocol[_T_co]):
    def __aiter__(self) -> AsyncIterator[_T_co]: ...


class Wrapper(Generic[_Blocking]):
    """An asynchronous object that leaves its work to a blocking one."""

    blocking: _Blocking

    @classmethod
    def around(cls, blocking: _Blocking) -> Self:
        """Wrap a blocking object that exists already. Closing one of the two closes both."""
        wrapper = cls.__new__(cls)
        wrapper.blocking = blocking
        return wrapper

    def _usual_deadline_s(self) -> float | None:
        """Return the deadline of a call that names none."""
        return None

    def _deadline_s(self, given: Any) -> float | None:
        with suppress(BadRequest, TypeError):  # the call itself explains a wrong value
            seconds = self._usual_deadline_s() if given is None else in_seconds(given)
            return seconds if seconds is not None and seconds > 0 else None
        return None

    async def aclose(self) -> None:
        """Close without blocking the event loop. A cancelled task still closes completely."""
        await completed(self.blocking.close)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.aclose()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} around {self.blocking!r}>"


class Opening(Coroutine[Any, Any, _Opened_co]):
    """A coroutine whose result must be closed. Await it, or use it in ``async with``."""

    def __init__(self, coroutine: Coroutine[Any, Any, _Opened_co]) -> None:
        self._coroutine = coroutine

    def __await__(self) -> Generator[Any, Any, _Opened_co]:
        return self._coroutine.__await__()

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        return self._coroutine.throw(*error)

    def close(self) -> None:
        self._coroutine.close()

    async def __aenter__(self) -> _Opened_co:
        self._opened = await self._coroutine
        return self._opened

    async def __aexit__(self, *exc_info: object) -> None:
        await self._opened.aclose()

    async def __aiter__(self: Opening[_Stream[_T]]) -> AsyncIterator[_T]:
        async with self as stream:
            async for item in stream:
                yield item


def arguments_of(
    cls: Callable[_P, object],
) -> Callable[[Callable[..., None]], Callable[Concatenate[Any, _P], None]]:
    """Give an ``__init__`` the signature of ``cls``, for type checkers and for ``help()``."""
    return functools.wraps(vars(cls)["__init__"], assigned=(), updated=())


def awaitable(
    method: Callable[Concatenate[Any, _P], _T],
    run: Callable[[functools.partial[Any]], Any] = lambda call: call(),
) -> Callable[Concatenate[Wrapper[Any], _P], Coroutine[Any, Any, _T]]:
    """Make a method that awaits ``method`` of the blocking object. ``run`` makes the call in its
    thread, and may add arguments. The wait for a thread counts towards the call's deadline."""

    @functools.wraps(method)
    async def call(self: Wrapper[Any], /, *arguments: _P.args, **named: _P.kwargs) -> _T:
        bound = functools.partial(getattr(self.blocking, method.__name__), *arguments, **named)
        limit_s = self._deadline_s(named.get("deadline_s"))
        async with in_lane(
            (id(self.blocking), method, named.get("wait") is True), limit_s
        ) as late_s:
            if late_s and limit_s is not None:
                bound.keywords["deadline_s"] = max(limit_s - late_s, LEAST_S)
            result: _T = await awaited(lambda: run(bound))
        return result

    return call


def polling(
    method: Callable[Concatenate[Any, _P], _T], polls: Callable[..., Polls[_T]]
) -> Callable[Concatenate[Wrapper[Any], _P], Coroutine[Any, Any, _T]]:
    """Make a method that waits as ``method`` does. ``polls`` takes the same arguments, and leaves
    the pauses to its caller."""

    @functools.wraps(method)
    async def call(self: Wrapper[Any], /, *arguments: _P.args, **named: _P.kwargs) -> _T:
        lane = id(self.blocking), method
        return await polled(polls(self.blocking, *arguments, **named), lambda: lane)

    return call


def immediate(
    method: Callable[Concatenate[Any, _P], _T],
) -> Callable[Concatenate[Wrapper[Any], _P], _T]:
    """Make a plain, not asynchronous, method that calls ``method`` of the blocking object. This
    suits a method that never waits, because its result does the work."""

    @functools.wraps(method)
    def call(self: Wrapper[Any], /, *arguments: _P.args, **named: _P.kwargs) -> _T:
        result: _T = getattr(self.blocking, method.__name__)(*arguments, **named)
        return result

    return call


def opening(
    method: Callable[Concatenate[Any, _P], _T], wrap: Callable[[_T], _Opened]
) -> Callable[Concatenate[Wrapper[Any], _P], Opening[_Opened]]:
    """Make a method that awaits the blocking ``method`` and passes its result to ``wrap``. It
    returns an :class:`Opening`, which also works in ``async with``."""
    wait = awaitable(method)

    @functools.wraps(method)
    async def opened(self: Wrapper[Any], /, *given: _P.args, **named: _P.kwargs) -> _Opened:
        return wrap(await wait(self, *given, **named))

    @functools.wraps(method)
    def call(self: Wrapper[Any], /, *given: _P.args, **named: _P.kwargs) -> Opening[_Opened]:
        return Opening(opened(self, *given, **named))

    return call


def listing(
    method: Callable[Concatenate[Any, _P], Iterator[_T]],
) -> Callable[Concatenate[Wrapper[Any], _P], AsyncIterator[_T]]:
    """Make an asynchronous generator of a method that lists in pages."""

    @functools.wraps(method)
    async def call(
        self: Wrapper[Any], /, *arguments: _P.args, **named: _P.kwargs
    ) -> AsyncIterator[_T]:
        items = getattr(self.blocking, method.__name__)(*arguments, **named)
        while True:
            async with in_lane(
                (id(self.blocking), method), self._deadline_s(named.get("deadline_s"))
            ):
                batch = await awaited(lambda: [*islice(items, BATCH)])
            if not batch:
                return
            for item in batch:
                yield item

    return call
