"""Peers as a source of pieces, for contents that are not to be stored.

All files of a content share one download, with its manifest and its connections. It requests only
what is read, into a temporary directory. Once it has :data:`KEPT_BYTES_MAX`, further files go to a
new download, so reading a data set file by file does not fill the disk.
"""

from __future__ import annotations

import itertools
import logging
import shutil
import threading
from collections import Counter
from collections.abc import Callable, Hashable
from concurrent.futures import Future, wait
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.files.partials.partial import PartialChanged
from peer.reading.file import FileSource, linger_s
from peer.reading.pieces import Pieces
from peer.support.scratch import remove_abandoned, scratch_directory
from peer.tasks import Cancel, Job, Jobs, Scope, result_of, wait_for
from peer.transfer.download.arriving import ArrivingFile, Demand, ReadAhead
from peer.transfer.download.downloader import Download
from tracker_raft.errors import P2PError, Unavailable

KEPT_BYTES_MAX: Final = 256 * 1024 * 1024
DOWNLOADS_MAX: Final = 2048
AGENT_PATIENCE: Final = 30
"""An agent with room keeps an idle download this many times as long, for its other programs."""
UNUSED_MAX: Final = 16
"""The most idle downloads that are kept for a later reader. Each has a temporary directory and
threads."""

_log = logging.getLogger(__name__)

Start = Callable[[Path, Demand], Download]
"""Creates a download to a destination."""


class SharedDownload(Job[None]):
    """A download on demand into a temporary directory, which the readers of one content share. Its
    data stays until no reader wants it."""

    def __init__(self, key: tuple[Hashable, int], start: Start, parent: Path | None) -> None:
        super().__init__()
        self._parent = parent
        self.key, self._start = key, start
        self.demand = Demand()
        self.began: Future[Download] = Future()
        self.paths: set[str] = set()
        """The files that were opened."""
        self._readers, self._lock = Counter[str](), threading.Lock()
        self.is_spoiled = False
        """Whether the download has failed or its data has changed on disk, so that no new reader
        may join."""

    def run(self) -> None:
        with scratch_directory(self._parent) as directory:
            download = self._start(directory / "content", self.demand)
            self.began.set_result(download)
            with self.cancel.waking(download.cancel), suppress(P2PError):  # its readers get it
                download.run()
            self.cancel.wait()

    def takes(self, path: str) -> bool:
        """Return whether a reader of the file ``path`` should join this download instead of
        starting another."""
        download = self.began.result() if self.began.done() else None
        if self.is_spoiled or self.cancel.is_set() or (download and download.error):
            return False
        kept = 0 if download is None else download.swarm.bytes_verified
        return path in self.paths or kept < KEPT_BYTES_MAX

    def enter(self, file: ArrivingFile) -> None:
        with self._lock:
            self._readers[file.entry.path] += 1

    def exit(self, file: ArrivingFile) -> None:
        """Record that a reader has closed ``file``. After its last reader, the requests for its
        pieces are dropped."""
        with self._lock:
            self._readers[file.entry.path] -= 1
            if not self._readers[file.entry.path]:
                del self._readers[file.entry.path]
                file.take_back()

    def download(self, cancel: Cancel) -> Download:
        """Wait until the download has begun, and return it. Raises the error that kept it from
        beginning."""
        wait_for([self.began, self.done], cancel)
        if not self.began.done():
            result_of(self.done, cancel)
        return self.began.result()


class Downloads:
    """The pool of on-demand downloads that readers share. Any thread may use it until ``scope``
    closes."""

    def __init__(self, scope: Scope, parent: Path | None = None) -> None:
        self._parent = parent
        if parent is not None:
            remove_abandoned(parent)
        self._jobs: Jobs[tuple[Hashable, int], SharedDownload] = Jobs(
            scope, "peer-open", limit=DOWNLOADS_MAX, what="downloads", unused_max=UNUSED_MAX
        )
        self._lock, self._serials = threading.Lock(), itertools.count()

    def join(self, kind: Hashable, path: str, start: Start) -> SharedDownload:
        """Join or start a download for the file ``path``. Readers of the same ``kind`` share it.
        Match each call with one of :meth:`leave`."""
        with self._lock:
            fit = [one for one in self._jobs.running() if one.key[0] == kind and one.takes(path)]
            best = max(fit, key=lambda one: path in one.paths, default=None)
            key = (kind, next(self._serials)) if best is None else best.key
            shared = self._jobs.join(key, lambda: SharedDownload(key, start, self._parent))
            shared.paths.add(path)
            return shared

    def _patience(self) -> int:
        with suppress(OSError):
            if (
                self._parent
                and shutil.disk_usage(self._parent).free > 2 * UNUSED_MAX * KEPT_BYTES_MAX
            ):
                return AGENT_PATIENCE
        return 1

    def leave(self, shared: SharedDownload, *, linger: bool) -> None:
        """Record that a reader no longer needs ``shared``. Without ``linger``, the last reader
        waits until the data is removed."""
        self._jobs.leave(
            shared, linger_s=linger_s(linger and not shared.is_spoiled) * self._patience()
        )
        if not linger and shared.cancel.is_set():
            wait([shared.done])


class DemandSource(FileSource):
    """A source that reads one file from a shared on-demand download. ``again`` opens the file in
    another download. With ``eager``, all of it is requested at once. ``on_close`` leaves the
    download."""

    def __init__(
        self,
        shared: SharedDownload,
        file: ArrivingFile,
        again: Callable[[Cancel], FileSource],
        on_close: Callable[[], object],
        *,
        eager: bool,
    ) -> None:
        self.size, self.piece_bytes = file.size, file.piece_bytes
        self._shared, self._file, self._again, self._on_close = shared, file, again, on_close
        self._ahead, self._has_failed = ReadAhead(), False
        shared.enter(file)
        if eager:
            file.request(0, file.size)

    def pieces(self, position: int, wanted: int, cancel: Cancel) -> Pieces:
        soon = min(self._ahead.wanted(position, wanted), self.size - position)
        self._file.wait_for(position, soon, cancel)
        return self._file

    def replacement(self, error: P2PError, cancel: Cancel) -> FileSource:
        # One read reports that the download has ended in an outage, and the next starts another.
        has_failed, self._has_failed = self._has_failed, isinstance(error, Unavailable)
        if not (isinstance(error, PartialChanged) or (has_failed and self._has_failed)):
            raise error
        _log.warning("%s; fetching it again", error)
        self._shared.is_spoiled = True
        return self._again(cancel)

    def rest(self) -> None:
        self._file.take_back()

    def close(self) -> None:
        self._shared.exit(self._file)
        self._on_close()
