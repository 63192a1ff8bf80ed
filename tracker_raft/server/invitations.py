"""Invitations between peers, for peers behind a router or a firewall.

Others cannot connect to such a peer. So it waits here for invitations (a long poll) and connects to
the peers that sent them. Invitations are not replicated: they are valid for seconds, and the
inviting peer sends them to every tracker.

Rules
-----
* An invitation always leads to its sender: the host in it is the source address of the request.
  Only a client on this machine, whose source address is loopback, sets the host itself.
* Only peers with a lease can be invited. The newest :data:`KEPT_PER_PEER` invitations of a peer are
  kept for :data:`KEPT_S`, for up to :data:`KEPT_PEERS` peers.
"""

from __future__ import annotations

import ipaddress
from collections import OrderedDict, deque
from collections.abc import Callable, Hashable
from typing import Any, Final

from tracker_raft.config import Address, is_loopback
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.swarm import Invitations, Invite, token_for
from tracker_raft.raft.interfaces import Scheduler
from tracker_raft.server.peer_polls import PeerPoll, PeerPolls, PollCallback
from tracker_raft.support.boundary import Boundary

KEPT_S: Final = 10.0
"""How long an invitation is kept. That is longer than a peer takes to send its next request, or to
change to another tracker."""
KEPT_PER_PEER: Final = 8
KEPT_PEERS: Final = 4_096


class InvitationBoard:
    """Passes invitations to connect on to peers that cannot be dialed. ``has_lease`` says whether a
    peer is known here."""

    def __init__(
        self,
        loop: Scheduler,
        has_lease: Callable[[str], bool],
        waiting_max: int,
        boundary: Boundary,
    ) -> None:
        self._loop = loop
        self._has_lease = has_lease
        self._kept: OrderedDict[str, deque[tuple[float, str, bytes]]] = OrderedDict()
        """The undelivered invitations of each peer, as (valid until, address, token). The peer that
        was invited last is at the end."""
        self.polls = PeerPolls(loop, "peers wait for invitations", waiting_max, boundary, self._end)

    def invite(self, invite: Invite, caller: str) -> dict[str, Any]:
        """Deliver or store an invitation for each listed peer, and return the ``ok`` map of the
        reply. ``caller`` is the request's source address."""
        place = reached_at(caller, invite.address)
        asked = []
        for peer in dict.fromkeys(invite.peers):
            token = token_for(invite.token, peer)
            if waiting := self.polls.of(peer):
                asked.append(peer)
                for one in waiting:
                    self.polls.settle(one, {"ok": {"invitations": [(place, token)]}})
            elif self._has_lease(peer):
                self._keep(peer, place, token)
        return {"asked": asked}

    def wait(
        self,
        wanted: Invitations,
        deadline_s: float,
        owner: Hashable,
        answer: PollCallback,
        source: str = "",
    ) -> None:
        """Call ``answer`` once: as soon as there are invitations, or without any at the deadline.

        ``owner`` is the connection, and ``source`` its address, for fair limits. Raises
        :class:`Busy` or :class:`ShuttingDown`, and then does not call ``answer``.
        """
        self.polls.require_open()
        now_s = self._loop.time()
        kept = self._kept.pop(wanted.peer, ())
        found = [(place, token) for until_s, place, token in kept if until_s > now_s]
        until_s = min(now_s + wanted.wait_ms / 1000, deadline_s)
        if found or until_s <= now_s:
            answer({"ok": {"invitations": found}})
            return
        self.polls.wait(wanted.peer, until_s, owner, answer, source)

    def _keep(self, peer: str, place: str, token: bytes) -> None:
        kept = self._kept.setdefault(peer, deque(maxlen=KEPT_PER_PEER))
        kept.append((self._loop.time() + KEPT_S, place, token))
        self._kept.move_to_end(peer)
        oldest = next(iter(self._kept.values()))
        if len(self._kept) > KEPT_PEERS or oldest[-1][0] <= self._loop.time():
            self._kept.popitem(last=False)

    def _end(self, poll: PeerPoll) -> None:
        self.polls.settle(poll, {"ok": {"invitations": []}})

    def __repr__(self) -> str:
        return f"<InvitationBoard {len(self.polls)} wait, for {len(self._kept)} peers kept>"


def reached_at(caller: str, address: str) -> str:
    """The address for connecting to a peer that sent a request from ``caller`` and listens on
    ``address``. Raises :class:`BadRequest` if its connection is closed already."""
    try:
        number = ipaddress.ip_address(caller.partition("%")[0])
    except ValueError:
        raise BadRequest(f"the source address of the request is unknown: {caller!r}") from None
    host = str(getattr(number, "ipv4_mapped", None) or number)
    return address if is_loopback(host) else str(Address(host, Address.parse(address).port))
