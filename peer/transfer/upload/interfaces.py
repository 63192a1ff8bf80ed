"""What a served connection needs of its seeder."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Protocol, TypeVar

from peer.limits import PeerLimits
from peer.support.throttle import Throttle
from peer.transfer.delta.sending import DeltaSender
from peer.transfer.protocol.channel import Channel
from peer.transfer.protocol.tls import PeerTls
from peer.transfer.upload.announcements import Announcements

Connection = TypeVar("Connection", contravariant=True)
"""The type of the connection."""

TakeIn = Callable[[str, Channel], object]
"""Takes ownership of a connection from the invited peer with this name."""


class UploadHost(Protocol[Connection]):
    """Any thread."""

    @property
    def peer(self) -> str: ...
    @property
    def tls(self) -> PeerTls | None:
        """The identity that it shows, and asks for; None: without."""

    @property
    def limits(self) -> PeerLimits: ...
    @property
    def announcements(self) -> Announcements: ...
    @property
    def deltas(self) -> DeltaSender: ...
    @property
    def up(self) -> Throttle: ...
    def slot(self, upload: Connection) -> None:
        """Raises :class:`Busy` if the connection has to wait for a slot."""

    def turn(self, upload: Connection, size: int) -> AbstractContextManager[None]:
        """Inside the ``with`` the connection may send ``size`` bytes; waits for that."""

    def is_contended(self, upload: Connection) -> bool:
        """Whether the connection takes turns with others. Within its :meth:`turn`."""

    def run_sent(self, upload: Connection, size: int) -> None:
        """Within its :meth:`turn`, ``size`` bytes have left this host."""

    def may_send(self, upload: Connection, size: int) -> bool:
        """Whether it is the turn of the connection now; otherwise it is in the queue."""

    def wait_turn(self, upload: Connection) -> None:
        """Wait until the connection in the queue may send; its next :meth:`turn` does not wait."""

    def end_turn(self, upload: Connection) -> None:
        """It sends no run now."""

    def pause(self, seconds: float) -> None:
        """Wait. Raises ``OSError`` once the seeder closes."""

    def breach(self, remote: str, reason: str) -> None:
        """Count a protocol violation of this address or key."""

    def greeted(self, upload: Connection) -> None:
        """It sent its hello. Raises :class:`Busy` if there is no place for it, and
        :class:`Forbidden` if it is banned."""

    def invited(self, peer: str, token: bytes) -> TakeIn:
        """Who takes a connection of ``peer`` with this token. Raises :class:`NotFound`."""
