"""Invitations between peers. They are sent to every tracker, because the invited peer waits at any
one of them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from tracker_raft.client.decoding import read_key
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.requester import Requester
from tracker_raft.config import Address, ClientConfig
from tracker_raft.protocol.fields import check_peer
from tracker_raft.protocol.swarm import Invitations, check_token

ASK_S = 1.0
"""Time for one tracker to accept an invitation."""
WAIT_S, SILENCE_S = 110.0, 5.0
"""Duration of one long poll, and the time for an answer to a ping. Both are long because many peers
wait all the time. A tracker holds no request for more than 120 s."""
OUTAGE_S = 20.0
"""The time for finding another tracker."""
INVITATIONS_MAX = 64
"""The most invitations that are read from one reply."""


class Invitation(NamedTuple):
    """The request of a peer that could not connect to this one: connect to its address."""

    address: Address
    token: bytes
    """The secret that the invited peer presents to the peer at ``address``."""

    def __repr__(self) -> str:
        return f"<Invitation to {self.address}>"


class InvitationStream:
    """Receives the invitations of one peer. One thread waits; any thread may :meth:`close` it."""

    def __init__(self, requester: Requester, peer: str, config: ClientConfig) -> None:
        self.peer = check_peer(peer)
        self._requester = requester
        self._config = config

    def wait(self) -> tuple[Invitation, ...]:
        """Wait for the next invitations; empty after 110 s without any.

        Raises :class:`~tracker_raft.errors.UnknownOperation` if the trackers do not support them,
        :class:`~tracker_raft.errors.LocalError` once this is closed, and
        :class:`~tracker_raft.errors.Unavailable`.
        """
        operation = Invitations(self.peer, round(WAIT_S * 1000))
        reply = self._requester.wait(
            operation,
            Deadline(WAIT_S + OUTAGE_S),
            attempt_s=WAIT_S + self._config.attempt_timeout_s,
            silence_s=SILENCE_S,
        )
        return read_key(operation, reply, "invitations", _invitations)

    def close(self) -> None:
        """Close the stream, which ends a running :meth:`wait`. Idempotent."""
        self._requester.close()

    def __repr__(self) -> str:
        return f"<InvitationStream of {self.peer}>"


def _invitations(found: Sequence[tuple[str, bytes]]) -> tuple[Invitation, ...]:
    return tuple(
        Invitation(Address.parse(address), check_token(token))
        for address, token in found[:INVITATIONS_MAX]
    )
