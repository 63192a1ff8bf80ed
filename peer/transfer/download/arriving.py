"""Reads a file while it is being downloaded. Pieces that are read first are fetched first."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from threading import TIMEOUT_MAX
from typing import TYPE_CHECKING

from peer.content.manifest import Manifest
from peer.content.pieces import Span
from peer.files.partials.partial import PartialChanged
from peer.tasks import Cancel
from tracker_raft.errors import Damaged, LocalError, NotFound, Unavailable
from tracker_raft.support.awaiting import step_aside
from tracker_raft.support.system import real_time as time

if TYPE_CHECKING:
    from peer.files.partials.piece_files import PieceFiles
    from peer.transfer.download.downloader import Download

AHEAD_PIECES = 8
"""The number of pieces from the read position on that get priority when a read has to wait."""
AHEAD_BYTES_MAX = 64 * 1024 * 1024
"""The most bytes that an on-demand download requests ahead of a reader."""

_Wait = Callable[[float | None], None]


def file_number(manifest: Manifest, path: str) -> int:
    """Return the index of the file ``path`` in a manifest, or raise :class:`NotFound`. In a
    single-file content, the path is ``""``."""
    if (number := manifest.number_of(path)) is None:
        raise NotFound(f"this version has no file {path!r}: {manifest}")
    return number


class Demand:
    """The :class:`~peer.transfer.download.interfaces.PieceSource` of a download that requests a
    piece only when a reader asks for it. While no reader waits, the silence of the peers is no
    stall."""

    encoded = b""
    is_reading = False
    is_whole = False
    """Whether the first reader asks for the whole content, as a fetch would."""

    def __init__(self) -> None:
        self.waiting = 0
        """The number of readers that wait for data. The lock of the download guards it."""
        self._pieces = 0

    @property
    def works(self) -> bool:
        return not self.waiting

    def opened(self, manifest: Manifest) -> Manifest:
        self._pieces = manifest.pieces.count
        return manifest

    def unknown(self) -> Iterable[tuple[int, int]]:
        return [(0, self._pieces)] if self._pieces else []

    def check(self, store: PieceFiles) -> None: ...


class ReadAhead:
    """Estimates how many bytes one reader will want next. Pure.

    It looks ahead by a quarter of what was read in sequence so far. So a scattered read costs
    little more than it needs, and a long one keeps the peers busy.
    """

    def __init__(self) -> None:
        self._start = self._last = self._end = 0

    def wanted(self, position: int, count: int) -> int:
        """Return how many bytes to fetch from ``position`` on, for a read of up to ``count``
        bytes."""
        if not self._last <= position <= self._end:
            self._start = position
        self._last, self._end = position, position + count
        return max(count, min((position - self._start) // 4, AHEAD_BYTES_MAX))


@contextmanager
def _waiting(download: Download, demand: Demand | None, cancel: Cancel | None) -> Iterator[_Wait]:
    """Count the caller as a waiting reader, and yield a function that waits for the next arrival.
    The lock of the download is held, except during those waits."""
    demand, cancel = demand or Demand(), cancel or Cancel()

    def wait(seconds: float | None) -> None:
        if cancel.is_set():
            raise LocalError("the file is closed")
        if download.is_stranded:
            step_aside()
        download.arrived.wait(seconds)

    with cancel.waking(download.wake_readers), download.arrived:
        demand.waiting += 1
        try:
            yield wait
        finally:
            demand.waiting -= 1


def _left_s(until_s: float | None, awaited: str) -> float | None:
    """Return the time until the deadline, or raise :class:`Unavailable` if it has passed."""
    left_s = None if until_s is None else min(until_s - time.monotonic(), TIMEOUT_MAX)
    if left_s is not None and left_s <= 0:
        raise Unavailable(f"deadline exceeded: no peer sent {awaited}; raise deadline_s")
    return left_s


def arrived_store(
    download: Download,
    until_s: float | None = None,
    demand: Demand | None = None,
    cancel: Cancel | None = None,
) -> PieceFiles:
    """Wait until ``download`` has its manifest, and return its store. The arguments and errors are
    those of :class:`ArrivingFile`."""
    if (store := download.store) is not None:
        return store
    with _waiting(download, demand, cancel) as wait:
        while (store := download.store) is None and not download.ended:
            wait(_left_s(until_s, "the manifest"))
    if store is None:
        raise download.error or LocalError("the download ended before it began")
    return store


class ArrivingFile:
    """A file that can be read while another thread downloads it. Any thread may use it."""

    def __init__(
        self,
        download: Download,
        path: str,
        until_s: float | None = None,
        demand: Demand | None = None,
        cancel: Cancel | None = None,
    ) -> None:
        """Wait for the manifest of ``download``, and find the file ``path`` in it.

        ``demand`` is the source of an on-demand download. Raises the error of the download if it
        ends first, :class:`Unavailable` at the monotonic time ``until_s``, :class:`LocalError` once
        ``cancel`` is set, and :class:`NotFound`.
        """
        self._download, self._demand = download, demand
        self._store = arrived_store(download, until_s, demand, cancel)
        manifest = self._store.manifest
        self._file = file_number(manifest, path)
        self.entry = manifest.files[self._file]
        self.piece_bytes = manifest.piece_bytes
        self._pieces = manifest.pieces.pieces_of(self._file)
        self.size = self.entry.size

    def fill(self, view: memoryview, position: int) -> None:
        """Read from a piece that has arrived, without hashing. Raises :class:`PartialChanged`."""
        piece = position // self.piece_bytes
        span = Span(self._pieces.first + piece, self._file, piece, position, len(view))
        try:
            self._store.read(span, view)
        except (Damaged, LocalError, NotFound, OSError) as error:  # gone, too short or unreadable
            raise self.changed() from error

    def hash_at(self, position: int) -> bytes:
        """Return the hash of the piece at the byte offset ``position``. The piece must have
        arrived."""
        return self._store.manifest.hash_of(self._file, position // self.piece_bytes)

    def changed(self) -> PartialChanged:
        return PartialChanged(
            f"the fetched data for {self._store.destination} was changed or removed"
        )

    def request(self, position: int, count: int) -> None:
        """Make an on-demand download fetch ``count`` bytes of this file from ``position`` on."""
        pieces = self._pieces
        first = pieces.first + position // self.piece_bytes
        end = min(pieces.first + -(-(position + count) // self.piece_bytes), pieces.end)
        if first < end and not self._store.has(first, end - first):
            self._download.request(first, end - first)

    @property
    def is_complete(self) -> bool:
        return self._store.has(self._pieces.first, self._pieces.count)

    def take_back(self) -> None:
        """Make an on-demand download stop fetching this file."""
        with self._download.changed:
            self._download.swarm.take_back(self._pieces.first, self._pieces.count)

    def wait_for(self, position: int, wanted: int = 0, cancel: Cancel | None = None) -> None:
        """Wait for the piece at ``position``. A download on demand also requests the ``wanted``
        bytes from there on. Raises the error of the download if the piece will not arrive, and
        :class:`LocalError` once ``cancel`` is set."""
        store, download, pieces = self._store, self._download, self._pieces
        piece = pieces.first + position // self.piece_bytes
        if self._demand is not None:
            self.request(position, max(wanted, 1))
        if store.has(piece, 1):
            return
        download.prefer(piece, min(AHEAD_PIECES, pieces.end - piece))
        with _waiting(download, self._demand, cancel) as wait:
            while not store.has(piece, 1):
                if download.ended:
                    raise download.error or LocalError("the download has ended")
                wait(None)

    def wait_if_lacking(self, until_s: float | None, cancel: Cancel) -> None:
        """Wait for a piece of the file that no peer has, if there is one. Raises as the
        constructor."""
        download = self._download
        if (piece := download.first_lacking(self._pieces)) is None:
            return
        download.request(piece, 1)
        with _waiting(download, self._demand, cancel) as wait:
            while not self._store.has(piece, 1):
                if download.ended:
                    raise download.error or LocalError("the download has ended")
                wait(_left_s(until_s, f"all of {self.entry.path or 'the file'}"))

    def __repr__(self) -> str:
        return f"<ArrivingFile {self.size} bytes of {self._download!r}>"
