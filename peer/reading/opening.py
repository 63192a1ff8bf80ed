"""Opens a file of a content for a program, without waiting for the download.

A file that the peer serves itself is read in place. Otherwise the agent serves it if one runs, so
that the content comes to the host once. Without one, the file comes from the store, or from peers
through the program's own reader.
"""

from __future__ import annotations

import io
import threading
import time
from contextlib import ExitStack
from pathlib import Path
from typing import BinaryIO, Final

from peer.content.file_filter import NothingSelected
from peer.fetching.fetcher import Fetcher
from peer.files.missing import NoSuchFile
from peer.reading.file_object import FileObject, SeekableFile, VersionFile, buffered
from peer.reading.index import Index, listing_of
from peer.reading.interfaces import HostFiles
from peer.reading.reader import Reader
from peer.tasks import Scope
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest, ResolvedRequest
from tracker_raft.errors import BadArgument, NotFound
from tracker_raft.support.bounded import put_newest
from tracker_raft.support.system.at_exit import close_at_exit

MODES = ("r", "rb", "br", "rt", "w", "wb", "r+", "rb+", "r+b", "a", "ab")
RELEASE_CHECK_S: Final = 60.0
"""How often a peer asks whether a version that it opens has halted or was undone. A program may
open thousands of its files, and should get neither a request nor a warning for each."""
RELEASE_CHECKS_MAX: Final = 1024


class Opener:
    """Opens files for one peer in one process. Any thread may use it.

    An open file may outlive its peer, so the reader ends when the peer and all files are closed.
    """

    def __init__(self, fetcher: Fetcher, local: HostFiles) -> None:
        self._sources, self._local, self._scope = fetcher.sources, local, Scope()
        self._reader = Reader(fetcher, local, self._scope)
        self._lock, self._users = threading.Lock(), 1
        self._checked_s: dict[tuple[str, bytes], float] = {}
        close_at_exit(self)

    def open(self, request: ResolvedRequest, path: str, *, on_demand: bool) -> VersionFile:
        """Open the file ``path`` of the resolved version for reading. See
        :meth:`peer.peer.Peer.open`."""
        with ExitStack() as on_error:
            file = on_error.enter_context(self._file_or_list(request, path, on_demand))
            self._warn_of_bad_release(request)
            on_error.pop_all()
        return file

    def _warn_of_bad_release(self, request: ResolvedRequest) -> None:
        key, now_s = (request.name, request.content), time.monotonic()
        with self._lock:
            if key in self._checked_s and now_s - self._checked_s[key] < RELEASE_CHECK_S:
                return
            put_newest(self._checked_s, key, now_s, RELEASE_CHECKS_MAX)
        self._local.warn_of_bad_release(request, request.record)

    def _file_or_list(self, request: ResolvedRequest, path: str, on_demand: bool) -> VersionFile:
        try:
            file = self._open(request, path, on_demand)
        except (NothingSelected, NotFound) as error:
            if not path:
                if (index := self._reader.index(request.content, request)).is_file:
                    raise
                return _listed(index, request)
            if path in MODES:
                raise BadArgument(
                    f"the second argument of open is a path inside the version, not a mode, and "
                    f"{request.name} has no file {path!r}. Omit it: the file is always binary and "
                    f"read-only"
                ) from None
            raise NoSuchFile(f"{request.name} has no file {path!r}: {error.message}") from None
        file.record = request.record
        return file

    def _open(self, request: ResolvedRequest, path: str, on_demand: bool) -> VersionFile:
        def direct(silent_s: float = 0.0) -> SeekableFile:
            return self._direct(self._sources.after_agent(request, silent_s), path, on_demand)

        if self._reader.shares(request.content):
            return buffered(direct())
        timeout_s = self._sources.timeout_s(request)
        file = self._local.open(request, path, timeout_s, direct, on_demand=on_demand)
        return buffered(direct()) if file is None else file

    def open_content(
        self, content: bytes, path: str, stall_timeout_s: float | None, *, on_demand: bool
    ) -> BinaryIO:
        """Open a file of a content whose name the caller has resolved before."""
        request = self._request_for(content, stall_timeout_s).resolved(content, None, Path())
        return self._open(request, path, on_demand)

    def index(self, content: bytes, stall_timeout_s: float | None) -> Index:
        """Return the files of a content. The reader remembers them."""
        return self._reader.index(content, self._request_for(content, stall_timeout_s))

    def _request_for(self, content: bytes, stall_timeout_s: float | None) -> FetchRequest:
        return FetchRequest(
            content.hex(),
            DownloadOptions(),
            stall_timeout_s=stall_timeout_s,
            offline=self._sources.is_offline,
            is_local=True,
        )

    def _direct(self, request: ResolvedRequest, path: str, on_demand: bool) -> SeekableFile:
        """Open a file without the agent. The download of a directory stays open for a while
        afterwards, because its next file usually follows."""
        with ExitStack() as ends:
            with self._lock:
                self._users += 1
            ends.callback(self.release)
            opened = self._reader.open(
                request.content, path, eager=not on_demand, linger=bool(path), request=request
            )
            file = FileObject(opened)
            file.on_close(ends.pop_all().close)
        return file

    def release(self) -> None:
        """Drop one user of the opener, and close it after the last. The peer calls this once, and
        so does each file."""
        with self._lock:
            self._users -= 1
            is_last = not self._users
        if is_last:
            self.close()

    def close(self) -> None:
        """End the downloads and remove their data. Idempotent."""
        self._scope.close()


def _listed(index: Index, request: ResolvedRequest) -> VersionFile:
    """Return the list of a directory's files as a file, as the agent does."""
    file = VersionFile(io.BytesIO(listing_of(index.manifest)))
    file.record = request.record
    return file
