"""Serves to the swarm what is in the store, and nothing else."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from peer.boundary import BOUNDARY
from peer.files.scan import Scanned
from peer.node import Peer
from peer.store import ContentStore
from tracker_raft.errors import NotFound, P2PError

RETRY_S: Final = 2.0
"""After trackers did not answer."""
CLOSE_S: Final = 1.0
"""Longer does nobody wait for trackers that do not answer."""

_log = logging.getLogger(__name__)


class StoreServing:
    """Begins with what is in the store now. Until :meth:`close`; any thread."""

    def __init__(self, store: ContentStore, peer: Peer) -> None:
        self.on_gone: Callable[[], object] = lambda: None
        """Called when a content has gone, whoever removed it. Not from within the store."""
        self._store = store
        self._peer = peer
        self._changed = threading.Condition()
        self._stale = dict.fromkeys((one.content for one in store.contents()), False)
        """Contents that may have come or gone, the earliest one first; and whether one was found
        damaged."""
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="agent-serving", daemon=True)
        self._thread.start()

    def serve(self, scanned: Scanned, content: bytes) -> None:
        """Serve a content that has just arrived. Raises nothing: it is tried again."""
        try:
            self._peer.serve(scanned, partial(self._withdrawn, content))
        except P2PError as error:
            _log.info("the trackers do not know of content %s: %s", content.hex()[:16], error)
            self.look([content])

    def look(self, contents: Iterable[bytes]) -> None:
        """These have come or gone. Does not use the store."""
        with self._changed:
            for content in contents:
                self._stale.setdefault(content, False)
            self._changed.notify_all()

    def _withdrawn(self, content: bytes, reason: str) -> None:
        """A peer got wrong bytes, or a file was written to. The store hashes it again, and what it
        lacks then is fetched."""
        cause = reason.partition("; ")[0]  # the rest is advice for those who share
        _log.warning("content %s is verified again: %s", content.hex()[:16], cause)
        with self._changed:
            self._stale[content] = True
            self._changed.notify_all()

    def close(self) -> None:
        """What is served goes on until the peer is closed. Idempotent."""
        self._closing.set()
        self.look(())
        self._thread.join(CLOSE_S)  # it may be waiting for a tracker, and holds nothing

    def _run(self) -> None:
        while not self._closing.is_set():
            with self._changed:
                self._changed.wait_for(lambda: self._stale or self._closing.is_set())
                content = next(iter(self._stale), None)
            if content is None:
                continue
            try:
                self._update(content)
            except P2PError as error:
                _log.info("content %s is not served yet: %s", content.hex()[:16], error)
                self._closing.wait(RETRY_S)
            except Exception as error:  # noqa: BLE001  # the others are still served
                BOUNDARY.met("serving the store", error)
                self._closing.wait(RETRY_S)

    def _update(self, content: bytes) -> None:
        with self._changed:
            is_damaged = self._stale.pop(content, False)
        try:
            if is_damaged:
                self._store.verify(content, stop=self._closing)
            scanned = self._store.find(content)
            if scanned is None:
                self._withdraw(content)
            else:
                self._peer.serve(scanned, partial(self._withdrawn, content))
        except NotFound:  # there was nothing left to verify
            self._withdraw(content)
        except BaseException:
            self.look([content])
            raise

    def _withdraw(self, content: bytes) -> None:
        self._peer.withdraw(content)
        if self._store.find(content) is not None:  # fetched again and served a moment ago
            self.look([content])
        self.on_gone()
