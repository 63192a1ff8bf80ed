"""Runs the steps of a fetch (:mod:`peer.fetcher`)."""

from __future__ import annotations

import logging
import os
import tempfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final

from peer.agent_client.reading import open_through
from peer.content.manifest import Manifest
from peer.download.downloader import Cancelled, Download, DownloadOptions
from peer.download.interfaces import PieceSource
from peer.download.reader import ContentReader, buffered
from peer.download.request import FetchRequest, ResolvedRequest
from peer.fetcher.resolver import Resolver
from peer.fetcher.sources import Sources
from peer.progress import Fetched
from peer.storage.destination import place_for
from peer.storage.local_copy import LocalCopy
from peer.storage.partial import BeingFetched, PartialChanged
from peer.storage.scan import Scanned
from tracker_raft.errors import LocalError, NotFound
from tracker_raft.protocol.commands import PIECE_BYTES_MIN, FileRecord, parse_content_hex

if TYPE_CHECKING:
    from peer.origin.fetching import Read

REPAIRS_MAX: Final = 2
"""How often a transfer is resumed because its partial was changed."""

_log = logging.getLogger(__name__)

PublishRead = Callable[[str, "Read", Scanned, Callable[[str], object] | None], None]
"""See :meth:`peer.node.Peer.publish_read`."""


class Fetcher:
    """The fetches of one peer. Any thread. See the methods of :class:`~peer.node.Peer`."""

    def __init__(self, resolver: Resolver, sources: Sources, publish_read: PublishRead) -> None:
        self._resolver, self._sources, self._publish_read = resolver, sources, publish_read

    def fetch(self, request: FetchRequest) -> Fetched:
        def place(_: bytes, record: FileRecord | None = None) -> Path:
            return place_for(request.dest, request.name, record, update=request.options.update)

        try:
            content, record = self._resolver.resolve(request)
        except NotFound:
            if (read := self.read_origin(request, place)) is not None:
                if request.seed:
                    self._publish_read(request.name, read, read.scanned(), request.on_withdrawn)
                return read.fetched
            content, record = self._resolver.resolve(request)  # it may be published by now
        files, fetched = self._obtain(request.resolved(content, record, place(content, record)))
        if request.seed and files is not None:
            self._sources.service.serve(files, request.on_withdrawn)
        self._sources.counters.found(already_there=fetched.already_there)
        return fetched

    def _obtain(self, request: ResolvedRequest) -> tuple[Scanned | None, Fetched]:
        """Transfer the content, unless it is there or another process brings it. Returns also the
        files to serve, if the request seeds."""
        path, whole = request.destination, not request.options.include
        copy = LocalCopy(path, request.content, request.record, request.stopped, request.progress)
        repairs = 0
        while True:
            copy.wait_for_others()
            if request.cancelled() and not os.path.lexists(path):
                raise Cancelled(f"cancelled; {path} was not created")
            if whole and (there := copy.find()) is not None:
                return there
            transfer = self._sources.choose(request)
            try:
                fetched = transfer.run()
            except BeingFetched:  # another fetch began a moment before
                if request.stopped():
                    raise
            except PartialChanged as error:
                if (repairs := repairs + 1) > REPAIRS_MAX or request.stopped():
                    raise
                _log.warning("%s; fetching again what is damaged", error)
            except LocalError:
                if not whole or request.stopped() or (there := copy.find()) is None:
                    raise
                return there  # another fetch finished a moment before
            else:
                store = transfer.store if request.seed else None
                # Without the files that are elsewhere on this machine, there is nothing to serve.
                return store.scanned() if store and store.selected.whole else None, fetched

    def open(
        self,
        request: FetchRequest,
        path: str,
        on_close: Callable[[], object] | None,
        *,
        on_demand: bool = False,
    ) -> BinaryIO:
        content, record = self._resolver.resolve(request)
        # The deadline is for opening: the download lasts as long as the file is open.
        lasting = replace(request, options=replace(request.options, until_s=None, update=True))

        def start(to: Path, source: PieceSource | None) -> Download:
            return self._sources.download(lasting.resolved(content, record, to), source=source)

        def direct() -> ContentReader:
            return ContentReader(start, path, request.options.until_s, on_demand=on_demand)

        if (agent := self._sources.agent()) is None:
            return buffered(direct(), on_close)
        return open_through(agent, content, path, direct, on_close, on_demand=on_demand)

    def list_files(self, request: FetchRequest) -> Manifest:
        request = replace(request, options=replace(request.options, only_manifest=True))
        content, record = self._resolver.resolve(request)
        with tempfile.TemporaryDirectory(prefix="p2p-list-") as place:
            unused = Path(place, "content")
            return self._sources.download(request.resolved(content, record, unused)).list()

    def read_origin(
        self, request: FetchRequest, place: Callable[[bytes], os.PathLike[str]]
    ) -> Read | None:
        name, sources = request.name, self._sources
        if "@" in name or parse_content_hex(name) is not None:
            return None
        # Imported here: it loads libraries that others do not need.
        from peer.origin.fetching import BoundFetch
        from peer.origin.interfaces import OriginTrackers

        if not isinstance(trackers := sources.trackers, OriginTrackers):
            return None

        def start(content: bytes, source: PieceSource) -> Download:
            unsigned = FileRecord(name, 1, content, 0, 1, PIECE_BYTES_MIN)
            self._resolver.verify(unsigned, name, request.signed_by)
            sources.service.start()  # what is read here must reach the others
            resolved = request.resolved(content, None, Path(place(content)))
            return sources.download(resolved, source=source)

        def final() -> Manifest:
            options = DownloadOptions()
            return self.list_files(FetchRequest(name, options, signed_by=request.signed_by))

        peer, allowed = sources.peer, sources.settings.origins
        return BoundFetch(name, trackers, peer, allowed, start, final, request.stopped).run()
