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
from typing import Any, Concatenate, Final, Protocol, Self, TypeVar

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


T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)
Opened_co = TypeVar("Opened_co", bound=_AsyncClosable, covariant=True)


class _Stream(_AsyncClosable, Protocol[T_co]):
    def __aiter__(self) -> AsyncIterator[T_co]: ...


class Wrapper[Blocking: _Closable]:
    """An asynchronous object that leaves its work to a blocking one."""

    blocking: Blocking

    @classmethod
    def around(cls, blocking: Blocking) -> Self:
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


class Opening(Coroutine[Any, Any, Opened_co]):
    """A coroutine whose result must be closed. Await it, or use it in ``async with``."""

    def __init__(self, coroutine: Coroutine[Any, Any, Opened_co]) -> None:
        self._coroutine = coroutine

    def __await__(self) -> Generator[Any, Any, Opened_co]:
        return self._coroutine.__await__()

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        return self._coroutine.throw(*error)

    def close(self) -> None:
        self._coroutine.close()

    async def __aenter__(self) -> Opened_co:
        self._opened = await self._coroutine
        return self._opened

    async def __aexit__(self, *exc_info: object) -> None:
        await self._opened.aclose()

    async def __aiter__(self: Opening[_Stream[T]]) -> AsyncIterator[T]:
        async with self as stream:
            async for item in stream:
                yield item


def arguments_of[**P](
    cls: Callable[P, object],
) -> Callable[[Callable[..., None]], Callable[Concatenate[Any, P], None]]:
    """Give an ``__init__`` the signature of ``cls``, for type checkers and for ``help()``."""
    return functools.wraps(vars(cls)["__init__"], assigned=(), updated=())


def awaitable[**P, T](
    method: Callable[Concatenate[Any, P], T],
    run: Callable[[functools.partial[Any]], Any] = lambda call: call(),
) -> Callable[Concatenate[Wrapper[Any], P], Coroutine[Any, Any, T]]:
    """Make a method that awaits ``method`` of the blocking object. ``run`` makes the call in its
    thread, and may add arguments. The wait for a thread counts towards the call's deadline."""

    @functools.wraps(method)
    async def call(self: Wrapper[Any], /, *arguments: P.args, **named: P.kwargs) -> T:
        bound = functools.partial(getattr(self.blocking, method.__name__), *arguments, **named)
        limit_s = self._deadline_s(named.get("deadline_s"))
        async with in_lane(
            (id(self.blocking), method, named.get("wait") is True), limit_s
        ) as late_s:
            if late_s and limit_s is not None:
                bound.keywords["deadline_s"] = max(limit_s - late_s, LEAST_S)
            result: T = await awaited(lambda: run(bound))
        return result

    return call


def polling[**P, T](
    method: Callable[Concatenate[Any, P], T], polls: Callable[..., Polls[T]]
) -> Callable[Concatenate[Wrapper[Any], P], Coroutine[Any, Any, T]]:
    """Make a method that waits as ``method`` does. ``polls`` takes the same arguments, and leaves
    the pauses to its caller."""

    @functools.wraps(method)
    async def call(self: Wrapper[Any], /, *arguments: P.args, **named: P.kwargs) -> T:
        lane = id(self.blocking), method
        return await polled(polls(self.blocking, *arguments, **named), lambda: lane)

    return call


def immediate[**P, T](
    method: Callable[Concatenate[Any, P], T],
) -> Callable[Concatenate[Wrapper[Any], P], T]:
    """Make a plain, not asynchronous, method that calls ``method`` of the blocking object. This
    suits a method that never waits, because its result does the work."""

    @functools.wraps(method)
    def call(self: Wrapper[Any], /, *arguments: P.args, **named: P.kwargs) -> T:
        result: T = getattr(self.blocking, method.__name__)(*arguments, **named)
        return result

    return call


def opening[**P, T, Opened: _AsyncClosable](
    method: Callable[Concatenate[Any, P], T], wrap: Callable[[T], Opened]
) -> Callable[Concatenate[Wrapper[Any], P], Opening[Opened]]:
    """Make a method that awaits the blocking ``method`` and passes its result to ``wrap``. It
    returns an :class:`Opening`, which also works in ``async with``."""
    wait = awaitable(method)

    @functools.wraps(method)
    async def opened(self: Wrapper[Any], /, *given: P.args, **named: P.kwargs) -> Opened:
        return wrap(await wait(self, *given, **named))

    @functools.wraps(method)
    def call(self: Wrapper[Any], /, *given: P.args, **named: P.kwargs) -> Opening[Opened]:
        return Opening(opened(self, *given, **named))

    return call


def listing[**P, T](
    method: Callable[Concatenate[Any, P], Iterator[T]],
) -> Callable[Concatenate[Wrapper[Any], P], AsyncIterator[T]]:
    """Make an asynchronous generator of a method that lists in pages."""

    @functools.wraps(method)
    async def call(
        self: Wrapper[Any], /, *arguments: P.args, **named: P.kwargs
    ) -> AsyncIterator[T]:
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
