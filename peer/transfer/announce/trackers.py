"""The calls that a peer needs of the trackers. :class:`~tracker_raft.client.TrackerClient`
implements them.

Each call has one deadline, set by its caller, and raises :class:`~tracker_raft.errors.P2PError`.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from typing import Protocol, runtime_checkable

from peer.transfer.protocol.replies import checked_peers
from tracker_raft.config import Address
from tracker_raft.errors import NotFound
from tracker_raft.identity.tickets import Tickets
from tracker_raft.protocol.commands import FileRecord, NewFile, PeerRecord

MAY_READ_S = 2.0
SKIP_MAX = 2**31
"""Far beyond any swarm: the trackers wrap around after the last peer."""


class PublishedFile(Protocol):
    @property
    def file(self) -> FileRecord: ...


class ReceivedInvitation(Protocol):
    """A peer asks this one to connect to ``address`` and to present ``token`` there."""

    @property
    def address(self) -> Address: ...
    @property
    def token(self) -> bytes: ...


class FoundPeers(Protocol):
    @property
    def peers(self) -> Sequence[PeerRecord]: ...
    @property
    def total(self) -> int: ...


class FileRegistry(Protocol):
    """Names and the contents that they are bound to."""

    def publish(
        self,
        name: str,
        *,
        content: bytes,
        size: int,
        manifest_bytes: int,
        piece_bytes: int,
        replace: bool = False,
    ) -> PublishedFile: ...

    def publish_many(self, files: Sequence[NewFile]) -> Sequence[PublishedFile]: ...

    def lookup(
        self, name_or_content: str | bytes, *, deadline_s: float | None = None
    ) -> FileRecord: ...


class PeerLeases(Protocol):
    """The lease of this peer, and the contents announced under it."""

    def join(
        self,
        peer: str,
        address: str,
        content: bytes,
        *,
        complete: bool = False,
        zone: str = "",
        lease_s: float = 60.0,
    ) -> float: ...

    def leave(self, peer: str, content: bytes = b"", *, deadline_s: float | None = None) -> int: ...

    def renew(self, peer: str, *, deadline_s: float | None = None) -> float: ...


class PeerLookup(Protocol):
    """The peers that serve a content."""

    def peers(
        self,
        content: bytes,
        *,
        limit: int = 50,
        skip: int = 0,
        deadline_s: float | None = None,
    ) -> FoundPeers: ...


class InvitationFeed(Protocol):
    """Invitations as they arrive, until it is closed."""

    def wait(self) -> Sequence[ReceivedInvitation]: ...
    def close(self) -> None: ...


@runtime_checkable
class InvitationRelay(Protocol):
    """Connects peers of which one cannot be reached. Optional: other implementations may lack
    it."""

    def invite(self, peers: Sequence[str], address: str, token: bytes) -> object: ...

    def invitations(self, peer: str) -> InvitationFeed: ...


class ServiceTrackers(FileRegistry, PeerLeases, PeerLookup, Protocol):
    """The calls that a serving peer needs."""


class Trackers(ServiceTrackers, Protocol):
    """All of them."""

    def close(self) -> None: ...


def may_read(trackers: ServiceTrackers, content: bytes) -> bool:
    """Whether ``content`` has a name that this peer may read. If so, it gets a ticket for it."""
    try:
        trackers.lookup(content, deadline_s=MAY_READ_S)
    except NotFound:
        return False
    trackers.peers(content, limit=1, deadline_s=MAY_READ_S)
    return True


class PeerFinder:
    """Looks up peers of one content. For a large swarm each call returns other peers.

    The first call starts at a random peer, so that a crowd of newcomers spreads over the swarm.
    ``tickets``: of this peer; None: it has no identity. Without one for the content, only peers of
    its own key are of use.
    """

    PEERS_MAX = 50

    def __init__(
        self,
        trackers: PeerLookup,
        content: bytes,
        deadline_s: float = 5.0,
        random_source: random.Random | None = None,
        tickets: Tickets | None = None,
    ) -> None:
        self._trackers = trackers
        self._content = content
        self._tickets = tickets
        self._deadline_s = deadline_s
        self._skip = (random_source or random.Random()).randrange(SKIP_MAX)

    def __call__(self) -> Iterable[PeerRecord]:
        found = self._trackers.peers(
            self._content, limit=self.PEERS_MAX, skip=self._skip, deadline_s=self._deadline_s
        )
        self._skip += self.PEERS_MAX  # also if all fit: the swarm may grow
        records = checked_peers(found.peers[: self.PEERS_MAX])
        if not records or self._tickets is None or self._tickets.of(self._content):
            return records
        own = [
            record for record in records if record.peer.endswith(self._tickets.holder.peer_suffix)
        ]
        if not own:
            raise NotFound("gave no ticket: no name that you may read has this content")
        return own
