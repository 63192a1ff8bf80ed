"""The files that a program opens: through its agent if there is one, else by its own reader."""

from __future__ import annotations

import io
import threading
from collections.abc import Callable
from contextlib import ExitStack
from typing import TYPE_CHECKING, BinaryIO

from peer.fetching.agent_file import open_through
from peer.fetching.sources import Sources
from peer.fetching.stored_file import StoredFileReader
from peer.reading.file_object import FileObject, SeekableFile, buffered
from peer.support.at_exit import close_at_exit
from peer.tasks import Scope
from peer.tasks.foreign import cancelled_after
from peer.transfer.download.request import ResolvedRequest
from peer.transfer.download.time_limits import for_agent

if TYPE_CHECKING:
    from peer.reading.reader import Reader


class Opener:
    """For one peer in one process. Any thread.

    An open file may outlive its peer, so the reader ends when the peer and all files are closed.
    """

    def __init__(self, sources: Sources, reader_in: Callable[[Scope], Reader]) -> None:
        self._sources, self._scope = sources, Scope()
        self.reader = reader_in(self._scope)
        self._lock, self._users = threading.Lock(), 1
        close_at_exit(self)

    def open(
        self,
        request: ResolvedRequest,
        path: str,
        on_close: Callable[[], object] | None = None,
        *,
        on_demand: bool,
    ) -> BinaryIO:
        """See :meth:`peer.node.Peer.open`."""
        content = request.content

        def direct(silent_s: float = 0.0) -> SeekableFile:
            return self._direct(self._sources.after_agent(request, silent_s), path, on_demand)

        patience_s = for_agent(self._sources.timeout_s(request))
        agent = None if request.offline else self._sources.agent(patience_s)
        if agent is not None:
            with cancelled_after(request.left_s) as late:
                return open_through(
                    agent, content, path, direct, on_close, on_demand=on_demand, late=late
                )
        if request.is_local and (store := self._sources.host.store_with(content)) is not None:
            stored = StoredFileReader(store, content, path)
            if on_close is not None:
                on_close()  # the file needs nothing more
            return io.BufferedReader(stored)
        return buffered(direct(), on_close)

    def _direct(self, request: ResolvedRequest, path: str, on_demand: bool) -> SeekableFile:
        """The download of a directory lingers, because its next file usually follows."""
        with ExitStack() as ends:
            with self._lock:
                self._users += 1
            ends.callback(self.release)
            opened = self.reader.open(
                request.content, path, eager=not on_demand, linger=bool(path), request=request
            )
            file = FileObject(opened)
            file.on_close(ends.pop_all().close)
        return file

    def release(self) -> None:
        """The peer calls it once, and so does each file."""
        with self._lock:
            self._users -= 1
            is_last = not self._users
        if is_last:
            self.close()

    def close(self) -> None:
        """End the downloads and remove their data. Idempotent."""
        self._scope.close()
