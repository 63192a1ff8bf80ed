"""Reads into the store what is still at its origin (:mod:`peer.transfer.origin`).

A name is read while it is placed on this host, or a program waits for it. One thread for each name
reads it together with the other agents. Then the name is published, and fetched like any other.
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Collection
from concurrent.futures import Future, wait
from contextlib import suppress
from typing import Final

from peer.boundary import BOUNDARY
from peer.node import Peer
from peer.store import ContentStore
from peer.transfer.download.downloader import Cancelled, Download
from peer.transfer.origin.fetching import Read
from tracker_raft.backoff import backoff_s
from tracker_raft.errors import Busy, LocalError, P2PError
from tracker_raft.output.units import size

RETRY_S: Final = 10.0
"""After an origin could not be read. Doubled each time: it may be large, and its hash wrong."""
RETRY_MAX_S: Final = 300.0
AT_ONCE_MAX: Final = 4
"""Placed names that are read at a time. One that has failed leaves its place until it is tried
again."""
READS_MAX: Final = 64
"""Together with those that programs ask for."""
REMEMBERED_MAX: Final = 10_000
LOOK_S: Final = 0.5
"""Between two looks at whether a waiting name is still wanted, or may be read now."""

_log = logging.getLogger(__name__)


class BoundRead:
    """One attempt to read a name. Any thread."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.done: Future[Read | None] = Future()
        """Once the content is in the store. None: the name has no origin, or is published."""
        self.download: Download | None = None
        """That of the draft. It is replaced if the files change at the origin."""
        self.cancel = threading.Event()
        self.callers = 0

    def began(self, download: Download) -> None:
        self.download = download

    def wait(self, seconds: float) -> bool:
        """Whether it has ended."""
        return bool(wait([self.done], seconds).done)


class BoundNames:
    """The names that this agent reads at their origins. Until :meth:`close`."""

    def __init__(
        self, store: ContentStore, peer: Peer, on_event: Callable[[str], object] = _log.info
    ) -> None:
        """``on_event`` gets lines for people."""
        self._store, self._peer, self._on_event = store, peer, on_event
        self._closed = False
        self._places = threading.Semaphore(AT_ONCE_MAX)
        self._lock = threading.Lock()
        self._drafts: set[bytes] = set()
        """Those being read. Names at the same URL have the same one, and thus the same place."""
        self._reading: dict[str, tuple[threading.Thread, threading.Event]] = {}
        """The placed names."""
        self._reads: dict[str, BoundRead] = {}
        self._contents: dict[tuple[str, bytes], bytes] = {}
        """What was read, by name and draft."""

    def assign(self, names: Collection[str]) -> None:
        """Read these names, and no others any more. One thread calls this."""
        if self._closed:
            return
        for name in [name for name in self._reading if name not in names]:
            self._reading.pop(name)[1].set()
        for name in names:
            thread, _ = self._reading.get(name, (None, None))
            if thread is None or not thread.is_alive():
                cancel = threading.Event()
                thread = threading.Thread(
                    target=self._run, args=(name, cancel), name="agent-origin", daemon=True
                )
                self._reading[name] = thread, cancel
                thread.start()

    def close(self) -> None:
        """What has arrived is kept. Idempotent."""
        with self._lock:
            self._closed = True
            reads = list(self._reads.values())
        reading, self._reading = self._reading, {}
        for cancel in [*(one[1] for one in reading.values()), *(one.cancel for one in reads)]:
            cancel.set()
        for thread, _ in reading.values():
            thread.join()
        wait([one.done for one in reads])

    def content_of(self, name: str, draft: bytes) -> bytes | None:
        """The stored content that was read as this draft. An agent that may not publish ``name``
        finds it only here."""
        content = self._contents.get((name, draft))
        return content if content is not None and self._store.find(content) else None

    def join(self, name: str) -> BoundRead:
        """The read of ``name``, which begins if there is none. Each call needs one of
        :meth:`leave`. Raises :class:`Busy`."""
        with self._lock:
            if self._closed:
                raise LocalError("the agent is stopping")
            read = before = self._reads.get(name)
            if read is None or read.cancel.is_set():
                if len(self._reads) >= READS_MAX:
                    raise Busy(f"{READS_MAX} origins are being read, and no more may")
                read = BoundRead(name)
                thread = threading.Thread(
                    target=self._attempt, args=(read, before), name="agent-origin", daemon=True
                )
                try:
                    thread.start()
                except RuntimeError as error:
                    raise Busy("this host has no thread left") from error
                self._reads[name] = read
            read.callers += 1
            return read

    def leave(self, read: BoundRead) -> None:
        """A caller needs it no more. What has arrived is kept for the next one."""
        with self._lock:
            read.callers -= 1
            if not read.callers:
                read.cancel.set()

    def _run(self, name: str, cancel: threading.Event) -> None:
        """Read a placed name, again and again until that succeeds."""
        retries = 0
        while not cancel.is_set():
            if not self._places.acquire(timeout=LOOK_S):
                continue
            try:
                if self._succeeds(name, cancel):
                    return
            finally:
                self._places.release()
            cancel.wait(backoff_s(retries, RETRY_S, RETRY_MAX_S))
            retries += 1

    def _succeeds(self, name: str, cancel: threading.Event) -> bool:
        try:
            read = self.join(name)
        except P2PError:
            return False
        try:
            while not read.wait(LOOK_S):
                if cancel.is_set():
                    return False
            return read.done.exception() is None
        finally:
            self.leave(read)

    def _attempt(self, read: BoundRead, before: BoundRead | None) -> None:
        """``before``: one of the same name that was cancelled, and may still be ending."""
        result, failure = None, None
        try:
            if before is not None:
                before.done.exception()
            result = self._read(read)
        except P2PError as error:
            failure = error
            if not read.cancel.is_set():
                self._on_event(f"{read.name}: {error}")
        except Exception as error:  # noqa: BLE001  # the thread's boundary
            failure = BOUNDARY.met("reading an origin into the store", error)
        finally:
            with self._lock:
                if self._reads.get(read.name) is read:
                    del self._reads[read.name]
            if failure is None:
                read.done.set_result(result)
            else:
                read.done.set_exception(failure)

    def _read(self, wanted: BoundRead) -> Read | None:
        name, cancel = wanted.name, wanted.cancel
        store, drafts = self._store, list[bytes]()

        def place(draft: bytes) -> os.PathLike[str]:
            if draft not in drafts:
                self._take(draft, cancel)
                drafts.append(draft)
            return store.incoming(draft)

        try:
            # The hashes are not known yet, but the sizes are.
            read = self._peer.read_origin(
                name,
                place,
                cancel=cancel,
                on_start=wanted.began,
                on_manifest=lambda manifest: store.room_for(drafts[-1], manifest),
            )
            if read is not None:
                self._keep(name, read, drafts[-1])
            for draft in drafts:  # it has another id now, or is published and fetched by that
                store.give_up(draft)
                with suppress(P2PError):
                    store.remove(draft)
            return read
        finally:
            for draft in drafts:
                store.give_up(draft)
            with self._lock:
                self._drafts.difference_update(drafts)

    def _take(self, draft: bytes, cancel: threading.Event) -> None:
        """Wait until no other name reads these files. Raises :class:`Cancelled`."""
        while True:
            with self._lock:
                if draft not in self._drafts:
                    self._drafts.add(draft)
                    return
            if cancel.wait(LOOK_S):
                raise Cancelled("cancelled before anything was read")

    def _keep(self, name: str, read: Read, draft: bytes) -> None:
        """Move what was read to its content, serve it from there, and publish it."""
        store, content = self._store, bytes(read.fetched.content)
        if store.room_for(content, read.manifest, replaces=draft):  # else another name has it
            read.fetched.path.replace(store.incoming(content))
        self._peer.publish_read(name, read, store.adopt(content, name))
        with self._lock:
            self._contents[name, draft] = content
            if len(self._contents) > REMEMBERED_MAX:
                del self._contents[next(iter(self._contents))]
        read_bytes, seconds = read.fetched.bytes_read, read.fetched.seconds
        self._on_event(f"{name}: here after {seconds:.1f} s, {size(read_bytes)} from its origin")
