"""Invitations between peers. They are sent to every tracker, because the invited peer waits at any
one of them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from tracker_raft.client.decoding import read_key
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.requester import Requester
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import P2PError
from tracker_raft.protocol.fields import check_peer
from tracker_raft.protocol.swarm import Invitations, Invite, check_token
from tracker_raft.support.arguments import Duration, checked_with_hint

ASK_S = 1.0
"""Time for one tracker to accept an invitation."""
WAIT_S, SILENCE_S = 110.0, 5.0
"""Duration of one long poll, and the time for an answer to a ping. Both are long because many peers
wait all the time. A tracker holds no request for more than 120 s."""
OUTAGE_S = 20.0
"""The time for finding another tracker."""
INVITATIONS_MAX = 64
"""The most invitations that are read from one reply."""
_NO_TOKEN = (
    "TrackerClient.invite only asks peers to connect. To create a join token, as "
    "TrackerNode.invite does, call client.join_line(role)"
)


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


class InvitingCalls:
    """The methods of :class:`~tracker_raft.TrackerClient` for unreachable peers."""

    config: ClientConfig
    _requester: Requester
    _deadline: Callable[[Duration | None], Deadline]

    @checked_with_hint(_NO_TOKEN)
    def invite(
        self,
        peers: Sequence[str],
        address: str | Address,
        token: bytes,
        *,
        deadline_s: Duration | None = None,
    ) -> tuple[str, ...]:
        """Ask peers to connect to this peer. For a join token, call :meth:`join_line` instead.

        A peer calls this when it cannot reach others. It asks up to 32 ``peers`` to connect to
        ``address`` and to present ``token``, 16 bytes. The call is unrelated to
        ``TrackerNode.invite`` and ``p2p-cluster invite``.

        Returns the peers that were waiting for invitations. Trackers replace the host of
        ``address`` by the one this request comes from. Raises the error of the last tracker if none
        accepted.
        """
        deadline = self._deadline(deadline_s)
        left, asked = tuple(peers), list[str]()
        taken, refusal = False, P2PError("no tracker was tried")
        for tracker in self._requester.rotation.addresses:
            operation = Invite(left, str(address), token)
            try:
                reply = self._requester.ask(
                    tracker, operation, deadline.within(ASK_S), silence_s=self._requester.silence_s
                )
                found = read_key(operation, reply, "asked", tuple[str, ...])
            except P2PError as error:
                refusal = error
                if deadline.left_s() <= 0:
                    break
                continue
            taken = True
            asked += [peer for peer in left if peer in found]
            left = tuple(peer for peer in left if peer not in found)
            if not left:
                break
        if not taken:
            raise refusal
        return tuple(asked)

    def invitations(self, peer: str) -> InvitationStream:
        """Receive the invitations of ``peer``. Must be closed; closing this client closes it
        too."""
        return InvitationStream(self._requester.sibling(), peer, self.config)


def _invitations(found: Sequence[tuple[str, bytes]]) -> tuple[Invitation, ...]:
    return tuple(
        Invitation(Address.parse(address), check_token(token))
        for address, token in found[:INVITATIONS_MAX]
    )
