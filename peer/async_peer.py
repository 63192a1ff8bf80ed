"""The calls of :class:`~peer.peer.Peer` and its open files, for asyncio."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Sequence
from functools import cached_property, partial
from inspect import markcoroutinefunction
from pathlib import Path
from typing import Any, BinaryIO

from peer.content.manifest import Manifest
from peer.fetching.folder_search import FoundFiles
from peer.files.partials.resume import LocalPieces
from peer.files.source.scanned import HashProgress, Scanned
from peer.fleet.pushing.request import Pushed
from peer.following.subscription import Following
from peer.limits import PeerLimits
from peer.peer import Peer
from peer.progress import Fetched, Progress
from peer.reading.file_object import VersionFile
from peer.tasks import Cancel, interrupted_by
from peer.tasks.foreign import cancelled_by
from peer.transfer.announce.file_monitor import INTERVAL_S
from peer.transfer.announce.lease import LEASE_S
from peer.transfer.announce.other_seeders import COPIES_POLL_S
from peer.transfer.announce.publishing import Shared
from peer.transfer.download.downloader import Download
from peer.transfer.download.request import Resolved
from tracker_raft.client.async_client import AsyncTrackerClient
from tracker_raft.client.base import AddressesOrCluster
from tracker_raft.client.references import Reference
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.config import Address
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.protocol.meta import Meta
from tracker_raft.protocol.records import FileRecord
from tracker_raft.settings import Settings
from tracker_raft.support.arguments import Duration, Rate, Selector
from tracker_raft.support.async_wrappers import Opening, Wrapper
from tracker_raft.support.awaiting import awaited, completed, in_lane, polled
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


class AsyncPeer(Wrapper[Peer]):
    """A :class:`Peer` for asyncio, with the same arguments, results and errors.

    Applications use these calls::

        share(path, name)       publish files, and serve them from here
        fetch(reference, dest)  copy a version to a path
        follow(reference)       get each new version
        open(reference, path)   read one file while it arrives
        list_files(reference)   list a version's files
        push(path, name)        in a fleet: publish files that agents keep
        path(reference)         in a fleet: find a version in the agent's store

    The other members, by task::

        Serving: share_each, wait_for_copies, bytes_served
        Versions and signatures: find_files, resolve
        The peer itself: aclose, around, blocking, client, id, address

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

    def __init__(
        self,
        trackers: AddressesOrCluster | None = None,
        *,
        settings: Settings | None = None,
        identity: str | os.PathLike[str] | None = None,
        bind: str | None = None,
        advertise: str | None = None,
        peer_id: str | None = None,
        zone: str | None = None,
        insecure: bool | None = None,
        client: TrackerClient | None = None,
        limits: PeerLimits | None = None,
        lease_s: Duration = LEASE_S,
        watch_s: Duration = INTERVAL_S,
        up_bytes_s: Rate | None = None,
        down_bytes_s: Rate | None = None,
        pieces: str | None = None,
        http: str | None = None,
        agent: str | bool | None = None,
        origins: Sequence[str] | None = None,
        signed_by: str | Sequence[str] = (),
    ) -> None:
        self.blocking = Peer(
            trackers,
            settings=settings,
            identity=identity,
            bind=bind,
            advertise=advertise,
            peer_id=peer_id,
            zone=zone,
            insecure=insecure,
            client=client,
            limits=limits,
            lease_s=lease_s,
            watch_s=watch_s,
            up_bytes_s=up_bytes_s,
            down_bytes_s=down_bytes_s,
            pieces=pieces,
            http=http,
            agent=agent,
            origins=origins,
            signed_by=signed_by,
        )

    @markcoroutinefunction  # so that a mock of it can be awaited
    def share(
        self,
        path: str | os.PathLike[str],
        name: Reference | None = None,
        *,
        replace: bool = False,
        expect: int | None = None,
        tag: str | None = None,
        meta: Meta | None = None,
        follow_links: bool = False,
        rehash: bool = False,
        include: str | Sequence[str] = (),
        exclude: str | Sequence[str] = (),
        progress: HashProgress | None = None,
        on_withdrawn: Callable[[str], object] | None = None,
        watch: bool = False,
        live: bool = False,
        logs: str | Sequence[str] = (),
        allow_empty: bool = False,
        on_published: Callable[[FileRecord], object] | None = None,
    ) -> Opening[Shared]:
        """Publish a file or directory, and serve it until this peer closes.

        Use it in ``async with``, or await it and later call ``aclose()``. :meth:`Peer.share`
        describes the arguments and errors.
        """
        call = partial(
            self.blocking.share,
            path,
            name,
            replace=replace,
            expect=expect,
            tag=tag,
            meta=meta,
            follow_links=follow_links,
            rehash=rehash,
            include=include,
            exclude=exclude,
            progress=progress,
            on_withdrawn=on_withdrawn,
            watch=watch,
            live=live,
            logs=logs,
            allow_empty=allow_empty,
            on_published=on_published,
        )
        return Opening(self._awaited(call))

    async def share_each(
        self,
        directory: str | os.PathLike[str],
        prefix: str = "",
        *,
        replace: bool = False,
        meta: Meta | None = None,
        follow_links: bool = False,
        rehash: bool = False,
        include: str | Sequence[str] = (),
        exclude: str | Sequence[str] = (),
        progress: HashProgress | None = None,
        on_withdrawn: Callable[[str], object] | None = None,
    ) -> list[Shared]:
        """Publish each file of a directory under its own name, and serve them all.

        Await it. :meth:`Peer.share_each` describes the arguments and errors.
        """
        call = partial(
            self.blocking.share_each,
            directory,
            prefix,
            replace=replace,
            meta=meta,
            follow_links=follow_links,
            rehash=rehash,
            include=include,
            exclude=exclude,
            progress=progress,
            on_withdrawn=on_withdrawn,
        )
        return await self._awaited(call)

    async def push(
        self,
        path: str | os.PathLike[str] | None,
        name: Reference | None = None,
        *,
        tag: str | Sequence[str] | None = None,
        meta: Meta | None = None,
        copies: int | None = None,
        on: Selector | None = None,
        follow_links: bool = False,
        rehash: bool = False,
        include: str | Sequence[str] = (),
        exclude: str | Sequence[str] = (),
        allow_empty: bool = False,
        anew: bool = False,
        ask_hosts: bool = False,
        wait: bool = False,
        undo_on_failure: bool = False,
        keep: int | None = None,
        base: Reference | None = None,
        remove: str | Sequence[str] = (),
        expect: int | None = None,
        replace: bool = False,
        progress: Callable[[VersionCopies], object] | None = None,
        deadline_s: Duration | None = None,
        cancel: threading.Event | None = None,
    ) -> Pushed:
        """Publish a file or directory as a new version that agents keep.

        Await it. :meth:`Peer.push` describes the arguments and errors.
        """
        call = partial(
            self.blocking.push,
            path,
            name,
            tag=tag,
            meta=meta,
            copies=copies,
            on=on,
            follow_links=follow_links,
            rehash=rehash,
            include=include,
            exclude=exclude,
            allow_empty=allow_empty,
            anew=anew,
            ask_hosts=ask_hosts,
            wait=wait,
            undo_on_failure=undo_on_failure,
            keep=keep,
            base=base,
            remove=remove,
            expect=expect,
            replace=replace,
            progress=progress,
            deadline_s=deadline_s,
            cancel=cancel,
        )
        return await self._awaited(call, _with_cancel)

    async def wait_for_copies(
        self,
        content: Reference | bytes,
        copies: int,
        *,
        poll_s: Duration = COPIES_POLL_S,
        deadline_s: Duration | None = None,
        stop: Callable[[float], bool] | None = None,
    ) -> bool:
        """Wait until other peers have a complete copy of a version, and are alive together.

        Await it. :meth:`Peer.wait_for_copies` describes the arguments and errors.
        """
        polls = self.blocking._copies_polls(
            content, copies, poll_s=poll_s, deadline_s=deadline_s, stop=stop
        )
        return await polled(polls, lambda: self.blocking.wait_for_copies)

    async def fetch(
        self,
        name_or_id: Reference | bytes,
        dest: str | os.PathLike[str] | None = None,
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        include: str | Sequence[str] | None = (),
        exclude: str | Sequence[str] | None = (),
        update: bool = False,
        delete: bool = False,
        sequential: bool = False,
        seed: bool = False,
        progress: Callable[[Progress], object] | None = None,
        durable: bool = False,
        stall_timeout_s: Duration | None = None,
        deadline_s: Duration | None = None,
        cancel: threading.Event | None = None,
        link: bool = False,
        verify: bool = False,
        local: LocalPieces | None = None,
        previous: Scanned | None = None,
        on_start: Callable[[Download], object] | None = None,
        on_manifest: Callable[[Manifest], object] | None = None,
        on_withdrawn: Callable[[str], object] | None = None,
    ) -> Fetched:
        """Download a version to a file or directory, and verify it.

        Await it. :meth:`Peer.fetch` describes the arguments and errors.
        """
        call = partial(
            self.blocking.fetch,
            name_or_id,
            dest,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            include=include,
            exclude=exclude,
            update=update,
            delete=delete,
            sequential=sequential,
            seed=seed,
            progress=progress,
            durable=durable,
            stall_timeout_s=stall_timeout_s,
            deadline_s=deadline_s,
            cancel=cancel,
            link=link,
            verify=verify,
            local=local,
            previous=previous,
            on_start=on_start,
            on_manifest=on_manifest,
            on_withdrawn=on_withdrawn,
        )
        return await self._awaited(call, _with_cancel)

    async def path(
        self,
        name_or_id: Reference | bytes,
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        stall_timeout_s: Duration | None = None,
        deadline_s: Duration | None = None,
        progress: Callable[[Progress], object] | None = None,
        cancel: threading.Event | None = None,
    ) -> Path:
        """Return the read-only path of a version in the store of this host.

        Await it. :meth:`Peer.path` describes the arguments and errors.
        """
        call = partial(
            self.blocking.path,
            name_or_id,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            stall_timeout_s=stall_timeout_s,
            deadline_s=deadline_s,
            progress=progress,
            cancel=cancel,
        )
        return await self._awaited(call, _with_cancel)

    def follow(
        self,
        name: Reference,
        dest: str | os.PathLike[str] | None = None,
        *,
        load: Callable[[Fetched], object] | None = None,
        children: bool = True,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        link: bool = False,
        seed: bool = False,
        progress: Callable[[Progress], object] | None = None,
        stall_timeout_s: Duration | None = None,
        deadline_s: Duration | None = None,
        cancel: threading.Event | None = None,
    ) -> Following:
        """Download a name, and then each version that replaces it.

        Use it in ``async for``. :meth:`Peer.follow` describes the arguments and errors.
        """
        return self.blocking.follow(
            name,
            dest,
            load=load,
            children=children,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            link=link,
            seed=seed,
            progress=progress,
            stall_timeout_s=stall_timeout_s,
            deadline_s=deadline_s,
            cancel=cancel,
        )

    def open(
        self,
        name_or_id: Reference | bytes,
        path: str = "",
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        stall_timeout_s: Duration | None = None,
        deadline_s: Duration | None = None,
        on_close: Callable[[], object] | None = None,
        on_demand: bool = False,
    ) -> Opening[AsyncFile]:
        """Open a version as a read-only, seekable binary file, without waiting for the download.

        Use it in ``async with``, or await it and later call ``aclose()``. :meth:`Peer.open`
        describes the arguments and errors.
        """
        call = partial(
            self.blocking.open,
            name_or_id,
            path,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            stall_timeout_s=stall_timeout_s,
            deadline_s=deadline_s,
            on_close=on_close,
            on_demand=on_demand,
        )
        return Opening(self._opened(call))

    async def _opened(self, call: partial[VersionFile]) -> AsyncFile:
        return AsyncFile.around(await self._awaited(call))

    async def list_files(
        self,
        name_or_id: Reference | bytes,
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        deadline_s: Duration | None = None,
        stall_timeout_s: Duration | None = None,
    ) -> Manifest:
        """List the files of a version without downloading them.

        Await it. :meth:`Peer.list_files` describes the arguments and errors.
        """
        call = partial(
            self.blocking.list_files,
            name_or_id,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            deadline_s=deadline_s,
            stall_timeout_s=stall_timeout_s,
        )
        return await self._awaited(call)

    async def find_files(
        self, prefix: str = "", *, match: str | None = None, stall_timeout_s: Duration | None = None
    ) -> FoundFiles:
        """Search the paths inside the newest version of each published folder.

        Await it. :meth:`Peer.find_files` describes the arguments and errors.
        """
        call = partial(
            self.blocking.find_files, prefix, match=match, stall_timeout_s=stall_timeout_s
        )
        return await self._awaited(call)

    async def resolve(
        self,
        name_or_id: Reference | bytes,
        *,
        signed_by: str | Sequence[str] = (),
        fresh: bool = False,
        offline: bool | None = None,
        deadline_s: Duration | None = None,
    ) -> Resolved:
        """Find the version that :meth:`fetch` would download, and check its signature.

        Await it. :meth:`Peer.resolve` describes the arguments and errors.
        """
        call = partial(
            self.blocking.resolve,
            name_or_id,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            deadline_s=deadline_s,
        )
        return await self._awaited(call)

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
