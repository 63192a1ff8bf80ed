"""Answers heartbeats and renewals without the log, and logs them together each second.

A fleet sends hundreds of them a second, and an entry for each would cost every tracker more than
all its other work.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, Final

from tracker_raft.errors import Busy, NoLeader, NotFound, P2PError, ShuttingDown
from tracker_raft.fleet.server import progress
from tracker_raft.fleet.server.reach import Reach
from tracker_raft.protocol.commands import RENEW_MANY, Level, ReportAgent
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.raft.replica import Replica
from tracker_raft.server.connection import ClientConnection
from tracker_raft.server.outage import Outage
from tracker_raft.server.renewals import Renewals

log = logging.getLogger(__name__)

DEADLINE_S: Final = 10.0


class Leases:
    """Keeps the leases of one tracker's peers and agents. ``now_s`` is the loop's clock."""

    def __init__(self, replica: Replica, reach: Reach, now_s: Callable[[], float]) -> None:
        self._replica, self._reach, self._now_s = replica, reach, now_s
        self._renewals = Renewals()
        self._progress = progress.ProgressBudget()
        self._outage = Outage(replica.term)

    def renew(self, peer: str, connection: ClientConnection) -> int:
        """Renew a peer's lease in the swarms, and return the time that it had left. Raises
        :class:`NoLeader`, or :class:`NotFound` by what this tracker has applied."""
        self._require_leader()
        left_ms = self._replica.machine.lease_left_ms(peer)
        if left_ms is None:
            raise NotFound(f"peer {peer!r} has no lease here; join again")
        self.require_counted(peer, connection)
        if not self._must_lapse(peer, connection):
            self._renewals.add(peer)
        return left_ms

    def require_counted(self, peer: str, connection: ClientConnection) -> None:
        if self._must_join_again(peer, connection):
            raise NotFound(f"the copies of peer {peer!r} can count again; join again")

    def heartbeat(
        self, said: ReportAgent, numbers: tuple[int, int, int], connection: ClientConnection
    ) -> dict[str, Any] | None:
        """Renew both leases of an agent and return the reply, or None if its report must be logged
        now. ``numbers`` place the report in its request session. Raises :class:`NoLeader`."""
        machine, peer, now_s = self._replica.machine, said.peer, self._now_s()
        self._progress.withdraw(peer)
        if self._reach.applies:
            said = self._reach.report(said, connection.is_near)
        if self._must_lapse(peer, connection):
            return None
        reply: dict[str, Any] = {"lease_ms": said.lease_ms}
        crowd = 0
        if not machine.placements.says_nothing_new(said, connection.actor):
            if not progress.is_passing(machine, said, connection.actor):
                return None
            if (crowd := self._progress.crowd(machine, said, now_s)) <= progress.FEW:
                return None
            reply["progress_ms"] = round(1000 * progress.interval_s(crowd))
        self._require_leader()
        if crowd and self._progress.has_turn(peer, crowd, now_s):
            # The session refuses it if the agent's next write overtakes it.
            self._progress.choose(peer, pack_operation(*numbers, said.to_wire()), now_s)
        return reply | self._renew_both(peer, connection)

    def heard(self, said: ReportAgent, connection: ClientConnection) -> dict[str, Any]:
        """Renew the leases of an agent whose report goes to the log, where it may be refused or
        late, and return the keys of the reply that say so.

        A report that changes the lease's time, as at the agent's end, renews nothing.
        """
        agent = self._replica.machine.placements.progress.live(said.peer)
        if agent is None or agent.ttl_ms != said.lease_ms:
            return {}
        is_due = agent.seen_ms(self._replica.time_ms()) > agent.ttl_ms // 4
        if not is_due or self._must_lapse(said.peer, connection):
            return {}
        return self._renew_both(said.peer, connection)

    def _renew_both(self, peer: str, connection: ClientConnection) -> dict[str, Any]:
        self._renewals.add(peer)
        left_ms = self._replica.machine.lease_left_ms(peer)
        if left_ms is None or self._must_join_again(peer, connection):
            return {}
        return {"swarm_lease_ms": left_ms}

    def _must_lapse(self, peer: str, connection: ClientConnection) -> bool:
        return self._reach.applies and self._reach.must_lapse(peer, connection.is_near)

    def _must_join_again(self, peer: str, connection: ClientConnection) -> bool:
        return self._reach.applies and self._reach.must_join_again(peer, connection.is_near)

    def _require_leader(self) -> None:
        if self._replica.leader is None:
            raise NoLeader("this tracker can reach no leader, so a renewal would not be logged")

    def log_batch(self, *, is_overloaded: bool = False) -> None:
        """Log the renewals and the chosen progress since the last call. Call it every second."""
        if is_overloaded:
            self._outage.overloaded(self._replica.time_ms())
        self._extend()
        now_s = self._now_s()
        batch = [(RENEW_MANY, packed) for packed in self._renewals.operations()]
        batch += [(ReportAgent.op, packed) for packed in self._progress.batch(now_s)]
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
