"""The Raft port, where other trackers connect. It keeps places free for members."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial

from tracker_raft.config import NodeConfig
from tracker_raft.errors import Forbidden, LocalError, P2PError
from tracker_raft.protocol import wire
from tracker_raft.raft.membership.configuration import CLUSTER_MEMBERS_MAX
from tracker_raft.raft.membership.refusals import Cause
from tracker_raft.raft.transport.link_tls import LinkTls
from tracker_raft.support.net.acceptor import Acceptor
from tracker_raft.support.net.admission import Admission, AdmissionLimits, ConnectionSlot
from tracker_raft.support.net.raft_port import CLIENT_PORT_KEY

NODES_MAX = 4 * CLUSTER_MEMBERS_MAX
"""The most nodes that the Raft port expects at a time: members, former members, and nodes that know
a newer configuration."""
REFUSAL_BYTES_MAX = 4096


def refusal(client_port: int, error: P2PError) -> bytes:
    """Return the frame that refuses a connection without TLS at a port that needs it. A tracker
    reads its reason, and a client its error. For other errors the result is empty, and the
    connection is just closed."""
    if not isinstance(error, Forbidden):
        return b""
    error = Forbidden(
        f"this is a Raft port, and clients are served at port {client_port}; {error.message}"
    )
    said = {"id": 0, **error.to_wire(), "type": "refused", "reason": error.message}
    said |= {"cause": Cause.OTHER_AUTHORITY.value, CLIENT_PORT_KEY: client_port}
    return wire.encode(said, REFUSAL_BYTES_MAX)


class RaftPort:
    """Listens for other trackers, and keeps slots free for members. ``factory`` makes the link for
    an accepted connection and its slot."""

    def __init__(
        self,
        config: NodeConfig,
        factory: Callable[[ConnectionSlot], asyncio.BaseProtocol],
        tls: LinkTls,
    ) -> None:
        limits = config.limits
        pending = limits.raft_pending_max
        self._bind = config.raft_bind
        self._members: set[str] = set()
        """Addresses that members connected from."""
        admission = Admission(
            AdmissionLimits(2 * NODES_MAX, pending, pending // 4, limits.hello_timeout_s),
            is_kept=self._members.__contains__,
        )
        self._acceptor = Acceptor(
            admission,
            factory,
            what="Raft port",
            says=partial(refusal, config.client_advertised.port),
            tls=tls.accept,
            clear=tls.accepts_clear,
            is_private=config.is_private,
        )

    async def listen(self) -> None:
        """Begin to listen on the Raft address. Raises :class:`LocalError` when the port is not
        available."""
        try:
            await self._acceptor.listen(self._bind)
        except OSError as error:
            raise LocalError(
                f"cannot listen on raft address {self._bind}: {error.strerror or error}. Trackers "
                f"use two ports: by default, the port of --listen and the next one. Change "
                f"--listen or --raft-listen"
            ) from error

    def adopted(self, place: ConnectionSlot | None) -> None:
        """Record that the accepted connection in the slot ``place`` belongs to a member. None means
        that this tracker dialled. Raises :class:`Busy`."""
        if place is not None:
            self._acceptor.greet(place)
            if len(self._members) >= NODES_MAX:
                self._members.clear()
            self._members.add(place.source)

    def gone(self, place: ConnectionSlot | None) -> None:
        if place is not None:
            self._acceptor.leave(place)

    def close(self) -> None:
        self._acceptor.close()
