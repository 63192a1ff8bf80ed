"""Answers lease renewals without the log, and logs them together each second.

A fleet sends hundreds of them a second, and an entry for each would cost every tracker more than
all its other work.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, Final

from tracker_raft.errors import Busy, NoLeader, NotFound, P2PError, ShuttingDown
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.operation_list import RENEW_MANY
from tracker_raft.raft.replica import Replica
from tracker_raft.server.connection import ClientConnection
from tracker_raft.server.outage import Outage
from tracker_raft.server.services import AgentService

log = logging.getLogger(__name__)

DEADLINE_S: Final = 10.0
RENEWED_MAX = 40
"""The most peers in one log operation, which takes about 6 ms. Further ones go into the next."""


class Renewals:
    """The peers that renewed their lease since the last log operation."""

    def __init__(self) -> None:
        self._peers: dict[str, None] = {}

    def add(self, peer: str) -> None:
        self._peers[peer] = None

    def operations(self) -> list[bytes]:
        """Remove and return the collected renewals as packed log operations."""
        peers, self._peers = [*self._peers], {}
        starts = range(0, len(peers), RENEWED_MAX)
        return [_pack_renewals(peers[at : at + RENEWED_MAX]) for at in starts]


def _pack_renewals(peers: list[str]) -> bytes:
    return pack_operation(0, 0, 0, {"op": RENEW_MANY, "peers": peers})


class Leases:
    """Keeps the leases of one tracker's peers and agents. ``now_s`` is the loop's clock."""

    def __init__(self, replica: Replica, agents: AgentService, now_s: Callable[[], float]) -> None:
        self._replica, self._agents, self._now_s = replica, agents, now_s
        self._renewals = Renewals()
        self._outage = Outage(replica.term)

    def renew(self, peer: str, connection: ClientConnection) -> int:
        """Renew a peer's lease in the swarms, and return the time that it had left. Raises
        :class:`NoLeader`, or :class:`NotFound` by what this tracker has applied."""
        self.require_leader()
        left_ms = self._replica.machine.lease_left_ms(peer)
        if left_ms is None:
            raise NotFound(f"peer {peer!r} has no lease here; join again")
        self.require_counted(peer, connection)
        if not self._agents.must_lapse(peer, connection):
            self._renewals.add(peer)
        return left_ms

    def require_counted(self, peer: str, connection: ClientConnection) -> None:
        if self._agents.must_join_again(peer, connection):
            raise NotFound(f"the copies of peer {peer!r} can count again; join again")

    def renew_agent(self, peer: str, connection: ClientConnection) -> dict[str, Any]:
        """Renew both leases of an agent. Return the reply's keys about its lease in the swarms."""
        self._renewals.add(peer)
        left_ms = self._replica.machine.lease_left_ms(peer)
        if left_ms is None or self._agents.must_join_again(peer, connection):
            return {}
        return {"swarm_lease_ms": left_ms}

    def require_leader(self) -> None:
        if self._replica.leader is None:
            raise NoLeader("this tracker can reach no leader, so a renewal would not be logged")

    def log_batch(self, *, is_overloaded: bool = False) -> None:
        """Log the renewals and the chosen progress since the last call. Call it every second."""
        if is_overloaded:
            self._outage.overloaded(self._replica.time_ms())
        self._extend()
        now_s = self._now_s()
        batch = [(RENEW_MANY, packed) for packed in self._renewals.operations()]
        batch += self._agents.take_reports(now_s)
        try:
            for op, packed in batch:
                self._replica.submit(packed, now_s + DEADLINE_S, lambda *_: None, own=True, op=op)
        except (Busy, ShuttingDown) as error:
            log.info("lease renewals were dropped; peers will renew again: %s", error)

    def _extend(self) -> None:
        replica, now_s = self._replica, self._now_s()
        has_leader, leads = replica.leader is not None, replica.leads
        if self._outage.look(has_leader=has_leader, leads=leads, term=replica.term, now_s=now_s):
            replica.read(Level.LINEARIZABLE, 0, now_s + 1.0, self._caught_up, owner="", holder=self)
        if leads:
            for peer in self._outage.to_extend(replica.machine, replica.time_ms()):
                self._renewals.add(peer)

    def _caught_up(self, error: P2PError | None) -> None:
        if error is None:
            self._outage.ended(self._replica.machine, self._replica.machine.time_ms)
