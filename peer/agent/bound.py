"""Reads into the store what is placed on this host and still at its origin.

Such a name is assigned without a content (:mod:`peer.origin`). One thread for each of them reads it
together with the other agents. Then the name is published, and assigned like any other.
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final

from peer.boundary import BOUNDARY
from peer.content_store import ContentStore
from peer.download.downloader import Cancelled
from peer.node import Peer
from peer.origin.fetching import Read
from tracker_raft.backoff import backoff_s
from tracker_raft.errors import P2PError
from tracker_raft.output.units import size

RETRY_S: Final = 10.0
"""After an origin could not be read. Doubled each time: it may be large, and its hash wrong."""
RETRY_MAX_S: Final = 300.0
AT_ONCE_MAX: Final = 4
"""Names that are read at a time. One that has failed leaves its place until it is tried again."""
LOOK_S: Final = 0.5
"""Between two looks at whether a waiting name is still wanted, or may be read now."""

_log = logging.getLogger(__name__)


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
        self._closed = True
        reading, self._reading = self._reading, {}
        for _, cancel in reading.values():
            cancel.set()
        for thread, _ in reading.values():
            thread.join()

    def _run(self, name: str, cancel: threading.Event) -> None:
        retries = 0
        while not cancel.is_set():
            if not self._places.acquire(timeout=LOOK_S):
                continue
            try:
                self._read(name, cancel)
                return
            except P2PError as error:
                if not cancel.is_set():
                    self._on_event(f"{name}: {error}")
            except Exception as error:  # noqa: BLE001  # the thread's boundary
                BOUNDARY.met("reading an origin into the store", error)
            finally:
                self._places.release()
            cancel.wait(backoff_s(retries, RETRY_S, RETRY_MAX_S))
            retries += 1

    def _read(self, name: str, cancel: threading.Event) -> None:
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
                on_manifest=lambda manifest: store.room_for(drafts[-1], manifest),
            )
            if read is not None:
                self._keep(name, read, drafts[-1])
            for draft in drafts:  # it has another id now, or is published and fetched by that
                store.give_up(draft)
                with suppress(P2PError):
                    store.remove(draft)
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
        store.room_for(content, read.manifest, replaces=draft)
        read.fetched.path.replace(store.incoming(content))
        self._peer.publish_read(name, read, store.adopt(content, name))
        read_bytes, seconds = read.fetched.bytes_read, read.fetched.seconds
        self._on_event(f"{name}: here after {seconds:.1f} s, {size(read_bytes)} from its origin")
