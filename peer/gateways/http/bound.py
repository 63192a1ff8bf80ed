"""Streams the files of a name to HTTP clients while the agent still reads them from the origin.

Its pieces have the hashes that their first readers found. If the SHA-256 of a file is known, a
response ends only once the whole file has been compared with it.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial

from peer.content.manifest import Kind, Manifest
from peer.fleet.agent.bound import BoundNames, BoundRead
from peer.gateways.reader import AgentReader
from peer.origins.draft import has_digest
from peer.origins.files import OriginChanged
from peer.reading.file import FileSource, VerifiedFile, linger_s
from peer.reading.sources import ArrivingSource
from peer.tasks import Cancel, result_of, wait_for
from peer.transfer.download.arriving import ArrivingFile, arrived_store
from peer.transfer.download.downloader import Download
from tracker_raft.errors import P2PError


class BoundFiles:
    """Opens the files of names that are bound to an origin, while the whole name is read into the
    store. Any thread may use it.

    The methods return None if the name is published by now or not bound, or if a read has ended
    since the caller noted the counter ``kept`` (:meth:`BoundNames.join_since`). They pass on the
    errors of reading an origin.
    """

    def __init__(self, bound: BoundNames, reader: AgentReader, cancel: Cancel) -> None:
        self._bound, self._reader, self._cancel = bound, reader, cancel

    def open(self, name: str, path: str, kept: int) -> tuple[VerifiedFile, bytes] | None:
        """Open the file ``path`` of a name that is bound to an origin. Return it with the id of the
        draft manifest, which identifies this state of the origin."""
        if (read := self._bound.join_since(name, kept)) is None:
            return None
        with ExitStack() as ends:
            ends.callback(self._leave, read, complete=False)
            if (download := _described(read, self._cancel)) is None:
                return None
            source = _BoundSource(read, download, path, self._reader, partial(self._leave, read))
            ends.pop_all()
        return VerifiedFile(source, self._cancel), download.content

    def directory(self, name: str, kept: int) -> Manifest | None:
        """Return the draft manifest that lists the origin's files, or None unless ``name`` is a
        directory. The download from the origin continues for a while afterwards."""
        if (read := self._bound.join_since(name, kept)) is None:
            return None
        try:
            download = _described(read, self._cancel)
        finally:
            self._leave(read, complete=True)
        draft = download.store.manifest if download and download.store else None
        return draft if draft is not None and draft.kind is Kind.TREE else None

    def _leave(self, read: BoundRead, complete: bool) -> None:
        self._bound.leave(read, linger_s=linger_s(complete))


def _described(read: BoundRead, cancel: Cancel) -> Download | None:
    """Wait until the files of ``read`` are known, and return its download. None means that the read
    has ended, and the name is stored, published or unbound. If the read failed, raise its error."""
    while not read.done.done() and not cancel.is_set():
        replaced, download = read.changed, read.current
        if download is not None:
            with suppress(P2PError):  # it has ended without its manifest
                arrived_store(download, cancel=cancel)
            if download.store is not None and download.error is None:
                return download
        wait_for([read.done, replaced], cancel)
    result_of(read.done, cancel)
    return None


class _BoundSource(ArrivingSource):
    def __init__(
        self,
        read: BoundRead,
        download: Download,
        path: str,
        reader: AgentReader,
        on_leave: Callable[[bool], object],
    ) -> None:
        def stored(cancel: Cancel) -> FileSource:
            return reader.source(self._content(cancel), path, cancel)

        super().__init__(ArrivingFile(download, path), read.done, stored, on_leave)
        self._read, self._download = read, download

    def replacement(self, error: P2PError, cancel: Cancel) -> FileSource:
        """Return the stored file to continue from after a read of the download failed. By then the
        files have moved into the store, or will never be there."""
        return self._stored(cancel)

    def confirm(self, cancel: Cancel) -> None:
        if has_digest(self._file.entry):
            self._content(cancel)

    def _content(self, cancel: Cancel) -> bytes:
        """Wait until this download is in the store, and return its content id. Raise the reason if
        it does not get there."""
        read, replaced = self._read, self._read.changed
        while read.current is self._download:
            if read.done.done() or cancel.is_set():
                result = result_of(read.done, cancel)
                if result is not None and result.store is self._download.store:
                    return bytes(result.fetched.content)
                break
            wait_for([read.done, replaced], cancel)
            replaced = read.changed
        raise OriginChanged(f"{self._read.name} has changed at its origin while it was sent")
