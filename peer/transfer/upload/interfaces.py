"""The interface that a served connection needs of its seeder."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, ExitStack
from typing import TYPE_CHECKING, Protocol, TypeVar

from peer.limits import PeerLimits
from peer.support.throttle import Throttle
from peer.transfer.protocol.channel import Channel
from peer.transfer.protocol.messages import Keep
from peer.transfer.protocol.tls import PeerTls
from peer.transfer.upload.announcements import Announcements
from peer.transfer.upload.borrowers import Borrowers

if TYPE_CHECKING:
    from peer.transfer.delta.sending import DeltaSender
    from peer.transfer.upload.history import ManifestHistory

Connection = TypeVar("Connection", contravariant=True)
"""The type of the connections that an :class:`UploadHost` serves."""

TakeIn = Callable[[str, Channel], object]
"""A callback that gets the name of an invited peer, and takes ownership of its connection."""


class Sender(Protocol):
    """The other end of a connection that asks this peer to keep a content."""

    @property
    def peer(self) -> str:
        """Its peer id, which belongs to its key."""

    @property
    def holds(self) -> ExitStack:
        """What ends with this use of the connection."""

    def ask(self, what: str, count: int, numbers: bytes = b"") -> None:
        """Ask for ``count`` raw bytes."""

    def receive(self, view: memoryview) -> None:
        """Fill ``view`` with the next of those bytes. Raises :class:`OSError`."""


Keeper = Callable[[Sender, Keep], Mapping[str, object]]
"""Answers a request to keep a content."""


class UploadHost(Protocol[Connection]):
    """The interface that a served connection needs of its seeder. Any thread may call it."""

    @property
    def peer(self) -> str: ...
    @property
    def tls(self) -> PeerTls | None:
        """The seeder's TLS identity. None means that it neither shows nor demands certificates."""

    @property
    def limits(self) -> PeerLimits: ...
    @property
    def announcements(self) -> Announcements: ...
    @property
    def borrowers(self) -> Borrowers: ...
    @property
    def deltas(self) -> DeltaSender: ...
    @property
    def history(self) -> ManifestHistory: ...
    @property
    def up(self) -> Throttle: ...
    @property
    def on_hello(self) -> Callable[[str], object]: ...
    @property
    def keeper(self) -> Keeper | None: ...
    def is_far(self, upload: Connection) -> bool:
        """Return whether the seeder has a zone, and the other side is not in it."""

    def slot(self, upload: Connection) -> None:
        """Take an upload slot for the connection, or raise :class:`Busy` if it has to wait."""

    def turn(self, upload: Connection, size: int) -> AbstractContextManager[None]:
        """Wait until the connection may send ``size`` bytes, and hold that turn for the ``with``
        block."""

    def is_contended(self, upload: Connection) -> bool:
        """Return whether the connection takes turns with others. Call it inside :meth:`turn`."""

    def run_sent(self, upload: Connection, size: int) -> None:
        """Record that ``size`` bytes have left this host, to measure the uplink. Call it inside
        :meth:`turn`."""

    def may_send(self, upload: Connection, size: int) -> bool:
        """Return whether the connection may send now. If not, it joins the send queue."""

    def wait_turn(self, upload: Connection) -> None:
        """Wait until the connection in the queue may send; its next :meth:`turn` does not wait."""

    def end_turn(self, upload: Connection) -> None:
        """End the connection's turn to send, so that the next one in the queue can go."""

    def released(self, upload: Connection) -> None:
        """Free the slot and the turn of the connection, and announce nothing more to it."""

    def pause(self, seconds: float) -> None:
        """Sleep for ``seconds``. Raises ``OSError`` once the seeder closes."""

    def breach(self, remote: str, reason: str) -> None:
        """Count a protocol violation of this address or key."""

    def greeted(self, upload: Connection) -> None:
        """Admit a connection that has sent its hello. Raises :class:`Busy` if there is no room for
        it, and :class:`Forbidden` if it is banned."""

    def invited(self, peer: str, token: bytes) -> TakeIn:
        """Return the callback that takes over the connection of a peer that was invited with
        ``token``. Raises :class:`NotFound`."""
