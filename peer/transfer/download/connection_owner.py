"""The interface between a download and its connections
(:mod:`peer.transfer.download.connection`)."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple, Protocol

from peer.content.manifest import Manifest
from peer.content.pieces import Run
from peer.files.partials.piece_files import PieceFiles
from peer.support.throttle import Throttle
from peer.transfer.download.pool import PeerPool
from peer.transfer.protocol.tls import PeerTls
from peer.transfer.swarm.scheduler import PieceScheduler
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import PeerRecord

if TYPE_CHECKING:
    from peer.transfer.delta.receiving import DeltaReceiver


class Rebuilt(NamedTuple):
    """A manifest that has arrived as its difference from ``base``."""

    manifest: Manifest
    base: Manifest
    changed_part: float
    """The size of the difference, as a part of the manifest's size."""


class IdleConnection(Protocol):
    """A connection without anything to request."""

    @property
    def peer(self) -> str: ...
    def wake(self) -> None:
        """Wake the connection, so that it asks the swarm what to do. The caller holds the
        download's lock."""


class ConnectionOwner(Protocol):
    """The interface that a connection needs of its download. The lock ``changed`` guards ``swarm``,
    ``stopped`` and ``waiting``."""

    @property
    def changed(self) -> threading.Condition: ...
    @property
    def swarm(self) -> PieceScheduler: ...
    @property
    def content(self) -> bytes: ...
    @property
    def stopped(self) -> bool: ...
    @property
    def waiting(self) -> set[IdleConnection]:
        """The idle connections to wake at the next event."""

    @property
    def down(self) -> Throttle: ...

    @property
    def pool(self) -> PeerPool: ...

    @property
    def is_worth_announcing(self) -> bool:
        """Whether other peers may gain from this download before it is complete."""

    @property
    def own(self) -> PeerRecord:
        """The record of this peer. Its address is empty if it serves nobody."""

    @property
    def tls(self) -> PeerTls | None:
        """The identity of this peer. None means that it has none, and no other peer has to show
        one."""

    @property
    def pieces_max(self) -> int:
        """The number of pieces in the content, or an upper bound until the manifest has arrived."""

    @property
    def store(self) -> PieceFiles | None:
        """The store that pieces are written to. It is set before the swarm gets the manifest."""

    @property
    def deltas(self) -> DeltaReceiver | None:
        """The builder of pieces from an old version, if there is one. It is set together with
        ``store``."""

    def wake(self) -> None:
        """Wake the supervisor and all idle connections. The caller holds the lock ``changed``."""

    def wake_readers(self) -> None:
        """Wake the threads that wait to read. The store has new pieces, which may not be reported
        yet."""

    def gained(self, first: int, count: int, *, holds: bool = False) -> None:
        """Report that these pieces are verified and on disk. With ``holds``, their announcement
        waits for the end of their run. The caller must hold no lock."""

    def pass_on(self, ended: Run | None = None) -> None:
        """Announce the held pieces of the run ``ended``, and all that are overdue."""

    def pause(self, seconds: float) -> None:
        """Wait, unless the download stops."""

    def manifest_size(self, announced: object) -> int:
        """Check the size that a peer announces for the manifest. Raises :class:`BadRequest`."""

    @property
    def manifest_bytes_max(self) -> int:
        """The size of the manifest, or an upper bound if the trackers know none."""

    @property
    def earlier(self) -> Sequence[Manifest]:
        """The manifests from which a peer may send a difference."""

    def fail(self, error: P2PError) -> None:
        """End the download with this error."""

    def describe(self, encoded: bytearray | Rebuilt) -> None:
        """Give the download its manifest. Raises :class:`BadRequest` if that does not match the
        content id."""
