"""What an agent needs of the parts around it, so that the simulation can supply them too."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from peer.content.manifest import Manifest
from peer.files.source.scan import Scanned
from peer.progress import Fetched
from tracker_raft.fleet.protocol.agents import AgentReport
from tracker_raft.protocol.records import FileRecord

if TYPE_CHECKING:
    from peer.fleet.agent.fetches import ContentFetch


class Transfers(Protocol):
    """The interface through which an agent fetches, serves and verifies contents.
    :class:`~peer.fleet.agent.transfers.PeerTransfers` implements it with a peer, and the simulation
    without sockets. The methods raise :class:`~tracker_raft.errors.P2PError`."""

    def fetch(
        self, fetch: ContentFetch, into: Path, needs_pieces: Callable[[Manifest], bool]
    ) -> Fetched:
        """Download ``fetch.content``, until ``fetch.cancel`` is set.

        ``needs_pieces`` is called before anything is written, and what it raises passes through.
        If it returns False, the download ends there, and the result has no bytes.
        """

    def serve(
        self, scanned: Scanned, on_withdrawn: Callable[[str], object], *, later: bool = False
    ) -> None:
        """Serve a whole content, and join its swarm. ``on_withdrawn`` gets the reason if it turns
        out to be damaged, and is then served no more. With ``later``, the swarm is joined soon,
        together with others."""

    def withdraw(self, content: bytes) -> None:
        """Stop serving a content, and leave its swarm."""

    def unlisted(self) -> Collection[bytes]:
        """The served contents whose swarms have lost this peer, and do not list it again yet."""

    def verify(self, record: FileRecord, reference: str, *, earlier: bool = False) -> None:
        """Check that ``record`` is signed as ``reference`` requires, and raise if not. ``earlier``
        means that the reference has moved on since, so ``record`` may be older than one that this
        user has seen."""


class Origins(Protocol):
    """Gets the placed names that have no version: those that are bound to an origin, or the
    repositories of the Hub. No method blocks.

    It wakes the reconciler when :meth:`reports`, :meth:`complete` or :meth:`contents` have another
    result (:mod:`peer.fleet.agent.wakeups`).
    """

    def assign(self, names: Collection[str]) -> None:
        """Set the placed names to read from their origins, and stop reading all others."""

    def reports(self) -> list[AgentReport]:
        """Return a report for each name that is being read or has failed."""

    def complete(self) -> list[str]:
        """The names that are ready without a version."""

    def contents(self) -> set[bytes]:
        """Return the ids of the contents that the store must not evict for these names."""
