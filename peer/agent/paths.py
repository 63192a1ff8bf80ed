"""Keeps a path for each name that is placed on this host (:mod:`peer.store.local.directory`).

A link switches once its new version is here, and goes when the trackers no longer place its name.
Without trackers, and while no agent runs, all links stay.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.boundary import BOUNDARY
from peer.files.destination import explained
from peer.node import Peer
from peer.store import ContentStore
from peer.store.local.bindings import Bindings
from peer.store.local.directory import Readers, is_prepared, prepare
from peer.store.local.links import link_of, links_for, read_links, write_links
from peer.store.local.versions import VersionPaths
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.protocol.commands import FileRecord

LOOK_S: Final = 2.0
"""Between two looks at the paths. Other processes change the store too."""
PRUNE_S: Final = 3600.0
ASK_S: Final = 2.0

_log = logging.getLogger(__name__)


class PlacedPaths:
    """From its creation until :meth:`close`. Raises :class:`LocalError` for a ``directory`` that
    cannot be used."""

    def __init__(
        self, store: ContentStore, peer: Peer, directory: Path | None, readers: Readers
    ) -> None:
        self._store, self._peer = store, peer
        self._readers = readers
        self.directory = prepare(store.directory, directory, readers)
        if (barrier := readers.barred_at(self.directory)) is not None:
            _log.warning(
                "other users cannot pass %s, so only containers that mount %s can read it; name "
                "another directory with --paths",
                *(barrier, self.directory),
            )
        self._versions = VersionPaths(store)
        self._bindings = Bindings(store.directory)
        self._lock = threading.Lock()
        self._assigned: dict[str, FileRecord | None] | None = None
        self._unplaced: set[str] = set()
        self._problems: dict[object, str] = {}
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="agent-paths", daemon=True)
        self._thread.start()

    def assign(self, assigned: Mapping[str, FileRecord | None]) -> set[bytes]:
        """These references are placed here, each with its verified record if it has one. Returns
        the contents that links lead to, which must stay in the store."""
        with self._lock:
            self._unplaced.update((self._assigned or {}).keys() - assigned.keys())
            self._assigned = dict(assigned)
            return self._switch()

    def close(self) -> None:
        """The paths stay. Idempotent."""
        self._closing.set()
        self._thread.join()

    def _switch(self) -> set[bytes]:
        contents: dict[str, bytes] = {}
        try:
            with explained(f"keep paths in {self.directory}"):
                if not is_prepared(self._store.directory, self.directory, self._readers):
                    prepare(self._store.directory, self.directory, self._readers)
                if self._assigned is None:
                    return set()
                present = read_links(self.directory)
                for reference, record in self._assigned.items():
                    if content := self._shown(record, present.get(link_of(reference))):
                        contents[reference] = content
                wanted = links_for(contents, self._assigned)
                for content in {*present.values()} - {*wanted.values()}:
                    with suppress(P2PError):  # jobs may still read it, so it is evicted last
                        self._versions.use(content)
                write_links(self.directory, present, wanted)
            self._problems.pop(None, None)
        except P2PError as error:
            self._warn(None, error)
        return set(contents.values())

    def _shown(self, record: FileRecord | None, before: bytes | None) -> bytes | None:
        """The content to link to: the new one if it is here, else the one before."""
        if record is not None and self._bindings.is_here(record.content):
            try:
                self._versions.provide(record.content)
            except NotFound:
                pass  # it has just left
            except P2PError as error:
                self._warn(record.content, error)
            else:
                return record.content
        return before

    def _warn(self, about: object, error: P2PError) -> None:
        if self._problems.get(about) != str(error):
            self._problems[about] = str(error)
            _log.warning("%s", error)

    def _run(self) -> None:
        is_first, prune_at_s = True, 0.0
        while not self._closing.wait(0 if is_first else LOOK_S):
            try:
                self._tend(recheck=is_first)
                self._ask_unplaced()
                if time.monotonic() >= prune_at_s:
                    prune_at_s = time.monotonic() + PRUNE_S
                    self._bindings.prune()
            except Exception as error:  # noqa: BLE001  # the next turn may work
                BOUNDARY.met("keeping paths", error)
            is_first = False

    def _tend(self, *, recheck: bool) -> None:
        for content in self._versions.all():
            if self._closing.is_set():
                return
            try:
                self._versions.tend(content, recheck=recheck)
            except NotFound:
                continue  # it has just left
            except P2PError as error:
                self._warn(content, error)
        with self._lock:
            self._switch()

    def _ask_unplaced(self) -> None:
        """A name may have gone because it was removed or closed. That ends its binding."""
        while self._unplaced and not self._closing.is_set():
            with suppress(P2PError):
                self._peer.resolve(self._unplaced.pop(), fresh=True, deadline_s=ASK_S)
