"""A content as a file object. Pieces that are read first are fetched first.

The download continues in the background, or fetches only on demand. Its data is in a directory of
its own until the file is closed.
"""

from __future__ import annotations

import io
import logging
import os
import tempfile
from abc import abstractmethod
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

from peer.at_exit import close_at_exit
from peer.collector import close_outside_collector
from peer.files.partial import PartialChanged
from peer.files.removal import remove
from peer.tasks import Scope
from peer.transfer.download.arriving import ArrivingFile, Demand, ReadAhead
from tracker_raft.errors import LocalError, P2PError

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

    from peer.transfer.download.downloader import Download

BUFFER_BYTES = 64 * 1024

_log = logging.getLogger(__name__)

StartDownload = Callable[[Path, Demand | None], "Download"]


class SeekableFile(io.RawIOBase):
    """A file of ``size`` bytes with a position. Subclasses read at that position. In a forked
    process reads fail."""

    size = 0

    def __init__(self) -> None:
        super().__init__()
        self._position = 0
        self._process = os.getpid()
        self._ends = ExitStack()

    def on_close(self, end: Callable[[], object]) -> None:
        """Call ``end`` last when the file is closed."""
        after, self._ends = self._ends, ExitStack()
        self._ends.callback(end)
        self._ends.push(after)

    def close(self) -> None:
        """Idempotent. In a forked process it ends nothing of its parent."""
        if not self.closed:
            super().close()
            if self._process == os.getpid():
                close_outside_collector(self._ends.close)

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def tell(self) -> int:
        self._check_open()
        return self._position

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._check_open()
        start = {os.SEEK_SET: 0, os.SEEK_CUR: self._position, os.SEEK_END: self.size}.get(whence)
        if start is None:
            raise ValueError(f"whence is {whence}, expected 0, 1 or 2")
        if start + offset < 0:
            raise ValueError(f"position {start + offset} is before the start")
        self._position = start + offset
        return self._position

    def readinto(self, buffer: WriteableBuffer) -> int:
        self._check_open()
        count = self._read(memoryview(buffer).cast("B"))
        self._position += count
        return count

    @abstractmethod
    def _read(self, view: memoryview) -> int:
        """Read some bytes at the position; 0 at the end."""

    def _check_open(self) -> None:
        if self.closed:
            raise ValueError("read of a closed file")
        if self._process != os.getpid():
            raise LocalError(
                f"this file belongs to process {self._process}; open it again in the forked one"
            )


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


def buffered(file: SeekableFile, on_close: Callable[[], object] | None = None) -> BinaryIO:
    """``file`` for its readers. ``on_close`` is called when it is closed."""
    if on_close is not None:
        file.on_close(on_close)
    return io.BufferedReader(file, BUFFER_BYTES)
