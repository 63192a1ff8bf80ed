"""Caches a generated document for a second, however many clients ask for it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

FRESH_S: Final = 1.0


class Document[T]:
    """A briefly cached result of ``make``. Callers that ask while it is being made share that
    result."""

    def __init__(self, make: Callable[[], Awaitable[T]]) -> None:
        self._make = make
        self._loop = asyncio.get_running_loop()
        self._made: T | None = None
        self._made_s = 0.0
        self._making: asyncio.Task[T] | None = None

    async def get(self) -> T:
        """The newest document, at most as old as :data:`FRESH_S`. Raises what ``make`` raises."""
        if self._made is not None and self._loop.time() < self._made_s + FRESH_S:
            return self._made
        return await self.make()

    async def make(self) -> T:
        """Make the document now, or wait for the one that is being made."""
        if self._making is None:
            self._making = self._loop.create_task(self._run())
        return await asyncio.shield(self._making)

    async def _run(self) -> T:
        try:
            made = await self._make()
            self._made, self._made_s = made, self._loop.time()
            return made
        finally:
            self._making = None
