"""Gives the reader the few steps of a fetch that it needs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from peer.content.manifest import Manifest
from peer.fetching.fetcher import Fetcher
from peer.fleet.store import ContentStore
from peer.transfer.download.arriving import Demand
from peer.transfer.download.downloader import Download, DownloadOptions
from peer.transfer.download.request import FetchRequest, Resolved, ResolvedRequest
from tracker_raft.protocol.commands import FileRecord, parse_content_hex


class ReaderBackend:
    """Implements :class:`peer.reading.interfaces.Backend` with the fetcher of one peer."""

    def __init__(
        self,
        fetcher: Fetcher,
        first_bound: Callable[[Sequence[str]], Resolved | None] | None = None,
    ) -> None:
        self._first_bound = first_bound or fetcher.first_bound
        self._fetcher, self._resolver, self._sources = fetcher, fetcher.resolver, fetcher.sources

    @property
    def is_offline(self) -> bool:
        return self._sources.is_offline

    @property
    def own_store(self) -> ContentStore | None:
        return self._sources.host.own

    def store_with(self, content: bytes) -> ContentStore | None:
        return self._sources.host.store_with(content)

    def resolve_first(self, names: Sequence[str], *, fresh: bool) -> Resolved:
        offline = self.is_offline and not fresh
        request = FetchRequest(names[0], DownloadOptions(), fresh=fresh, offline=offline)
        if parse_content_hex(request.name) is not None:
            return self._resolver.resolve(request)
        return self._resolver.first(request, names)

    def first_bound(self, names: Sequence[str]) -> Resolved | None:
        return self._first_bound(names)

    def as_linked(self, records: Iterable[FileRecord]) -> Iterator[FileRecord]:
        return self._sources.host.as_linked(records)

    def record_of(self, content: bytes) -> FileRecord | None:
        return self._resolver.resolve(FetchRequest(content.hex(), DownloadOptions())).record

    def manifest(self, request: FetchRequest) -> Manifest:
        return self._fetcher.list_files(request)

    def download(self, request: ResolvedRequest, demand: Demand) -> Download:
        return self._sources.download(request, source=demand)
