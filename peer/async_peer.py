"""The calls of :class:`~peer.node.Peer` and its open files, for asyncio."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import cached_property, partial
from typing import Any, BinaryIO

from peer.node import Peer
from peer.tasks import Cancel, interrupted_by
from peer.tasks.foreign import cancelled_by
from tracker_raft.client.async_client import AsyncTrackerClient
from tracker_raft.config import Address
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.async_wrappers import (
    Wrapper,
    arguments_of,
    awaitable,
    immediate,
    opening,
    polling,
)
from tracker_raft.support.awaiting import awaited, completed, in_lane
from tracker_raft.support.member_groups import grouped
from tracker_raft.support.system.cancel import interrupting


def _with_cancel(call: partial[Any]) -> Any:
    """Pass the task's token as ``cancel``. The call then decides what the token interrupts: a
    cancelled push must still tell the trackers to drop what it has staged."""
    task = interrupting() or Cancel()
    with cancelled_by(call.keywords.get("cancel"), task) as cancel, interrupted_by(None):
        return call(cancel=cancel)


class AsyncFile(Wrapper[BinaryIO]):
    """A read-only binary file of a version, which :meth:`AsyncPeer.open` returns.

    One task at a time may use it. A cancelled read leaves the position where it was.

    Attributes:
        blocking: The blocking object. Use it in threads, and for the calls that this class lacks.
    """

    @property
    def record(self) -> FileRecord | None:
        """The version that the file belongs to. None means that no name is known for its content
        id."""
        return getattr(self.blocking, "record", None)

    async def read(self, size: int = -1, /) -> bytes:
        """Wait for ``size`` bytes, or for all the rest. Only the end of the file gives fewer."""
        return await self._reading(partial(self.blocking.read, size))

    async def readline(self, size: int = -1, /) -> bytes:
        """Wait for the next line, or for its first ``size`` bytes."""
        return await self._reading(partial(self.blocking.readline, size))

    async def seek(self, offset: int, whence: int = os.SEEK_SET, /) -> int:
        """Move the position, and return it."""
        return await completed(partial(self.blocking.seek, offset, whence))

    async def tell(self) -> int:
        """Return the position."""
        return self.blocking.tell()

    async def _reading(self, read: Callable[[], bytes]) -> bytes:
        start = self.blocking.tell()
        try:
            async with in_lane((AsyncFile, self.record and self.record.content)):
                return await awaited(read)
        except GeneratorExit:  # the coroutine is destroyed, so it cannot wait
            raise
        except BaseException:  # the read may have consumed some bytes
            if not self.blocking.closed:
                await self.seek(start)
            raise


@grouped({"The peer itself": "aclose around blocking"}, twin=Peer)
class AsyncPeer(Wrapper[Peer]):
    """A :class:`Peer` for asyncio, with the same arguments, results and errors.

    Await its calls, from any number of tasks. Cancelling a task stops its work, and a cancelled
    fetch resumes later. Callbacks such as ``progress`` run in other threads, never in the event
    loop. ``docs/library.md`` is the guide.

    Attributes:
        blocking: The blocking object. Use it in threads, and for the calls that this class lacks.

    Example:
        >>> async with peer.AsyncPeer(["127.0.0.1:7000"]) as one:
        ...     fetched = await one.fetch("models/a", "copy.bin")
        ...     async with one.open("models/a") as file:
        ...         header = await file.read(8)
    """

    @arguments_of(Peer)
    def __init__(self, *arguments: Any, **named: Any) -> None:
        self.blocking = Peer(*arguments, **named)

    share = opening(Peer.share, lambda shared: shared)
    share_each = awaitable(Peer.share_each)
    push = awaitable(Peer.push, _with_cancel)
    wait_for_copies = polling(Peer.wait_for_copies, Peer._copies_polls)

    fetch = awaitable(Peer.fetch, _with_cancel)
    path = awaitable(Peer.path, _with_cancel)
    follow = immediate(Peer.follow)
    open = opening(Peer.open, AsyncFile.around)
    list_files = awaitable(Peer.list_files)
    find_files = awaitable(Peer.find_files)
    resolve = awaitable(Peer.resolve)

    @cached_property
    def client(self) -> AsyncTrackerClient:
        """The client for the trackers. It closes with this peer."""
        return AsyncTrackerClient.around(self.blocking.client)

    @property
    def id(self) -> str:
        """The name of this peer in swarms."""
        return self.blocking.id

    @property
    def address(self) -> Address | None:
        """The address announced to other peers; None before the first :meth:`share`."""
        return self.blocking.address

    @property
    def bytes_served(self) -> int:
        """Payload bytes sent to other peers so far."""
        return self.blocking.bytes_served
