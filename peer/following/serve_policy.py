"""Decides whether a subscriber serves the live version that it has.

Rules
-----
* It does with ``seed``, and with ``serve_live`` unless the files are hard links to the store of an
  agent, which serves them.
* It begins once the trackers have named a version of the name, so an offline start serves nothing.
  That may be a newer one, which nobody serves.
* It stops when they refuse the name, or a version arrives that is not live.
* A seed lasts until its result or its peer is closed. Any other service ends with the subscriber.
"""

from __future__ import annotations

import threading
from functools import partial
from pathlib import Path
from typing import Final

from peer.content.manifest import Manifest
from peer.fetching.fetcher import Fetcher
from peer.following.last_version import KeptVersion
from peer.following.options import FollowOptions
from peer.following.serving import Copy, Serving
from peer.progress import Fetched, Seeding, with_seeding
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import FileRecord

ASK_S: Final = 2.0


class ServePolicy:
    """What one subscriber serves of its destination. Any thread may use it."""

    def __init__(self, fetcher: Fetcher, options: FollowOptions) -> None:
        self._fetcher, self._seeds = fetcher, options.seed
        self._is_wanted = options.seed or (options.serve_live and not options.link)
        self._serving = Serving(fetcher.sources.service, options.name)
        self._lock = threading.RLock()
        self._copy: Copy | None = None
        self._version: tuple[int, bytes] | None = None
        self._is_made = False

    @property
    def has_copy(self) -> bool:
        """Whether the last version that has arrived is one to serve."""
        return self._copy is not None

    @property
    def is_made(self) -> bool:
        """Whether that version is served."""
        return self._is_made

    def begin_delivery(self, record: FileRecord | None, manifest: Manifest | None) -> None:
        """Note that a fetch begins to replace files, with what is known about its version."""
        is_served = self._is_wanted and record is not None and record.is_live
        with self._lock:
            self._serving.begin_delivery(manifest if is_served else None)

    def end_delivery(self) -> None:
        """Note that a fetch has ended. If it has a result, call :meth:`arrived` first."""
        with self._lock:
            self._serving.end_delivery()

    def arrived(self, fetched: Fetched, record: FileRecord | None, *, is_named: bool) -> None:
        """Take the result of a fetch. ``is_named`` says that the trackers have just named its
        version. Only with ``seed``, this raises :class:`P2PError`."""
        manifest = None
        if self._is_wanted and record is not None and record.is_live:
            manifest = self._manifest_at(fetched.path, record)
        with self._lock:
            if record is None or manifest is None:
                self._drop()
                return
            self._copy, self._is_made = Copy(fetched.path, manifest), False
            version = self._version = record.version, manifest.id
            if is_named:
                self.named(record)
        if self._seeds:
            seeding = Seeding(partial(self._goes_on, version), partial(self._end, version))
            with_seeding(fetched, seeding)

    def resume(self, kept: KeptVersion) -> None:
        """Serve the live version of the last run while the trackers list it, until another arrives.
        They have just answered. Raises as :meth:`arrived`."""
        record, trackers = kept.record, self._fetcher.sources.trackers
        if not (self._is_wanted and record.is_live):
            return
        try:
            if trackers.lookup(record.versioned, deadline_s=ASK_S).content != record.content:
                return
        except P2PError:
            return
        if (manifest := self._manifest_at(kept.path, record)) is not None:
            with self._lock:
                self._copy, self._version = Copy(kept.path, manifest), (record.version, manifest.id)
                self.named(record)

    def _manifest_at(self, place: Path, record: FileRecord) -> Manifest | None:
        return self._fetcher.destinations.written(place, record.name).manifests.get(record.content)

    def named(self, present: FileRecord | None) -> None:
        """Note the version that the trackers name. None means that they name none, or refuse to.
        Raises as :meth:`arrived`."""
        with self._lock:
            if present is None:
                self._is_made = False
                self._serving.stop()
            elif self._copy and self._copy.manifest.id == present.content and not self._is_made:
                self._serving.serve(self._copy, seed=self._seeds)
                self._is_made = True

    def _goes_on(self, version: tuple[int, bytes]) -> bool:
        return version == self._version and self._serving.serves(version[1])

    def _end(self, version: tuple[int, bytes]) -> None:
        if self._fetcher.sources.service.is_inherited:  # a fork may have copied the lock as held
            return
        with self._lock:
            if version == self._version:
                self._drop()

    def _drop(self) -> None:
        self._copy = self._version = None
        self.named(None)

    def close(self) -> None:
        if not self._seeds:
            self.named(None)
