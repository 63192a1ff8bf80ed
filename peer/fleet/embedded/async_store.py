"""The calls of :class:`~peer.Store`, for asyncio."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterable, Awaitable, Callable, Iterator
from concurrent.futures import CancelledError
from functools import cached_property, partial
from inspect import iscoroutinefunction, markcoroutinefunction
from typing import Any, Protocol

from peer.async_peer import AsyncFile
from peer.content.manifest import Manifest
from peer.fleet.embedded.parcels import Body
from peer.fleet.embedded.results import StoreStatus
from peer.fleet.embedded.store import WAIT_S, Store
from peer.reading.file_object import VersionFile
from peer.tasks import Cancel
from peer.transfer.download.errors import Cancelled
from tracker_raft.client.async_client import AsyncTrackerClient
from tracker_raft.client.base import AddressesOrCluster
from tracker_raft.client.references import Reference
from tracker_raft.errors import Unavailable
from tracker_raft.protocol.meta import Meta
from tracker_raft.protocol.records import FileRecord
from tracker_raft.settings import Settings
from tracker_raft.support.arguments import Duration, Size
from tracker_raft.support.async_wrappers import Opening, Wrapper
from tracker_raft.support.awaiting import step_aside
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import interrupting


class AsyncReadable(Protocol):
    """A binary file object whose ``read`` is awaited."""

    async def read(self, size: int, /) -> bytes: ...


class _Stream:
    """Lets the thread of a put wait for coroutines of the caller's event loop."""

    def __init__(self, deadline_s: float | None) -> None:
        self._loop = asyncio.get_running_loop()
        self._until_s = None if deadline_s is None else time.monotonic() + deadline_s

    def result[T](self, call: Callable[..., Awaitable[T]], *arguments: object) -> T:
        async def run() -> T:
            return await call(*arguments)

        step_aside()  # a slow sender must hold up no other put
        future = asyncio.run_coroutine_threadsafe(run(), self._loop)
        left_s = None if self._until_s is None else self._until_s - time.monotonic()
        with (interrupting() or Cancel()).waking(future.cancel):
            try:
                return future.result(left_s)
            except CancelledError:
                raise Cancelled("the put was cancelled; nothing was published") from None
            except TimeoutError:
                if not future.cancel():  # the stream itself has raised it
                    raise
        raise Unavailable("the body was not read within the deadline; nothing was published")

    def chunks(self, body: AsyncIterable[bytes]) -> Iterator[bytes]:
        items, end = aiter(body), object()
        while (chunk := self.result(anext, items, end)) is not end:
            yield chunk


class _File:
    def __init__(self, read: Callable[[int], bytes]) -> None:
        self.read = read


def _blocking(body: Any, deadline_s: float | None) -> Any:
    """Return ``body`` in a form that a thread can read."""
    if iscoroutinefunction(getattr(body, "read", None)):
        return _File(partial(_Stream(deadline_s).result, body.read))
    return _Stream(deadline_s).chunks(body) if isinstance(body, AsyncIterable) else body


class AsyncStore(Wrapper[Store]):
    """A :class:`Store` for asyncio, with the same arguments, results and errors.

    Applications use these calls::

        put(name, body)         store a new version, with its copies
        read(reference)         get all of its bytes
        open(reference)         read it as a file
        remove(reference)       remove a name or a version, and free its space

    The other members, by task::

        Folders: list_files
        Copies and instances: status, wait_for_copies, drain, undrain
        Backups: backup, load, delete_unknown
        The instance itself: aclose, around, blocking, client, id, name

    Await its calls, from any number of tasks. Cancelling a task stops its work, but a put that was
    already publishing may have made its version. ``docs/embedding.md`` is the guide.

    Attributes:
        blocking: The blocking object. Use it in threads.

    Example:
        >>> async with AsyncStore(node, "files", name="artifacts") as store:
        ...     await store.put("art/build-7", request.stream())
        ...     data = await store.read("art/build-7")
    """

    def __init__(
        self,
        trackers: AddressesOrCluster | None,
        directory: str | os.PathLike[str],
        *,
        name: str,
        copies: int = 2,
        id: str | None = None,
        limit: Size | None = None,
        reserve: str | int | None = None,
        zone: str | None = None,
        bind: str | None = None,
        advertise: str | None = None,
        identity: str | os.PathLike[str] | None = None,
        insecure: bool | None = None,
        settings: Settings | None = None,
    ) -> None:
        self.blocking = Store(
            trackers,
            directory,
            name=name,
            copies=copies,
            id=id,
            limit=limit,
            reserve=reserve,
            zone=zone,
            bind=bind,
            advertise=advertise,
            identity=identity,
            insecure=insecure,
            settings=settings,
        )

    @property
    def name(self) -> str:
        """The name of the store."""
        return self.blocking.name

    @property
    def id(self) -> str:
        """The id of this instance."""
        return self.blocking.id

    @cached_property
    def client(self) -> AsyncTrackerClient:
        """A client of the trackers, to list, tag and watch names. It closes with the store."""
        return AsyncTrackerClient.around(self.blocking.client)

    async def put(
        self,
        name: str,
        body: Body | AsyncReadable | AsyncIterable[bytes],
        *,
        size: Size | None = None,
        tag: str | None = None,
        meta: Meta | None = None,
        expect: int | None = None,
        keep: int | None = None,
        deadline_s: Duration | None = None,
    ) -> FileRecord:
        """Store ``body`` as the next version of ``name``.

        ``body`` may also be an asynchronous iterable of chunks, or an object whose ``read`` is a
        coroutine. :meth:`Store.put` describes the arguments and errors.
        """
        call = partial(
            self.blocking.put,
            name,
            _blocking(body, self._deadline_s(deadline_s)),
            size=size,
            tag=tag,
            meta=meta,
            expect=expect,
            keep=keep,
            deadline_s=deadline_s,
        )
        return await self._awaited(call)

    async def read(
        self,
        reference: Reference | bytes,
        path: str = "",
        *,
        offline: bool = False,
        deadline_s: Duration | None = None,
    ) -> bytes:
        """Return all bytes of a version, verified, as :meth:`Store.read` does."""
        call = partial(self.blocking.read, reference, path, offline=offline, deadline_s=deadline_s)
        return await self._awaited(call)

    @markcoroutinefunction  # so that a mock of it can be awaited
    def open(
        self,
        reference: Reference | bytes,
        path: str = "",
        *,
        offline: bool = False,
        deadline_s: Duration | None = None,
    ) -> Opening[AsyncFile]:
        """Open a version as a read-only, seekable binary file that gives only verified bytes.

        Use it in ``async with``, or await it and later call ``aclose()``. :meth:`Store.open`
        describes the arguments and errors.
        """
        call = partial(self.blocking.open, reference, path, offline=offline, deadline_s=deadline_s)
        return Opening(self._opened(call))

    async def _opened(self, call: partial[VersionFile]) -> AsyncFile:
        return AsyncFile.around(await self._awaited(call))

    async def list_files(
        self,
        reference: Reference | bytes,
        *,
        offline: bool = False,
        deadline_s: Duration | None = None,
    ) -> Manifest:
        """List the files of a version, as :meth:`Store.list_files` does."""
        call = partial(self.blocking.list_files, reference, offline=offline, deadline_s=deadline_s)
        return await self._awaited(call)

    async def remove(
        self, reference: Reference, *, expect: int | None = None, deadline_s: Duration | None = None
    ) -> tuple[FileRecord, ...]:
        """Remove a name with all its versions, or one version, as :meth:`Store.remove` does."""
        call = partial(self.blocking.remove, reference, expect=expect, deadline_s=deadline_s)
        return await self._awaited(call)

    async def status(self, *, deadline_s: Duration | None = None) -> StoreStatus:
        """Return the store's instances and versions, as :meth:`Store.status` does."""
        return await self._awaited(partial(self.blocking.status, deadline_s=deadline_s))

    async def wait_for_copies(self, *, deadline_s: Duration = WAIT_S) -> None:
        """Wait until each version has all its copies, as :meth:`Store.wait_for_copies` does."""
        await self._awaited(partial(self.blocking.wait_for_copies, deadline_s=deadline_s))

    async def drain(self, id: str | None = None, *, deadline_s: Duration = WAIT_S) -> None:
        """Move an instance's copies to the others, as :meth:`Store.drain` does."""
        await self._awaited(partial(self.blocking.drain, id, deadline_s=deadline_s))

    async def undrain(self, id: str | None = None, *, deadline_s: Duration | None = None) -> None:
        """Let a drained instance get copies again, as :meth:`Store.undrain` does."""
        await self._awaited(partial(self.blocking.undrain, id, deadline_s=deadline_s))

    async def backup(
        self, directory: str | os.PathLike[str], *, deadline_s: Duration | None = None
    ) -> int:
        """Save the trackers' backup and the store's files, as :meth:`Store.backup` does."""
        return await self._awaited(partial(self.blocking.backup, directory, deadline_s=deadline_s))

    async def load(
        self, directory: str | os.PathLike[str], *, deadline_s: Duration | None = None
    ) -> int:
        """Give the versions that lack copies their files, as :meth:`Store.load` does."""
        return await self._awaited(partial(self.blocking.load, directory, deadline_s=deadline_s))

    async def delete_unknown(self) -> int:
        """Delete the files that the trackers do not know, as :meth:`Store.delete_unknown` does."""
        return await self._awaited(partial(self.blocking.delete_unknown))
