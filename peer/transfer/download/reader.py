"""A content as a file object. Pieces that are read first are fetched first.

The download continues in the background, or fetches only on demand. Its data is in a directory of
its own until the file is closed.
"""

from __future__ import annotations

import logging
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from peer.at_exit import close_at_exit
from peer.files.partial import PartialChanged
from peer.files.removal import remove
from peer.reading.file_object import SeekableFile, buffered
from peer.tasks import Scope
from peer.transfer.download.arriving import ArrivingFile, Demand, ReadAhead
from tracker_raft.errors import P2PError

if TYPE_CHECKING:
    from peer.transfer.download.downloader import Download

BUFFER_BYTES = 64 * 1024

_log = logging.getLogger(__name__)

StartDownload = Callable[[Path, Demand | None], "Download"]


class ContentReader(SeekableFile):
    """One file of a content that is being fetched. Readable and seekable; one thread at a time.

    A read waits until its pieces are verified, and raises the error of the download if they will
    not arrive. Data that has changed on disk is fetched again. :meth:`close` stops the download
    and removes its data.
    """

    def __init__(
        self,
        start: StartDownload,
        path: str,
        until_s: float | None = None,
        *,
        on_demand: bool = False,
    ) -> None:
        """``start`` creates a download that updates a given destination. ``path``: a file of a
        tree, ``""`` for a single file. Raises what :class:`ArrivingFile` raises."""
        super().__init__()
        self._start, self._path, self._directory = start, path, _new_directory()
        self._on_demand, self._ahead = on_demand, ReadAhead()
        self._ends.callback(lambda: remove(self._directory))
        with self._ends.pop_all() as ends:
            self._begin()
            ends.callback(self._stop)
            self.file = ArrivingFile(self._download, path, until_s, self._demand)
            """Several threads may read this. :meth:`repair` replaces it."""
            self.size = self.file.size
            self._ends = ends.pop_all()
        close_at_exit(self)

    def _begin(self) -> None:
        self._demand = Demand() if self._on_demand else None
        self._download = self._start(self._directory / "content", self._demand)
        self._scope = Scope()
        self._scope.spawn("peer-open", self._run)

    def _read(self, view: memoryview) -> int:
        wanted = self._ahead.wanted(self._position, len(view))
        try:
            return self.file.read_into(view, self._position, wanted)
        except PartialChanged as error:
            self.repair(error)
        return self.file.read_into(view, self._position, wanted)

    def repair(self, error: PartialChanged) -> None:
        """Start the download again. It keeps the pieces that are intact."""
        _log.warning("%s; fetching again what is damaged", error)
        self._stop()
        if not self._directory.is_dir():  # a cleaner of temporary files has removed it
            self._directory = _new_directory()
        self._begin()
        self.file = ArrivingFile(self._download, self._path, None, self._demand)

    def _run(self) -> None:
        with suppress(P2PError):  # the reader gets it; a defect also goes to the log
            self._download.run()

    def _stop(self) -> None:
        self._download.cancel()
        self._scope.close()

    def __repr__(self) -> str:
        return f"<ContentReader {self.size} bytes at {self._position}>"


def _new_directory() -> Path:
    return Path(tempfile.mkdtemp(prefix="p2p-open-"))


__all__ = ["ContentReader", "buffered"]
