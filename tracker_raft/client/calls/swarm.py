"""Swarms: which peers serve a content, and the leases by which they stay listed."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from tracker_raft.client.calls.arguments import LevelOrWord, milliseconds
from tracker_raft.client.decoding import Seconds, decode_key, read_key, read_reply
from tracker_raft.client.page_results import PeerPage
from tracker_raft.client.references import Reference, check_same, reference_of
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.config import Address
from tracker_raft.identity.tickets import Tickets
from tracker_raft.protocol.access import check_key
from tracker_raft.protocol.fields import check_int, content_bytes, parse_content_hex
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.swarm import Complete, Join, JoinMany, Leave, Peers, Renew
from tracker_raft.support.arguments import Duration


class SwarmCalls:
    """The methods of :class:`~tracker_raft.TrackerClient` for swarms."""

    call: Callable[..., Reply]
    lookup: Callable[..., FileRecord]
    tickets: Tickets | None
    _call: Callable[..., Reply]
    _deadline: Callable[[Duration | None], Deadline]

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

        return read_reply(operation, self.call(operation, deadline_s=deadline_s), read)

    def complete(
        self, peer: str, content: bytes | str, *, deadline_s: Duration | None = None
    ) -> None:
        """Announce that ``peer`` has all of ``content``. Raises :class:`NotFound`: join first."""
        self.call(Complete(peer, content_bytes(content)), deadline_s=deadline_s)

    def leave(
        self, peer: str, content: bytes | str = b"", *, deadline_s: Duration | None = None
    ) -> int:
        """Remove ``peer`` from the swarm of ``content``, or from all; returns the number of
        swarms."""
        operation = Leave(peer, b"" if content == b"" else content_bytes(content))
        reply = self.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "left", int)

    def renew(self, peer: str, *, deadline_s: Duration | None = None) -> float:
        """Renew the lease of ``peer``; returns the seconds until it expires.

        Raises :class:`NotFound` if there is no lease: join again.
        """
        return self._lease(Renew(peer), deadline_s)

    def _lease(self, operation: Join | Renew, deadline_s: Duration | None) -> float:
        reply = self.call(operation, deadline_s=deadline_s)
        if self.tickets is not None:
            read_reply(operation, reply, partial(learn_tickets, self.tickets))
        return read_key(operation, reply, "lease_ms", Seconds)

    def peers(
        self,
        content: Reference | bytes,
        *,
        limit: int = 50,
        skip: int = 0,
        zone: str = "",
        level: LevelOrWord | None = None,
        deadline_s: Duration | None = None,
    ) -> PeerPage:
        """List the peers that serve a version, complete ones first.

        In a cluster with an identity, the call also gets or renews this client's ticket, which
        peers ask for before they send the content.

        Args:
            content: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id. An unknown id
                has no peers.
            limit: The size of the page, from 1 to 200.
            skip: Rotate the list, so that callers with different values get different peers.
            zone: List the peers of this zone before all others. Trackers before 0.9.0 ignore it.
            level: How fresh the answer must be: ``"linearizable"``, ``"session"`` or ``"local"``.
                None means linearizable for a name, and local for a content id.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            A :class:`PeerPage`. Iterating gives up to ``limit`` of its ``total`` peers.

        Raises:
            NotFound: The name or version does not exist.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> addresses = [one.address for one in client.peers("models/a@stable")]
        """
        call: Callable[..., Reply] = partial(self.call, deadline_s=deadline_s)
        given = content
        if not isinstance(content, bytes | bytearray | memoryview):
            content = reference_of(content)
        if isinstance(content, str) and parse_content_hex(content) is None:
            # The look-up and the listing share one deadline.
            call = partial(self._call, deadline=self._deadline(deadline_s))
            level = level or Level.LINEARIZABLE
            record = self.lookup(content, level=level, deadline_s=deadline_s)
            check_same(given, record)
            content = record.content
        level = level or Level.LOCAL
        found, tickets = content_bytes(content), self.tickets
        due = tickets is not None and tickets.is_due(found)
        operation = Peers(found, limit, skip, due, zone)
        if due and tickets is not None and not tickets.of(found) and level is Level.LOCAL:
            level = Level.SESSION  # the tracker has to know the name that was looked up
        reply = call(operation, level=level)
        if tickets is not None:
            read_reply(operation, reply, partial(learn_tickets, tickets, content=found))
        return read_reply(operation, reply, PeerPage)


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
