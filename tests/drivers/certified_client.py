"""Peers with certificates, and the trackers in memory as they see them: they give tickets."""

from __future__ import annotations

import copy
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar

from authorities import Authorities
from fake_client import FakeClient
from peer_world import QUICK

from peer import Peer
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.principal import AccessRole
from tracker_raft.identity.tickets import Tickets, TicketSigner

Client = TypeVar("Client", bound=FakeClient)


@dataclass
class TicketOffice:
    """What the clients of a cluster have in common. ``denied``: keys that get no ticket."""

    signer: TicketSigner
    clock: Callable[[], float] = lambda: 0.0
    """The time of the cluster, and of its peers, in seconds."""
    denied: set[str] = field(default_factory=set)

    def seen_by(self, trackers: Client, identity: Credentials) -> Client:
        """The same trackers, for the owner of ``identity``."""
        client: Any = copy.copy(trackers)
        client.identity = identity
        client._tickets = tickets = Tickets(identity.principal, self.clock)

        def learn(*, is_new: bool) -> None:
            tickets.learn([self.signer.key], self._now_ms(), is_new=is_new)

        def join(*arguments: Any, **options: Any) -> float:
            learn(is_new=True)
            return trackers.join(*arguments, **options)

        def renew(*arguments: Any, **options: Any) -> float:
            learn(is_new=True)
            return trackers.renew(*arguments, **options)

        def peers(content: bytes, **options: Any) -> Any:
            found, holder = trackers.peers(content, **options), identity.principal.key
            learn(is_new=False)
            if tickets.is_due(content) and holder not in self.denied:
                tickets.keep(content, self.signer.sign(content, holder, self._now_ms()))
            return found

        client.join, client.renew, client.peers = join, renew, peers
        return client  # type: ignore[no-any-return]

    def _now_ms(self) -> int:
        return round(self.clock() * 1000)


class CertifiedPeers:
    """A cluster: trackers in memory, users with certificates, and the clock of all."""

    def __init__(self, directory: Path) -> None:
        self.authorities = Authorities(directory)
        self.now_s = 0.0
        self.trackers = FakeClient()
        tracker = self.authorities.credentials(AccessRole.TRACKER, "n1")
        self.office = TicketOffice(TicketSigner(tracker), lambda: self.now_s)

    def user(self, name: str) -> Credentials:
        return self.authorities.credentials(AccessRole.READER, name)

    def peer(self, identity: Credentials, **options: Any) -> Peer:
        return Peer(client=self.office.seen_by(self.trackers, identity), limits=QUICK, **options)
