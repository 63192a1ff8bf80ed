"""What the core of an agent needs of the parts around it."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from peer.content.manifest import Manifest
from peer.files.scan import Scanned
from peer.progress import Fetched
from tracker_raft.protocol.commands import AgentReport, FileRecord

if TYPE_CHECKING:
    from peer.agent.fetches import ContentFetch


class Transfers(Protocol):
    """Moves pieces. :class:`~peer.agent.transfers.PeerTransfers` does so with a peer, the
    simulation without sockets. The methods raise :class:`~tracker_raft.errors.P2PError`."""

    def fetch(
        self, fetch: ContentFetch, into: Path, on_manifest: Callable[[Manifest], object]
    ) -> Fetched:
        """Download ``fetch.content``, until ``fetch.cancel`` is set. ``on_manifest`` is called
        before anything is written, and what it raises passes through."""

    def serve(self, scanned: Scanned, on_withdrawn: Callable[[str], object]) -> None:
        """Serve a whole content, and join its swarm. ``on_withdrawn`` gets the reason if it turns
        out to be damaged, and is then served no more."""

    def withdraw(self, content: bytes) -> None:
        """Stop serving a content, and leave its swarm."""

    def unlisted(self) -> Collection[bytes]:
        """The served contents whose swarms have lost this peer, and do not list it again yet."""

    def verify(self, record: FileRecord, reference: str, *, earlier: bool = False) -> None:
        """Raises unless ``record`` is signed as ``reference`` must be. ``earlier``: the reference
        has moved on since, so ``record`` may be older than one that this user has seen."""


class Origins(Protocol):
    """Gets the placed names that have no version: those that are bound to an origin, or the
    repositories of the Hub. No method blocks."""

    on_change: Callable[[], object]
    """Called when :meth:`reports`, :meth:`complete` or :meth:`contents` have another result."""

    def assign(self, names: Collection[str]) -> None:
        """Get these names, and no others any more."""

    def reports(self) -> list[AgentReport]:
        """One for each name that is being read, or has failed."""

    def complete(self) -> list[str]:
        """The names that are ready without a version."""

    def contents(self) -> set[bytes]:
        """Those that must not be evicted."""
