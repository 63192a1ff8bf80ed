"""The interface between a download and its connections
(:mod:`peer.transfer.download.connection`)."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, Protocol

from peer.files.store import Store
from peer.support.throttle import Throttle
from peer.transfer.protocol.tls import PeerTls
from peer.transfer.swarm.brain import Swarm
from tracker_raft.errors import P2PError
from tracker_raft.protocol.commands import PeerRecord

if TYPE_CHECKING:
    from peer.transfer.delta.receiving import DeltaReceiver


class IdleConnection(Protocol):
    """A connection without anything to request."""

    @property
    def peer(self) -> str: ...
    def wake(self) -> None:
        """Make it ask for a new decision. Under the lock of the download."""


class Task(Protocol):
    """What a connection needs of its download. ``changed`` guards ``swarm``, ``stopped`` and
    ``waiting``."""

    @property
    def changed(self) -> threading.Condition: ...
    @property
    def swarm(self) -> Swarm: ...
    @property
    def content(self) -> bytes: ...
    @property
    def stopped(self) -> bool: ...
    @property
    def waiting(self) -> set[IdleConnection]:
        """Connections to wake at the next event."""

    @property
    def down(self) -> Throttle: ...
    @property
    def own(self) -> PeerRecord:
        """This peer; its address is empty when it serves nobody."""

    @property
    def tls(self) -> PeerTls | None:
        """The identity of this peer; None: it has none, and no other peer has to show one."""

    @property
    def pieces_max(self) -> int:
        """Pieces of the content, or an upper bound until the manifest has arrived."""

    @property
    def store(self) -> Store | None:
        """Set before the swarm gets the manifest."""

    @property
    def deltas(self) -> DeltaReceiver | None:
        """Set with ``store``, if there is an old version."""

    def wake(self) -> None:
        """Wake the supervisor and all idle connections. Under ``changed``."""

    def wake_readers(self) -> None:
        """The store has more pieces, which may be reported later."""

    def gained(self, first: int, count: int) -> None:
        """These pieces are verified and on disk. Without any lock."""

    def pause(self, seconds: float) -> None:
        """Wait, unless the download stops."""

    def manifest_size(self, announced: object) -> int:
        """Check the size that a peer announces for the manifest. Raises :class:`BadRequest`."""

    def fail(self, error: P2PError) -> None:
        """End the download with this error."""

    def describe(self, encoded: bytearray) -> None:
        """Take the manifest. Raises :class:`BadRequest` if it is not that of the content."""
