"""Reads a file of a content that is in the store, or on its way there, and hashes what it reads."""

from __future__ import annotations

import logging
import os
import threading
from typing import Final, NamedTuple

from peer.agent.fetches import ContentFetch, Fetches
from peer.content.pieces import HASH_BYTES
from peer.files.open_files import fill
from peer.files.scan import Scanned, SourceFile
from peer.gateways.http.pieces import PieceReader
from peer.gateways.http.responses import OpenedFile, linger_s
from peer.store import ContentStore
from peer.store.checked_file import HEALS_MAX, DamagedFile, PublishedFile
from peer.tasks import Cancel, result_of
from peer.transfer.download.arriving import ArrivingFile, file_number
from peer.transfer.download.downloader import Download
from tracker_raft.errors import LocalError, NotFound, P2PError

OPENED_MAX: Final = 8
"""Contents whose files are remembered."""

_log = logging.getLogger(__name__)


class _Opened(NamedTuple):
    scanned: Scanned
    numbers: dict[str, int]
    """The position of each file by its path."""


class StoredFiles:
    """Finds single files in the store. Any thread.

    It remembers the files of the contents that were read last: a data set may have a million, and
    they are read one by one.
    """

    def __init__(self, store: ContentStore) -> None:
        self._store = store
        self._lock = threading.Lock()
        self._opened: dict[bytes, _Opened] = {}

    def open(self, content: bytes, path: str) -> tuple[int, SourceFile, PublishedFile] | None:
        """An open descriptor of a file, which stays readable if the file is removed. None: the
        content is not in the store. Raises :class:`~tracker_raft.errors.NotFound` if the content
        has no such file."""
        for known in (self._opened.get(content), None):
            opened = known or self._read(content)
            if opened is None:
                return None
            number = opened.numbers.get(path)
            if number is None:
                number = file_number(opened.scanned.manifest, path)
            if (fd := _open(source := opened.scanned.sources[number])) is not None:
                manifest = opened.scanned.manifest
                return fd, source, PublishedFile(manifest.files[number], manifest.piece_bytes)
            self.forget(content)
        return None

    def has(self, content: bytes) -> bool:
        return content in self._opened or self._read(content) is not None

    def has_file(self, content: bytes, path: str) -> bool:
        opened = self._opened.get(content) or self._read(content)
        return opened is not None and path in opened.numbers

    def find_file(self, arriving: ArrivingFile) -> SourceFile | None:
        return self._store.pieces.find_file(arriving.entry, arriving.piece_bytes)

    def reject(self, content: bytes, file: PublishedFile) -> None:
        """A read had wrong bytes. The file leaves the store if a second look confirms that."""
        self._store.check([file])
        self.forget(content)

    def _read(self, content: bytes) -> _Opened | None:
        scanned = self._store.find(content)
        if scanned is None:
            return None
        paths = (file.path for file in scanned.manifest.files)
        opened = _Opened(scanned, {path: number for number, path in enumerate(paths)})
        with self._lock:
            self._opened[content] = opened
            while len(self._opened) > OPENED_MAX:
                del self._opened[next(iter(self._opened))]
        return opened

    def forget(self, content: bytes) -> None:
        with self._lock:
            self._opened.pop(content, None)


def _open(source: SourceFile) -> int | None:
    """None if the file was removed, or somebody wrote to it through a hard link."""
    try:
        fd = os.open(source.path, source.flags)
    except FileNotFoundError:
        return None
    try:
        source.check(os.fstat(fd))
    except LocalError:
        os.close(fd)
        return None
    return fd


class StoredPieces(NamedTuple):
    """The :class:`~peer.gateways.http.pieces.Pieces` of an open file of the store."""

    fd: int
    file: PublishedFile

    def fill(self, view: memoryview, position: int) -> None:
        try:
            fill(self.fd, view, position)
        except (OSError, LocalError) as error:
            raise self.changed() from error

    def hash_at(self, position: int) -> bytes:
        start = position // self.file.piece_bytes * HASH_BYTES
        return self.file.entry.hashes[start : start + HASH_BYTES]

    def changed(self) -> DamagedFile:
        return DamagedFile(self.file)


class ContentFile(OpenedFile):
    """One file, until :meth:`close`. Any thread.

    What is not in the store is fetched, and reads wait for their pieces, which come first. The
    same goes for a file that turns out to be damaged.
    """

    def __init__(
        self, stored: StoredFiles, fetches: Fetches, content: bytes, path: str, cancel: Cancel
    ) -> None:
        """Waits for the manifest. Raises :class:`~tracker_raft.errors.NotFound` if the content has
        no file ``path``, and what a fetch raises."""
        self._stored = stored
        self._fetches = fetches
        self._content = content
        self._path = path
        self._fd = -1
        self._lock = threading.Lock()
        """Held while the file is read or closed."""
        self._fetch: ContentFetch | None = None
        self._arriving: ArrivingFile | None = None
        self._left = Cancel(cancel)
        self._joining = threading.Lock()
        """Guards ``_fetch``."""
        try:
            self._find()
        except BaseException:
            self.leave(complete=False)
            self._close_file()
            raise
        self.size = self._file.entry.size
        self._pieces = PieceReader(self.size, self._file.piece_bytes)

    def _find(self) -> None:
        """Open the file in the store, or have it fetched."""
        if self._open():
            return
        with self._joining:
            if self._left.is_set():
                raise LocalError("the file is closed")
            before, self._fetch = self._fetch, (fetch := self._fetches.join(self._content))
        if before is not None:
            self._fetches.leave(before)
        download = fetch.download()
        if download is None:
            self._wait_for_store()
        else:
            self._begin(download)

    def _begin(self, download: Download) -> None:
        """Other contents of the store may have the same file, which is then not fetched."""
        try:
            arriving = ArrivingFile(download, self._path, cancel=self._left)
        except NotFound:
            raise
        except P2PError:
            self._wait_for_store()  # raises the reason, unless nothing was missing
            return
        self._file = PublishedFile(arriving.entry, arriving.piece_bytes)
        source = self._stored.find_file(arriving)
        if source is None:
            self._arriving = arriving
        else:
            self._fd = os.open(source.path, source.flags)

    def _open(self) -> bool:
        """Whether the file is in the store."""
        found = self._stored.open(self._content, self._path)
        if found is None:
            return False
        self._fd, _, self._file = found
        return True

    def _wait_for_store(self) -> None:
        if (fetch := self._fetch) is None:
            raise LocalError("the file is closed")
        result_of(fetch.done, self._left)
        self._arriving = None
        if not self._open():
            raise LocalError("the content was removed as soon as it was here")

    def read(self, position: int, count: int) -> memoryview:
        """Raises what a fetch raises, and :class:`DamagedFile`."""
        with self._lock:
            for _ in range(HEALS_MAX):
                try:
                    return self._read_once(position, count)
                except DamagedFile as damage:
                    self._heal(damage)
            return self._read_once(position, count)

    def _heal(self, damage: DamagedFile) -> None:
        if self._left.is_set():
            raise LocalError("the file is closed")
        _log.warning("content %s: %s; fetching it again", self._content.hex()[:16], damage)
        self._close_file()
        if (fetch := self._fetch) is not None:
            result_of(fetch.done, self._left)  # it counts on that file, so another one must follow
        self._stored.reject(self._content, self._file)
        self._find()

    def _read_once(self, position: int, count: int) -> memoryview:
        if self._arriving is not None:
            try:
                self._arriving.wait_for(position, cancel=self._left)
                return self._pieces.read(self._arriving, position, count)
            except P2PError:
                self._wait_for_store()  # raises the reason, unless the file is there by now
        return self._pieces.read(StoredPieces(self._fd, self._file), position, count)

    def leave(self, complete: bool) -> None:
        """Idempotent. After a complete response the fetch goes on for the next request."""
        self._left.set()
        with self._joining:
            fetch, self._fetch = self._fetch, None
        if fetch is not None:
            self._fetches.leave(fetch, linger_s=linger_s(complete))

    def close(self) -> None:
        """Idempotent. Waits for a read."""
        self.leave(complete=False)
        with self._lock:
            self._close_file()
            self._pieces.close()

    def _close_file(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    def __repr__(self) -> str:
        return f"<ContentFile {self._path!r} of {self._content.hex()[:8]}>"
