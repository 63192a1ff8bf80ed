"""Swarms: which peers serve a content, and the leases by which they stay listed."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls.arguments import milliseconds
from tracker_raft.client.decoding import Seconds, decode_key, read_key, read_reply
from tracker_raft.client.invitations import ASK_S, InvitationStream
from tracker_raft.config import Address
from tracker_raft.errors import P2PError
from tracker_raft.identity.tickets import Tickets
from tracker_raft.protocol.access import check_key
from tracker_raft.protocol.fields import check_int, content_bytes
from tracker_raft.protocol.swarm import Complete, Invite, Join, JoinMany, Leave, Renew
from tracker_raft.support.arguments import Duration


class SwarmClient:
    """The calls by which a peer announces what it serves, through ``client``."""

    def __init__(self, client: BaseClient) -> None:
        self._client = client

    @property
    def tickets(self) -> Tickets | None:
        """The tickets (:mod:`tracker_raft.identity.tickets`) that admit the client to other peers,
        as learned by joins, renewals and listings of peers. None if it has no certificate."""
        return self._client._tickets

    def join(
        self,
        peer: str,
        address: str | Address,
        content: bytes | str,
        *,
        complete: bool = False,
        zone: str = "",
        lease_s: Duration = 60.0,
        deadline_s: Duration | None = None,
    ) -> float:
        """Announce that ``peer`` serves ``content`` at ``address``; returns the seconds until its
        lease expires.

        A peer has one lease for all its contents. :meth:`renew` it well before it expires. Raises
        :class:`LimitReached` if the swarm or the lease is full.

        With a certificate, ``peer`` must end with the ``peer_suffix`` of its owner
        (:class:`~tracker_raft.identity.principal.Principal`).
        """
        operation = Join(
            peer,
            str(address),
            content_bytes(content),
            complete,
            zone,
            milliseconds("lease_s", lease_s),
        )
        return self._lease(operation, deadline_s)

    def join_many(
        self,
        peer: str,
        address: str | Address,
        contents: Sequence[bytes],
        *,
        complete: bool = False,
        zone: str = "",
        lease_s: Duration = 60.0,
        continues: bool = False,
        deadline_s: Duration | None = None,
    ) -> tuple[float, int]:
        """Do a :meth:`join` for up to 100 ``contents`` in one request. Returns the seconds until
        the lease expires, and how many of the first contents were joined before a limit.

        With ``continues``, it raises :class:`NotFound` instead of opening a new lease. Raises
        :class:`Unsupported` or :class:`UnknownOperation` before cluster version 8.
        """
        lease_ms = milliseconds("lease_s", lease_s)
        operation = JoinMany(
            peer, str(address), tuple(contents), complete, zone, lease_ms, continues
        )

        def read(body: dict[str, Any]) -> tuple[float, int]:
            if self.tickets is not None:
                learn_tickets(self.tickets, body)
            granted_s = decode_key(body, "lease_ms", Seconds)
            return granted_s, check_int("joined", body["joined"], 1, len(contents))

        return read_reply(operation, self._client.call(operation, deadline_s=deadline_s), read)

    def complete(
        self, peer: str, content: bytes | str, *, deadline_s: Duration | None = None
    ) -> None:
        """Announce that ``peer`` has all of ``content``. Raises :class:`NotFound`: join first."""
        self._client.call(Complete(peer, content_bytes(content)), deadline_s=deadline_s)

    def leave(
        self, peer: str, content: bytes | str = b"", *, deadline_s: Duration | None = None
    ) -> int:
        """Remove ``peer`` from the swarm of ``content``, or from all; returns the number of
        swarms."""
        operation = Leave(peer, b"" if content == b"" else content_bytes(content))
        reply = self._client.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "left", int)

    def renew(self, peer: str, *, deadline_s: Duration | None = None) -> float:
        """Renew the lease of ``peer``; returns the seconds until it expires.

        Raises :class:`NotFound` if there is no lease: join again.
        """
        return self._lease(Renew(peer), deadline_s)

    def _lease(self, operation: Join | Renew, deadline_s: Duration | None) -> float:
        reply = self._client.call(operation, deadline_s=deadline_s)
        if self.tickets is not None:
            read_reply(operation, reply, partial(learn_tickets, self.tickets))
        return read_key(operation, reply, "lease_ms", Seconds)

    def invite(
        self,
        peers: Sequence[str],
        address: str | Address,
        token: bytes,
        *,
        deadline_s: Duration | None = None,
    ) -> tuple[str, ...]:
        """Ask peers to connect to this peer.

        A peer calls this when it cannot reach others. It asks up to 32 ``peers`` to connect to
        ``address`` and to present ``token``, 16 bytes. The call is unrelated to
        ``TrackerNode.invite`` and ``p2p-cluster invite``.

        Returns the peers that were waiting for invitations. Trackers replace the host of
        ``address`` by the one this request comes from. Raises the error of the last tracker if none
        accepted.
        """
        deadline = self._client._deadline(deadline_s)
        left, asked = tuple(peers), list[str]()
        taken, refusal = False, P2PError("no tracker was tried")
        for tracker in self._client._requester.rotation.addresses:
            operation = Invite(left, str(address), token)
            try:
                reply = self._client._requester.ask(
                    tracker,
                    operation,
                    deadline.within(ASK_S),
                    silence_s=self._client._requester.silence_s,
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
        return InvitationStream(self._client._requester.sibling(), peer, self._client.config)


def learn_tickets(tickets: Tickets, body: dict[str, Any], content: bytes = b"") -> None:
    """Store a reply's ticket signers, time and ticket in ``tickets``.

    ``content`` is given for a reply to ``peers`` about that content. Such a reply may be stale,
    because any tracker answers it, even one that is cut off.
    """
    if "signers" not in body:
        return
    signers = [check_key(key) for key in body["signers"]]
    tickets.learn(signers, decode_key(body, "time_ms", int), is_new=not content)
    if content and body.get("ticket"):
        tickets.keep(content, decode_key(body, "ticket", bytes))
