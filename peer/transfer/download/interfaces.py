"""The interfaces through which a download uses the trackers and the seeder."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from peer.content.manifest import Manifest
from peer.content.ranges import Ranges
from peer.files.partials.piece_files import PieceFiles
from peer.files.source.shared_files import Content
from peer.transfer.protocol.channel import Channel
from tracker_raft.protocol.records import PeerRecord

if TYPE_CHECKING:
    from peer.transfer.delta.sending import DeltaSender

FindPeers = Callable[[], Iterable[PeerRecord]]
"""A function that asks the trackers for peers. If it raises :class:`~tracker_raft.errors.P2PError`,
it is called again later."""


class SomePeers(list[PeerRecord]):
    """A result of :data:`FindPeers` that also says how many peers the whole swarm has."""

    def __init__(self, records: Iterable[PeerRecord], total: int) -> None:
        super().__init__(records)
        self.total = total


class TrackerView(Struct, frozen=True):
    """A download's access to what the trackers know about its content."""

    find_peers: FindPeers
    manifest_bytes: int | None = None
    """The size of the manifest, or None if it is not known."""
    are_local: Callable[[], bool] = lambda: True
    """A function that returns whether the trackers are on this machine
    (:mod:`peer.transfer.swarm.reach`). It may take a while."""
    may_read: Callable[[bytes], bool] = lambda content: False
    """A function that returns whether this peer may read another content, and if so obtains a
    ticket for it. It may raise :class:`~tracker_raft.errors.P2PError`."""
    pieces: float = 1.0
    """The size of the content in whole pieces, as far as it is known before the manifest."""


class PieceSource(Protocol):
    """Brings pieces of a content from elsewhere while peers exchange them, and learns their hashes
    (:mod:`peer.origins`)."""

    @property
    def works(self) -> bool:
        """Whether the source is still trying to get pieces, so that silence of the peers is no
        failure."""

    @property
    def is_reading(self) -> bool:
        """Whether this machine reads at the origin now."""

    @property
    def encoded(self) -> bytes:
        """The encoded manifest if the source knows it. If this is empty, peers are asked for it."""

    def opened(self, manifest: Manifest) -> Manifest:
        """Return the manifest to use in place of the one that has arrived."""

    def unknown(self) -> Iterable[tuple[int, int]]:
        """Return the pieces whose hashes are not known yet, as (first, end)."""

    def check(self, store: PieceFiles) -> None:
        """Raise :class:`~tracker_raft.errors.P2PError` if the complete content must not get its
        final name."""


class PieceServer(Protocol):
    """Serves the pieces of a download. :class:`~peer.transfer.upload.seeder.Seeder` implements
    it."""

    on_hello: Callable[[str], object]

    @property
    def deltas(self) -> DeltaSender: ...
    def expect(
        self, content: bytes, on_peer: Callable[[PeerRecord, bool], object], selection: str = ""
    ) -> None: ...
    def add(
        self, content: Content, here: Ranges | None, knows: Callable[[str], Ranges] | None = None
    ) -> None: ...
    def remember(self, content: Content, *, after: Manifest | None = None) -> None: ...
    def gained(self, content: bytes, first: int, count: int, is_import: bool = False) -> None: ...
    def owed(self, content: bytes) -> int | None: ...
    def remove(self, content: bytes) -> None: ...
    def added(self, content: bytes) -> Content | None: ...
    def is_shared(self, content: bytes) -> bool: ...
    def accept_invited(self, token: bytes, take: Callable[[str, Channel], object]) -> None: ...
    def refuse_invited(self, token: bytes) -> None: ...


class Announcer(Protocol):
    """Announces that this peer serves a content. :class:`~peer.transfer.announce.lease.PeerLease`
    implements it."""

    def join(self, content: bytes, *, complete: bool) -> None: ...
    def leave(self, content: bytes) -> None: ...
    def invite(self, peers: Sequence[str], token: bytes) -> None:
        """Ask peers to connect to this one and to present ``token``. Raises
        :class:`~tracker_raft.errors.P2PError`."""
