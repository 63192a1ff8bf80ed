"""Fetches into the store: one for each content, however many ask for it."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import Final

from peer.agent.previous import previous_version
from peer.agent.serving import StoreServing
from peer.boundary import BOUNDARY
from peer.content.manifest import Manifest
from peer.node import Peer
from peer.progress import Fetched, Progress
from peer.store import ContentStore
from peer.transfer.announce.trackers import FileRegistry
from peer.transfer.download.downloader import Cancelled, Download
from tracker_raft.errors import Busy, LocalError, NotFound, P2PError
from tracker_raft.output.units import size
from tracker_raft.protocol.commands import ContentId

FETCHES_MAX: Final = 64
"""At a time. Each has some threads."""

_log = logging.getLogger(__name__)


class AllHere(P2PError):
    """Every file of a content is in the store, as part of others."""


class ContentFetch:
    """One content on its way into the store. Any thread."""

    def __init__(self, content: bytes, name: str) -> None:
        self.content = content
        self.name = name
        self.began_s = time.monotonic()
        self.moment = Progress(0, 0, 0, 0.0)
        self.done: Future[Fetched] = Future()
        """Once the content is in the store."""
        self.hashing: Progress | None = None
        """While the files that the store has of it already are hashed."""
        self.cancel = threading.Event()
        self.callers = 0
        """Who waits for it. It is cancelled when nobody does."""
        self._download: Download | None = None
        self._changed = threading.Condition()
        self.done.add_done_callback(lambda _: self._notify())

    def report(self, moment: Progress) -> None:
        self.moment = self.hashing or moment

    def began(self, download: Download) -> None:
        self._download = download
        self._notify()

    def _notify(self) -> None:
        with self._changed:
            self._changed.notify_all()

    def download(self) -> Download | None:
        """Waits until there is one. None: the fetch has ended without."""
        with self._changed:
            self._changed.wait_for(lambda: self._download is not None or self.done.done())
        return self._download

    def __repr__(self) -> str:
        return f"<ContentFetch {self.content.hex()[:8]} for {self.callers} callers>"


class Fetches:
    """All fetches of one agent. Any thread."""

    def __init__(
        self,
        store: ContentStore,
        peer: Peer,
        trackers: FileRegistry,
        serving: StoreServing,
        on_event: Callable[[str], object] = _log.info,
    ) -> None:
        """``on_event`` gets a line for people when a fetch begins, ends or fails."""
        self._serving = serving
        self._store = store
        self._peer = peer
        self._trackers = trackers
        self._on_event = on_event
        self._lock = threading.Lock()
        self._running: dict[bytes, ContentFetch] = {}
        self._threads: set[threading.Thread] = set()
        self._closed = False

    def is_running(self, content: bytes) -> bool:
        with self._lock:
            return content in self._running

    def running(self) -> list[ContentFetch]:
        with self._lock:
            return list(self._running.values())

    def join(self, content: bytes, name: str = "") -> ContentFetch:
        """The fetch of ``content``, which begins if there is none. ``name``: by which it was asked
        for. Each call needs one of :meth:`leave`. Raises :class:`Busy`."""
        with self._lock:
            if self._closed:
                raise LocalError("the agent is stopping")
            fetch = self._running.get(content)
            if fetch is None or fetch.cancel.is_set():
                if len(self._running) >= FETCHES_MAX:
                    raise Busy(f"{FETCHES_MAX} fetches are running, and no more may")
                fetch = self._begin(ContentFetch(content, name), fetch)
            fetch.callers += 1
            return fetch

    def _begin(self, fetch: ContentFetch, before: ContentFetch | None) -> ContentFetch:
        """``before``: one of the same content that was cancelled, and may still be ending."""
        thread = threading.Thread(
            target=self._run, args=(fetch, before), name="agent-fetch", daemon=True
        )
        try:
            thread.start()
        except RuntimeError as error:
            raise Busy("this host has no thread left") from error
        self._threads.add(thread)
        self._running[fetch.content] = fetch
        return fetch

    def leave(self, fetch: ContentFetch) -> None:
        """A caller needs it no more. What has arrived is kept for the next one."""
        with self._lock:
            fetch.callers -= 1
            if not fetch.callers:
                fetch.cancel.set()

    def close(self) -> None:
        """Stop all fetches, and wait until they have ended. Idempotent."""
        with self._lock:
            self._closed = True
            threads = list(self._threads)
            for fetch in self._running.values():
                fetch.cancel.set()
        for thread in threads:
            thread.join()

    # -- one fetch --------------------------------------------------------------------------------

    def _run(self, fetch: ContentFetch, before: ContentFetch | None) -> None:
        fetched, failure = None, None
        try:
            if before is not None:
                before.done.exception()
            fetched = self._fetch(fetch)
        except P2PError as error:
            failure = error
        except Exception as error:  # noqa: BLE001  # the thread's boundary
            failure = BOUNDARY.met("fetching into the store", error)
        with self._lock:
            if self._running.get(fetch.content) is fetch:
                del self._running[fetch.content]
            self._threads.discard(threading.current_thread())
        if fetched is not None:
            fetch.done.set_result(fetched)
        elif failure is not None:
            if not isinstance(failure, Cancelled):
                self._on_event(f"{_title(fetch)}: {failure}")
            fetch.done.set_exception(failure)

    def _fetch(self, fetch: ContentFetch) -> Fetched:
        content, store = fetch.content, self._store
        self._check_right(content)
        try:
            fetched = self._download(fetch)
            stored = store.adopt(content, fetch.name)
        except BaseException:
            store.give_up(content)
            raise
        # Until now it was served from where it arrived.
        self._serving.serve(stored, content)
        peers = f" from {fetched.peers} {'peer' if fetched.peers == 1 else 'peers'}"
        how = peers if fetched.peers else ""
        how += f", deltas saved {size(fetched.bytes_saved)}" if fetched.bytes_saved else ""
        self._on_event(f"{_title(fetch)}: here after {fetched.seconds:.1f} s{how}")
        return fetched

    def _download(self, fetch: ContentFetch) -> Fetched:
        try:
            return self._peer.fetch(
                fetch.content.hex(),
                self._store.incoming(fetch.content),
                seed=True,
                progress=fetch.report,
                cancel=fetch.cancel,
                on_start=fetch.began,
                on_manifest=partial(self._make_room, fetch),
                local=self._store.pieces,
                previous=previous_version(self._store, fetch.name),
            )
        except AllHere:
            return Fetched(self._store.directory, ContentId(fetch.content), 0, 0.0, 0)

    def _check_right(self, content: bytes) -> None:
        """With identity, peers give a content only to those who may read a name of it. Raises
        :class:`NotFound` at once, where a download would look for peers for a while."""
        if getattr(self._trackers, "identity", None) is not None:
            try:
                self._trackers.lookup(content)
            except NotFound:
                raise NotFound("no name that the agent may read has this content") from None

    def _make_room(self, fetch: ContentFetch, manifest: Manifest) -> None:
        done = 0

        def hashed(count: int) -> None:
            nonlocal done
            if fetch.cancel.is_set():
                raise Cancelled("cancelled before anything was fetched")
            done += count
            fetch.moment = fetch.hashing = Progress(done, manifest.size, 0, 0.0, "hashing")

        try:
            missing = self._store.room_for(fetch.content, manifest, progress=hashed)
        finally:
            fetch.hashing = None
        if not missing:
            raise AllHere("all of its files are here")
        self._on_event(f"{_title(fetch)}: fetching {size(manifest.size)}")


def _title(fetch: ContentFetch) -> str:
    return fetch.name or f"content {fetch.content.hex()[:16]}"
