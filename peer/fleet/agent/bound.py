"""Reads the files of bound names from their origins into the store (:mod:`peer.origins`).

A name is read while it is placed on this host, or a program waits for it. One job for each name
reads it together with the other agents. Then the name is published, and fetched like any other.
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Future
from contextlib import ExitStack
from functools import partial
from typing import Final

from peer.content.manifest import Manifest
from peer.fleet.agent.drafts import UnfinishedReads, adopt_draft, drop_draft
from peer.fleet.agent.origin_peer import OriginPeer
from peer.fleet.agent.placed_jobs import OnProgress, PlacedJobs
from peer.fleet.agent.store_job import StoreJob
from peer.fleet.agent.wakeups import Wakeups
from peer.fleet.store.store import ContentStore
from peer.origins.fetching import Read
from peer.progress import Progress
from peer.tasks import Cancel, Jobs, Scope, result_of, wait_for
from peer.transfer.download.errors import Cancelled
from peer.transfer.download.request import Resolved
from tracker_raft.errors import Forbidden, NotFound, P2PError, Refused
from tracker_raft.fleet.protocol.agents import AgentReport
from tracker_raft.origins.reading_client import OriginClient
from tracker_raft.support.bounded import drop_oldest
from tracker_raft.support.output.units import size

AT_ONCE_MAX: Final = 4
"""The most placed names that an agent reads from origins at once."""
READS_MAX: Final = 64
"""The most reads from origins that run at once, for placements and programs together."""
REMEMBERED_MAX: Final = 10_000
PUBLISHED_S: Final = 10.0
"""A placed name that was read has a version within this time, if any of its readers may publish."""
PROGRESS_S: Final = 1.0
"""The interval at which the progress of reading a placed name is reported."""

_log = logging.getLogger(__name__)


class BoundRead(StoreJob[Read | None]):
    """One attempt to read a name from its origin.

    The job is done once the content is in the store. Its result is None if the name has no origin
    or is already published. Any thread may use it.
    """

    def __init__(self, name: str, read: Callable[[BoundRead], Read | None]) -> None:
        super().__init__()
        self.name, self._read = name, read

    def run(self) -> Read | None:
        return self._read(self)

    def progress(self) -> Progress:
        if self.current is None:
            return Progress(0, 0, 0, 0.0)
        now = self.current.snapshot()
        return Progress(
            now["bytes_done"],
            now["bytes_total"],
            len(now["peers"]),
            now["rate_bytes_s"],
            reads_origin=now["reads_origin"],
        )


class BoundNames:
    """Reads bound names from their origins for this agent, until :meth:`close` or the end of
    ``scope``. It implements :class:`~peer.fleet.agent.interfaces.Origins`. Any thread may call
    it."""

    def __init__(
        self,
        store: ContentStore,
        peer: OriginPeer,
        scope: Scope,
        on_event: Callable[[str], object] = _log.info,
        *,
        wakeups: Wakeups | None = None,
        unfinished: UnfinishedReads | None = None,
    ) -> None:
        """Prepare to read into ``store``. ``on_event`` receives log lines for people."""
        self._wakeups, self._unfinished = wakeups or Wakeups(), unfinished or UnfinishedReads(store)
        self._store, self._peer, self._on_event = store, peer, on_event
        self._scope = scope = scope.child()
        self._reads = Jobs[str, BoundRead](
            scope, "agent-origin", limit=READS_MAX, what="reads of origins"
        )
        self._lock = threading.Lock()
        self._drafts: dict[bytes, Future[None]] = {}
        """The drafts that are being read, each with a future that completes when its read ends.
        Names with the same URL share one draft, and thus one place on disk."""
        self._contents: dict[tuple[str, bytes], bytes] = {}
        """The content id that each finished read produced, by name and draft id."""
        self.kept = 0
        """How many reads have brought their content into the store."""
        self._waiting: dict[str, Read | None] = {}
        """The placed names, each with its result while it waits for a version."""
        self._placed = PlacedJobs(
            scope,
            "agent-bound",
            self._place,
            at_once=AT_ONCE_MAX,
            again_s=PUBLISHED_S,
            on_change=self._wakeups.reconciler.set,
        )

    def assign(self, names: Collection[str]) -> None:
        """Set the placed names to read from their origins, and stop reading all others."""
        with self._lock:
            self._waiting = {name: self._waiting.get(name) for name in names}
        self._placed.assign(names)

    def reports(self) -> list[AgentReport]:
        return self._placed.reports()

    def complete(self) -> list[str]:
        """Return an empty list, because a bound name is ready only once it has a version."""
        return []

    def contents(self) -> set[bytes]:
        """Return the content ids of the placed names that were read but have no version yet."""
        with self._lock:
            return {bytes(one.fetched.content) for one in self._waiting.values() if one}

    def close(self) -> None:
        """Stop all reads, and keep what has arrived. A second call does nothing."""
        self._scope.close()

    def content_of(self, name: str, draft: bytes) -> bytes | None:
        """Return the id of the stored content that reading this draft of ``name`` produced, or
        None. An agent that may not publish ``name`` has no other way to find it."""
        content = self._contents.get((name, draft))
        return content if content is not None and self._store.find(content) else None

    def first(self, names: Sequence[str]) -> Resolved | None:
        """Read the first of ``names`` that is bound into the store, and return its content."""
        for name in names:
            kept = self.kept
            try:
                content = self.content_of(
                    name, OriginClient(self._peer.trackers).origin(name).origin.draft
                )
            except Refused:
                continue
            if content is None and (read := self.join_since(name, kept)) is not None:
                try:
                    result = result_of(read.done, self._scope.cancel)
                finally:
                    self.leave(read)
                return Resolved(name, bytes(result.fetched.content), None) if result else None
            return self.first([name]) if content is None else Resolved(name, content, None)
        return None

    def join(self, name: str) -> BoundRead:
        """Join the running read of ``name``, or start one. Match each call with one of
        :meth:`leave`. Raises the errors of :meth:`Jobs.join`."""
        return self._reads.join(name, partial(BoundRead, name, self._attempt))

    def join_since(self, name: str, kept: int) -> BoundRead | None:
        """Join the read of ``name``, unless any read has finished since :attr:`kept` had the value
        ``kept``.

        None means that the caller must look for ``name`` again, or it might read the origin a
        second time.
        """
        with self._lock:
            return self.join(name) if kept == self.kept else None

    def leave(self, read: BoundRead, *, linger_s: float = 0.0) -> None:
        """Record that one caller no longer needs ``read``. The data that has arrived is kept for
        the next caller."""
        self._reads.leave(read, linger_s=linger_s)

    # -- a placed name ----------------------------------------------------------------------------

    def _place(self, name: str, cancel: Cancel, on_progress: OnProgress) -> None:
        if (before := self._waiting.get(name)) is not None and self._publish_again(name, before):
            return
        read = self.join(name)
        try:
            while not wait_for([read.done], cancel, PROGRESS_S) and not cancel.is_set():
                moment = read.progress()
                on_progress(moment.bytes_done, moment.bytes_total)
            result = result_of(read.done, cancel)
        finally:
            self.leave(read)
        with self._lock:
            if name in self._waiting:
                self._waiting[name] = result

    def _publish_again(self, name: str, read: Read) -> bool:
        """Try again to publish a name that was read from its origin. Return False if it must be
        read again. Raises :class:`Forbidden` if it stays without a version."""
        trackers, content = self._peer.trackers, bytes(read.fetched.content)
        stored = self._store.find(content)
        if (
            stored is None
            or self.content_of(name, OriginClient(trackers).origin(name).origin.draft) != content
        ):
            return False
        self._peer.publish_read(name, read, stored)
        try:
            trackers.lookup(name)
        except NotFound:
            raise Forbidden(
                "it was read at its origin, but this host may not publish it; "
                "repeat the 'publish' command, which then signs it"
            ) from None
        return True

    # -- one read ---------------------------------------------------------------------------------

    def _attempt(self, read: BoundRead) -> Read | None:
        try:
            with self._unfinished.reading(read.name):
                return self._read(read)
        except P2PError as error:
            if not read.cancel.is_set():
                self._on_event(f"{read.name}: {error}")
            raise

    def _read(self, wanted: BoundRead) -> Read | None:
        name, cancel = wanted.name, wanted.cancel
        store, drafts = self._store, list[bytes]()

        def place(draft: bytes) -> os.PathLike[str]:
            if draft not in drafts:
                self._take(draft, cancel)
                drafts.append(draft)
            return store.incoming(draft)

        def make_room(manifest: Manifest) -> None:
            store.room_for(drafts[-1], manifest)  # the hashes are not known yet, but the sizes are
            self._unfinished.began(name, drafts[-1], manifest)

        try:
            read = self._peer.read_origin(
                name,
                place,
                cancel=cancel,
                on_start=wanted.began,
                on_manifest=make_room,
            )
            if read is not None:
                self._keep(name, read, drafts[-1])
            for draft in drafts:  # it has another id now, or is published and fetched by that
                drop_draft(store, draft)
            self._unfinished.finished(name)
            return read
        finally:
            with ExitStack() as ends:  # a failing disk must not keep a draft taken
                for draft in drafts:
                    ends.callback(self._release, draft)
                    ends.callback(store.give_up, draft)

    def _take(self, draft: bytes, cancel: Cancel) -> None:
        """Wait until no other name reads these files. Raises :class:`Cancelled`."""
        own = Future[None]()
        while not cancel.is_set():
            with self._lock:
                taken = self._drafts.setdefault(draft, own)
            if taken is own:
                return
            wait_for([taken], cancel)
        raise Cancelled("cancelled before anything was read")

    def _release(self, draft: bytes) -> None:
        with self._lock:
            taken = self._drafts.pop(draft)
        taken.set_result(None)

    def _keep(self, name: str, read: Read, draft: bytes) -> None:
        """Move the files that were read from an origin into the store, serve them, and publish
        ``name``."""
        stored = adopt_draft(self._store, draft, read.fetched.path, read.manifest, name)
        self._peer.publish_read(name, read, stored)
        with self._lock:
            self._contents[name, draft] = bytes(read.fetched.content)
            self.kept += 1
            drop_oldest(self._contents, REMEMBERED_MAX)
        read_bytes, seconds = read.fetched.bytes_read, read.fetched.seconds
        self._on_event(f"{name}: here after {seconds:.1f} s, {size(read_bytes)} from its origin")
