"""The base of the asynchronous classes, which leave their work to a blocking object.

::

    class AsyncClient(Wrapper[Client]):
        async def lookup(self, name: str) -> Record:
            return await self._awaited(partial(self.blocking.lookup, name))
"""

from __future__ import annotations

import operator
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Any, Final, Protocol, Self, TypeVar

from tracker_raft.errors import BadRequest
from tracker_raft.support.arguments import in_seconds
from tracker_raft.support.awaiting import awaited, completed, in_lane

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

    async def _awaited[T](
        self,
        call: partial[T],
        run: Callable[[partial[T]], T] = operator.call,
        *,
        keeps_deadline: bool = False,
    ) -> T:
        """Await a call of the blocking object. ``run`` makes it in its thread, and may add
        arguments. The wait for a thread counts towards the call's deadline, unless its result
        ``keeps_deadline`` for its later work."""
        limit_s = self._deadline_s(call.keywords.get("deadline_s"))
        async with in_lane((call.func, call.keywords.get("wait") is True), limit_s) as late_s:
            if late_s and limit_s is not None and not keeps_deadline:
                call = partial(call, deadline_s=max(limit_s - late_s, LEAST_S))
            return await awaited(lambda: run(call))

    async def _listed[T](self, call: partial[Iterator[T]]) -> AsyncIterator[T]:
        """Iterate over a call of the blocking object that lists in pages."""
        items, limit_s = call(), self._deadline_s(call.keywords.get("deadline_s"))
        while True:
            async with in_lane(call.func, limit_s):
                batch = await awaited(lambda: [*islice(items, BATCH)])
            if not batch:
                return
            for item in batch:
                yield item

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
