"""A stand-in for the trackers that passes invitations between peers."""

from __future__ import annotations

import queue
from collections.abc import Sequence

from fake_client import FakeClient
from waiting import LIMIT_S

from tracker_raft.client.invitations import Invitation
from tracker_raft.config import Address
from tracker_raft.errors import LocalError
from tracker_raft.protocol.swarm import token_for


class Feed:
    """Invitations as a test puts them in."""

    def __init__(self) -> None:
        self.told: queue.Queue[Invitation | None] = queue.Queue()
        self._taken = False

    def wait(self) -> Sequence[Invitation]:
        if self._taken:  # who asks for the next one is done with the last
            self.told.task_done()
        told, self._taken = self.told.get(timeout=2 * LIMIT_S), True
        if told is None:
            raise LocalError("closed")
        return (told,)

    def close(self) -> None:
        self.told.put(None)


class InvitingClient(FakeClient):
    """Trackers in memory that pass invitations on."""

    def __init__(self) -> None:
        super().__init__()
        self.feeds: dict[str, Feed] = {}
        self.invited: list[str] = []

    def invite(self, peers: Sequence[str], address: str, token: bytes) -> None:
        self.invited += peers
        for peer in peers:
            if peer in self.feeds:
                self.feeds[peer].told.put(
                    Invitation(Address.parse(address), token_for(token, peer))
                )

    def invitations(self, peer: str) -> Feed:
        self.feeds[peer] = Feed()
        return self.feeds[peer]
