"""Operations on swarms: which peer serves which content. Pure."""

from __future__ import annotations

import hashlib

from tracker_raft.config import Address, MachineLimits
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.costs import OF_A_SWARM
from tracker_raft.protocol.fields import (
    INTEGER_MAX,
    LABEL_BYTES_MAX,
    check_bool,
    check_content,
    check_int,
    check_peer,
    check_text,
)
from tracker_raft.protocol.operation import (
    Operation,
    control,
    read,
    write,
)
from tracker_raft.protocol.roles import READER

_LIMITS = MachineLimits()
ADDRESS_BYTES_MAX = 262
JOINED_MAX = 100
"""The most swarms that one operation joins, which takes a tracker about 5 ms."""
INVITED_MAX = 32
"""The most peers that one operation can invite to connect."""
TOKEN_BYTES = 16
"""Length of an invitation's token."""


@write("join", since=1, role=READER, names=None, phrase=None)
class Join(Operation, frozen=True):
    """Announce that ``peer`` serves ``content`` at ``address``; opens or renews the peer's lease.

    Reply: ``{"lease_ms": int}``, the time until the lease expires. A content may be joined before
    it is published. Joining again updates address, zone and ``complete`` (never back to false).
    """

    cost = OF_A_SWARM

    peer: str
    address: str
    content: bytes
    complete: bool = False
    zone: str = ""
    lease_ms: int = 60_000

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_text("address", self.address, ADDRESS_BYTES_MAX, empty=False)
        Address.logged(self.address)  # the same check in every release that reads the log
        check_content("content", self.content)
        check_bool("complete", self.complete)
        check_text("zone", self.zone, LABEL_BYTES_MAX)
        check_int("lease_ms", self.lease_ms, _LIMITS.lease_ttl_min_ms, _LIMITS.lease_ttl_max_ms)


@write("join_many", since=8, role=READER, names=None, phrase=None)
class JoinMany(Operation, frozen=True):
    """Do a ``join`` for each of ``contents``, in order, until one meets a limit.

    Reply: ``{"lease_ms": int, "joined": int}``; ``limit_reached`` if none was joined. With
    ``continues`` it opens no new lease, which would lack the peer's other contents: ``not_found``.
    """

    cost = OF_A_SWARM

    peer: str
    address: str
    contents: tuple[bytes, ...]
    complete: bool = False
    zone: str = ""
    lease_ms: int = 60_000
    continues: bool = False

    def __post_init__(self) -> None:
        contents = self.contents
        if not isinstance(contents, list | tuple) or not 1 <= len(contents) <= JOINED_MAX:
            raise BadRequest(
                f"contents is {type(contents).__name__}, expected 1 to {JOINED_MAX} content ids"
            )
        check_bool("continues", self.continues)
        self.joins()  # each checks its fields

    def joins(self) -> list[Join]:
        rest = self.complete, self.zone, self.lease_ms
        return [Join(self.peer, self.address, content, *rest) for content in self.contents]


@write("complete", since=1, role=READER, names=None, phrase=None)
class Complete(Operation, frozen=True):
    """Announce that ``peer`` has all of ``content``. Reply: ``{}``; ``not_found``: join first."""

    cost = OF_A_SWARM

    peer: str
    content: bytes

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_content("content", self.content)


@write("leave", since=1, role=READER, names=None, phrase=None)
class Leave(Operation, frozen=True):
    """Remove ``peer`` from the swarm of ``content``, or from all its swarms when that is empty.

    Reply: ``{"left": int}``, the number of swarms left, 0 if the peer was in none. The lease ends
    with the last content.
    """

    cost = OF_A_SWARM

    peer: str
    content: bytes = b""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        if self.content != b"":
            check_content("content", self.content)


@control("renew", role=READER, phrase=None)
class Renew(Operation, frozen=True):
    """Renew the lease of ``peer``. Reply: ``{"lease_ms": int}``; ``not_found``: join again.

    Trackers log renewals together: :data:`~tracker_raft.protocol.operation_list.RENEW_MANY`.
    """

    is_heartbeat = True

    peer: str

    def __post_init__(self) -> None:
        check_peer(self.peer)


@read("peers", role=READER)
class Peers(Operation, frozen=True):
    """The peers that serve ``content``: complete ones first, then partial ones, each by name.

    Reply: ``{"peers": [PeerRecord...], "total": int}``; an unknown content has none. ``skip``
    rotates the list, so that callers with different values get different peers. ``ticket``: the
    reply also has one for the caller, if it may have the pieces
    (:mod:`tracker_raft.identity.tickets`).

    The peers of ``zone`` come before all others, its partial ones in the order of their joins. The
    reply then repeats ``zone``, which trackers before 0.9.0 ignore. Its ``only_peer`` names the
    zone's peer if there is only one.

    ``leases``: the reply also maps each of its complete peers to the logical time of the last
    renewal and the length of its lease, in milliseconds. Trackers before 0.11.0 ignore that.
    """

    content: bytes
    limit: int = 50
    skip: int = 0
    ticket: bool = False
    zone: str = ""
    leases: bool = False

    def __post_init__(self) -> None:
        check_content("content", self.content)
        check_int("limit", self.limit, 1, 200)
        check_bool("leases", self.leases)
        check_int("skip", self.skip, 0, INTEGER_MAX)
        check_bool("ticket", self.ticket)
        check_text("zone", self.zone, LABEL_BYTES_MAX)


@control("invite", role=READER, phrase=None)
class Invite(Operation, frozen=True):
    """Ask ``peers``, which the caller cannot connect to, to connect to the caller at ``address``.

    Reply: ``{"asked": [peer...]}``, the peers that were waiting for invitations at this tracker. It
    keeps the other invitations in memory for some seconds. ``token`` is chosen by the caller; an
    invited peer presents :func:`token_for` of it.
    """

    secret_fields = ("token",)

    peers: tuple[str, ...]
    address: str
    token: bytes

    def __post_init__(self) -> None:
        if not isinstance(self.peers, list | tuple) or not 1 <= len(self.peers) <= INVITED_MAX:
            raise BadRequest(
                f"peers is {type(self.peers).__name__}, expected 1 to {INVITED_MAX} peers"
            )
        for peer in self.peers:
            check_peer(peer)
        check_text("address", self.address, ADDRESS_BYTES_MAX, empty=False)
        Address.parse(self.address)
        check_token(self.token)


@control("invitations", role=READER, phrase=None)
class Invitations(Operation, frozen=True):
    """Wait up to ``wait_ms`` for invitations of ``peer``.

    Reply: ``{"invitations": [[address, token]...]}``, each sent once; empty after ``wait_ms``.
    """

    peer: str
    wait_ms: int = 5_000

    def __post_init__(self) -> None:
        check_peer(self.peer)
        check_int("wait_ms", self.wait_ms, 0, INTEGER_MAX)


def token_for(token: bytes, peer: str) -> bytes:
    """The token for one of several invited peers, so that none can pose as another."""
    return hashlib.sha256(token + peer.encode()).digest()[:TOKEN_BYTES]


def check_token(token: object) -> bytes:
    """The token of an invitation. Raises :class:`BadRequest`."""
    if not isinstance(token, bytes) or len(token) != TOKEN_BYTES:
        raise BadRequest(f"token is {type(token).__name__}, expected {TOKEN_BYTES} bytes")
    return token
