"""A stand-in for the trackers that passes invitations between peers."""

from __future__ import annotations

import queue
from collections.abc import Sequence

from fake_client import HERE, FakeClient
from waiting import LIMIT_S

from tracker_raft.client.invitations import Invitation
from tracker_raft.client.transport.call import Reply
from tracker_raft.config import Address
from tracker_raft.errors import LocalError
from tracker_raft.protocol.swarm import Invitations, Invite, token_for


class Feed:
    """Invitations as a test puts them in."""

    def __init__(self, feeds: dict[str, Feed]) -> None:
        self._feeds = feeds
        self.told: queue.Queue[Invitation | None] = queue.Queue()
        self._taken = False

    def wait(self, operation: Invitations, *_: object, **__: object) -> Reply:
        if not self._taken:
            self._feeds[operation.peer] = self
        if self._taken:  # who asks for the next one is done with the last
            self.told.task_done()
        told, self._taken = self.told.get(timeout=2 * LIMIT_S), True
        if told is None:
            raise LocalError("closed")
        return Reply({"invitations": [(str(told.address), told.token)]}, 1, 0, HERE, 1)

    def close(self) -> None:
        self.told.put(None)


class InvitingClient(FakeClient):
    """Trackers in memory that pass invitations on."""

    def __init__(self) -> None:
        super().__init__()
        self.feeds: dict[str, Feed] = {}
        self.invited: list[str] = []
        self._requester.rotation.addresses, self._requester.silence_s = (HERE,), 1.0
        self._requester.ask, self._requester.sibling = self._ask, lambda: Feed(self.feeds)

    def _ask(self, _tracker: Address, invite: Invite, *_: object, **__: object) -> Reply:
        self.invite(invite.peers, invite.address, invite.token)
        return Reply({"asked": [one for one in invite.peers if one in self.feeds]}, 1, 0, HERE, 1)

    def invite(self, peers: Sequence[str], address: str, token: bytes) -> None:
        self.invited += peers
        for peer in peers:
            if peer in self.feeds:
                self.feeds[peer].told.put(
                    Invitation(Address.parse(address), token_for(token, peer))
                )
