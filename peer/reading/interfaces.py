"""Defines what the reader needs of the layers above it.

The reader resolves names and starts downloads, but :mod:`peer.fetching` and
:mod:`peer.fleet.agent`, which do that work, use the reader themselves. So they pass in objects with
these interfaces, and imports run in one direction.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Future
from typing import Any, Protocol

from peer.content.manifest import Manifest
from peer.fleet.store import ContentStore
from peer.progress import Fetched
from peer.transfer.download.arriving import Demand
from peer.transfer.download.downloader import Download
from peer.transfer.download.request import FetchRequest, Resolved, ResolvedRequest
from tracker_raft.protocol.commands import FileRecord


class Backend(Protocol):
    """The trackers, the store and the swarm, with the rights of one peer.
    :class:`peer.fetching.reader_backend.ReaderBackend` implements it. Any thread may call it."""

    @property
    def is_offline(self) -> bool:
        """Whether requests ask no tracker by default."""

    @property
    def own_store(self) -> ContentStore | None:
        """The store of this peer, if it is an agent."""

    def store_with(self, content: bytes) -> ContentStore | None:
        """Return the store of this host, if it has all of ``content``."""

    def resolve_first(self, names: Sequence[str], *, fresh: bool) -> Resolved:
        """Resolve the first of these names that exists, and check its signature."""

    def first_bound(self, names: Sequence[str]) -> Resolved | None: ...

    def as_linked(self, records: Iterable[FileRecord]) -> Iterator[FileRecord]:
        """Replace each record by the version that its name has on this host."""

    def record_of(self, content: bytes) -> FileRecord | None:
        """Return a version that has this content, or None if no name has it."""

    def manifest(self, request: FetchRequest) -> Manifest:
        """Get the manifest from the store or from peers."""

    def download(self, request: ResolvedRequest, demand: Demand) -> Download:
        """Make a download that requests only the pieces in ``demand``. The caller runs it."""


class StoreFetch(Protocol):
    """An agent's fetch of one content into its store."""

    @property
    def done(self) -> Future[Fetched]:
        """A future that completes when the content is in the store, or the fetch has failed."""

    def download(self) -> Download | None:
        """Wait until the fetch has a download. Returns None if it ends without one."""


class StoreFetches(Protocol):
    """The running fetches of an agent. :class:`peer.fleet.agent.fetches.Fetches` implements and
    documents these methods."""

    def check_right(self, content: bytes) -> object: ...
    def is_running(self, content: bytes) -> bool: ...
    def get(self, content: bytes) -> StoreFetch | None: ...
    def join(self, content: bytes, name: str) -> StoreFetch: ...
    def leave(self, fetch: Any, *, linger_s: float) -> None:
        """Record that the caller no longer needs ``fetch``, which :meth:`join` has returned."""
