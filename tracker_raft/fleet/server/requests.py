"""Runs the requests of the agents that are clients of one tracker.

An agent's report is its heartbeat. Most say nothing new, so they only renew its leases, and
:mod:`tracker_raft.server.leases` logs those renewals together.
"""

from __future__ import annotations

from collections.abc import Hashable
from functools import partial
from typing import Any

from tracker_raft.fleet.protocol.agents import ReportAgent
from tracker_raft.fleet.protocol.copies import RegisterAgent
from tracker_raft.fleet.protocol.placements import AwaitAssignments
from tracker_raft.fleet.server import progress, read_extras
from tracker_raft.fleet.server.assignments import AssignmentBoard
from tracker_raft.fleet.server.reach import Reach
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.protocol.envelope import numbered
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.swarm import Join, JoinMany
from tracker_raft.raft.proposals.pending import NOWHERE, Position, Reply, ReplyCallback, opened
from tracker_raft.server.connection import ClientConnection
from tracker_raft.server.requests import Requests
from tracker_raft.server.services import ClientRequest, Handler


class AgentRequests:
    """Implements :class:`tracker_raft.server.services.AgentService`, which describes each public
    member."""

    extended_reads = read_extras.EXTENDED

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._replica = replica = requests.replica
        self._reach = Reach(lambda: replica.machine, requests.bind)
        self._progress = progress.ProgressBudget()
        self._assignments = AssignmentBoard(
            requests.loop,
            replica,
            requests.limits.watches_max,
            requests.boundary,
            requests.is_behind,
        )
        self.handlers: dict[str, Handler] = {
            ReportAgent.op: self._report_agent,
            RegisterAgent.op: self._register_agent,
            AwaitAssignments.op: self._await_assignments,
        }

    # -- the requests that the core runs ---------------------------------------------------------

    def with_extras(self, read: Operation, body: dict[str, Any]) -> dict[str, Any]:
        return read_extras.with_extras(read, body, self._replica.machine)

    def as_logged(self, operation: Operation, connection: ClientConnection) -> Operation:
        if self._reach.applies:
            if isinstance(operation, Join | JoinMany):
                return self._reach.join(operation, connection.is_near)
            if isinstance(operation, ReportAgent):
                return self._reach.report(operation, connection.is_near)
        return operation

    def must_lapse(self, peer: str, connection: ClientConnection) -> bool:
        return self._reach.applies and self._reach.must_lapse(peer, connection.is_near)

    def must_join_again(self, peer: str, connection: ClientConnection) -> bool:
        return self._reach.applies and self._reach.must_join_again(peer, connection.is_near)

    # -- reports ---------------------------------------------------------------------------------

    def _report_agent(self, request: ClientRequest) -> None:
        """Log an agent's report, unless it is a heartbeat that needs no entry of its own."""
        message, connection = request.message, request.connection
        said, numbers = ReportAgent.from_wire(message), numbered(message)
        is_known = numbers[0] in connection.proven and "secret" not in message
        if is_known and (ok := self._heartbeat(said, numbers, connection)):
            drops = self._replica.machine.drops_mark()
            request.answer({"ok": {**ok, "drops": drops, **self._requests.for_tickets()}}, NOWHERE)
        else:
            self._log_report(request, said)

    def _register_agent(self, request: ClientRequest) -> None:
        self._log_report(request, RegisterAgent.from_wire(request.message))

    def _log_report(self, request: ClientRequest, said: ReportAgent) -> None:
        more = self._heard(said, request.connection)
        self._requests.write(request._replace(answer=partial(self._reported, request.answer, more)))

    def _reported(
        self, answer: ReplyCallback, more: dict[str, Any], reply: Reply, at: Position
    ) -> None:
        if "ok" in (found := opened(reply)):
            more = more and more | self._requests.for_tickets()
            reply = {"ok": {**found["ok"], **more, "drops": self._replica.machine.drops_mark()}}
        answer(reply, at)

    def _heartbeat(
        self, said: ReportAgent, numbers: tuple[int, int, int], connection: ClientConnection
    ) -> dict[str, Any] | None:
        """Renew both leases of an agent and return the reply, or None if its report must be logged
        now. ``numbers`` place the report in its request session. Raises :class:`NoLeader`."""
        machine, peer, now_s = self._replica.machine, said.peer, self._requests.loop.time()
        self._progress.withdraw(peer)
        if self._reach.applies:
            said = self._reach.report(said, connection.is_near)
        if self.must_lapse(peer, connection):
            return None
        reply: dict[str, Any] = {"lease_ms": said.lease_ms}
        crowd = 0
        if not machine.placements.says_nothing_new(said, connection.actor):
            if not progress.is_passing(machine, said, connection.actor):
                return None
            if (crowd := self._progress.crowd(machine, said, now_s)) <= progress.FEW:
                return None
            reply["progress_ms"] = round(1000 * progress.interval_s(crowd))
        self._requests.leases.require_leader()
        if crowd and self._progress.has_turn(peer, crowd, now_s):
            # The session refuses it if the agent's next write overtakes it.
            self._progress.choose(peer, pack_operation(*numbers, said.to_wire()), now_s)
        return reply | self._requests.leases.renew_agent(peer, connection)

    def _heard(self, said: ReportAgent, connection: ClientConnection) -> dict[str, Any]:
        """Renew the leases of an agent whose report goes to the log, where it may be refused or
        late, and return the keys of the reply that say so.

        A report that changes the lease's time, as at the agent's end, renews nothing.
        """
        agent = self._replica.machine.placements.progress.live(said.peer)
        if agent is None or agent.ttl_ms != said.lease_ms:
            return {}
        is_due = agent.seen_ms(self._replica.time_ms()) > agent.ttl_ms // 4
        if not is_due or self.must_lapse(said.peer, connection):
            return {}
        return self._requests.leases.renew_agent(said.peer, connection)

    def take_reports(self, now_s: float) -> list[tuple[str, bytes]]:
        return [(ReportAgent.op, packed) for packed in self._progress.batch(now_s)]

    # -- assignments -----------------------------------------------------------------------------

    def _await_assignments(self, request: ClientRequest) -> None:
        wanted = AwaitAssignments.from_wire(request.message)
        # The reply must not be older than one that the agent has had from another tracker.
        self._requests.when_current(request, partial(self._wait_for_assignments, request, wanted))

    def _wait_for_assignments(self, request: ClientRequest, wanted: AwaitAssignments) -> None:
        deadline_s, connection = self._requests.deadline_s(request), request.connection
        with self._requests.resting(request) as answer:
            self._assignments.wait(wanted, deadline_s, connection, answer, connection.owner)

    def each_second(self) -> None:
        self._assignments.look_after_long_polls()

    def forget(self, connection: Hashable) -> None:
        self._assignments.polls.forget(connection)

    def close(self) -> None:
        self._assignments.close()
