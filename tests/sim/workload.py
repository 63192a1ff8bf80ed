"""Clients of a simulated cluster.

They use every operation, with request sessions and several writes at once. Most do not take "I do
not know" for an answer before their deadline.
"""

from __future__ import annotations

import itertools
from random import Random
from typing import Any

from tests.sim.cluster import SimCluster, SimNode
from tests.sim.history import Acknowledged, Read, result_of
from tests.sim.invariants import Watch
from tests.sim.operations import (
    actor_of,
    draw_read,
    draw_team_read,
    draw_team_write,
    draw_write,
)
from tests.sim.origins import OriginReader
from tests.sim.pushes import Pusher
from tests.sim.switches import Switcher
from tests.sim.violations import Rule, Violation
from tests.sim.world import Process
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.request_session import RequestSession
from tracker_raft.errors import P2PError
from tracker_raft.machine.operations import OUTSIDE_SESSIONS
from tracker_raft.origins.protocol.operations import BindOrigin
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.batches import PublishMany
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.protocol.sessions import CloseSession, OpenSession
from tracker_raft.raft.proposals.pending import Position, Reply, ReplyCallback, opened
from tracker_raft.raft.replica import Replica

ATTEMPT_S = 0.7
DEADLINE_S = 6.0
MARGIN_S = 0.1
"""A tracker is given less time than its client waits, as by the real client."""
HOP_S = (0.0001, 0.0005)
PAUSE_S = (0.0, 0.08)
SLACK_S = 1.0
NOT_RUN = ("no_leader", "busy", "shutting_down", "unsupported")
"""From a tracker itself: this attempt did not happen."""
WINDOW = 256
TEAM_SHARE = 0.25


class SimClient:
    """One client, at whichever node answers."""

    def __init__(
        self,
        cluster: SimCluster,
        watch: Watch,
        name: str,
        stop_s: float,
        *,
        identified: bool = False,
    ) -> None:
        """``identified``: it has a certificate, and also uses what needs one."""
        self.actor: Actor | None = actor_of(name) if identified else None
        self.cluster = cluster
        self.world = cluster.world
        self.watch = watch
        self.name = name
        self.stop_s = stop_s
        self.session: RequestSession | None = None
        self.closed: set[int] = set()
        """Sessions that it asked to close."""
        self.outcomes = {"ok": 0, "refused": 0, "unknown": 0}
        self._at_once = self.world.random.choice((1, 1, 4))
        """Writes under way at a time."""
        self._seen = 0
        """The newest index that it was shown."""
        self._steps = itertools.count()
        self._step = 0
        self._published = 0
        """Versions of its newest file that it asked for."""
        self._origins = OriginReader(name, watch.bound)
        self._pusher = Pusher(name, self.world.seed)
        self._switcher = Switcher(name, self.world.seed)
        self._calls: set[Call] = set()
        self.world.after(self.world.random.uniform(0, 0.05), None, self._next)

    def _next(self) -> None:
        if self.world.now_s >= self.stop_s:
            return
        random = self.world.random
        drawn = random.random()
        if drawn < 0.25:
            self._read()
        elif len(self._calls) >= self._at_once:
            pass
        elif self.session is None:
            self._begin(OpenSession())
        elif drawn < 0.26:
            self.closed.add(self.session.session)
            self._begin(CloseSession(self.session.session))
        elif drawn < 0.28:
            self._renew()
        else:
            self._step = next(self._steps)
            operation = self._draw_write(random)
            if isinstance(operation, Publish) and operation.replace:
                self._published += 1
            self._begin(operation)
        self.world.after(random.uniform(*PAUSE_S), None, self._next)

    def _draw_write(self, random: Random) -> Operation:
        if self.actor is not None and random.random() < TEAM_SHARE:
            return draw_team_write(random)
        return self._draw_file_write(random)

    def _draw_file_write(self, random: Random) -> Operation:
        if about_origins := self._origins.draw(random, self._step):
            return about_origins
        drawn = draw_write(random, self.name, self._step)
        return self._pusher.draw(self._step) or self._switcher.draw(self._step) or drawn

    # -- writes ------------------------------------------------------------------------------------

    def _begin(self, operation: Operation) -> None:
        session = None if operation.op in OUTSIDE_SESSIONS else self.session
        call = self._new_call(operation, session)
        self._calls.add(call)
        call.attempt()

    def _new_call(self, operation: Operation, session: RequestSession | None) -> Call:
        return Call(self, operation, session)

    def finished(self, call: Call) -> None:
        """``call`` has its answer, or is given up."""
        self._calls.discard(call)
        reply, operation = call.reply, call.operation
        session = call.session
        if session is not None:
            session.answered(call.seq)
        if reply is None:
            if not call.may_have_run:
                if session is not None:
                    number = session.session, call.seq
                    self.watch.history.refused[number] = f"{self.name} {operation}"
                self.world.counts["a write given up that did not happen"] += 1
                self.outcomes["refused"] += 1
            else:
                self.outcomes["unknown"] += 1
            return
        self._seen = max(self._seen, call.at[0])
        if reply.get("error") == "session_expired":
            assert session is not None
            if session.session not in self.closed:
                raise Violation(Rule.EXPIRED, f"{self.name} {operation}: {reply['message']}")
            self.world.counts["a write in a session that was closed"] += 1
        self.outcomes["ok" if "ok" in reply else "refused"] += 1
        self._origins.told(operation, reply)
        self._pusher.told(operation, reply)
        self._switcher.told(operation, reply)
        number = 0 if session is None else session.session
        asked, what = (number, call.seq, operation.op), f"{self.name} {operation}"
        self.watch.acknowledged.append(
            Acknowledged(call.asked_s, self.world.now_s, reply, call.at, what, asked)
        )
        if "ok" in reply:
            self._check(operation, reply["ok"])
        match operation:
            case OpenSession() if self._may_use(call) and "ok" in reply:
                self.session = RequestSession(reply["ok"]["session"], WINDOW)
            case CloseSession() if self.session is session:
                self.session = None

    def _may_use(self, opened: Call) -> bool:
        """Whether it lacks a session, and the new one is of its present key."""
        return self.session is None and opened.actor == self.actor

    def _check(self, operation: Operation, reply: dict[str, Any]) -> None:
        """No two steps publish the same, so what was there already was run before."""
        match operation:
            case Publish(replace=False) if not reply["created"]:
                raise Violation(
                    Rule.RAN_TWICE, f"{operation.name} is published once, and was there"
                )
            case BindOrigin() if not reply["created"]:
                raise Violation(Rule.RAN_TWICE, f"{operation.name} is bound once, and was already")
            case PublishMany() if reply["unchanged"]:
                raise Violation(Rule.RAN_TWICE, f"{operation.names} are published once")
            case Publish(replace=True) if reply["file"]["version"] > self._published:
                raise Violation(
                    Rule.RAN_TWICE,
                    f"{operation.name} is at version {reply['file']['version']}, {self._published} "
                    f"were published",
                )

    # -- reads and renewals ------------------------------------------------------------------------

    def _read(self) -> None:
        """At any node that runs: one that stands still finds the read when it goes on."""
        up = [node for node in self.cluster.nodes.values() if node.up and node.replica]
        if up:
            bound = self.watch.bound
            level, operation = draw_read(self.world.random, self.name, self._step, bound)
            operation = self._switcher.draw_read() or operation
            if self.actor is not None and self.world.random.random() < TEAM_SHARE:
                operation = draw_team_read(self.world.random)
            self.read(self.world.random.choice(up), level, operation)

    def read(self, node: SimNode, level: Level, operation: Operation) -> None:
        """What it returns goes into the history."""
        asked_s, seen, actor = self.world.now_s, self._seen, self.actor
        replica, process = node.replica, node.process
        assert replica is not None and process is not None
        stands_still = process.paused

        def done(error: P2PError | None) -> None:
            counts = self.world.counts
            if error is not None:
                counts["a read refused"] += 1
                return
            machine = replica.machine
            result, index = result_of(machine, operation, actor), machine.applied
            least = seen if level is Level.SESSION else 0
            what = f"{self.name} {level} {operation} at {node.node}"
            read = Read(asked_s, index, least, level, operation, result, what, actor)
            self.watch.history.reads.append(read)
            counts["a read answered after a pause"] += stands_still
            # Shown when the answer arrives; what is asked meanwhile was not shown it.
            self.world.after(self.world.random.uniform(*HOP_S), None, self._shown, index)

        def ask() -> None:
            replica.read(level, seen, process.time() + ATTEMPT_S, done)

        self.world.after(self.world.random.uniform(*HOP_S), process, ask)

    def _shown(self, index: int) -> None:
        self._seen = max(self._seen, index)

    def _renew(self) -> None:
        node = self.some_node()
        if node is not None and node.process is not None:
            node.process.run(node.renew, self.name)

    def some_node(self) -> SimNode | None:
        """One that answers."""
        up = [node for node in self.cluster.nodes.values() if node.answers and node.replica]
        return self.world.random.choice(up) if up else None


class Call:
    """One write until it is answered, given up, or its deadline is over."""

    judged = False
    """Whether a tracker may refuse it for who asks."""

    def __init__(
        self, client: SimClient, operation: Operation, session: RequestSession | None
    ) -> None:
        self.client = client
        self.operation = operation
        self.session = session
        self.actor = client.actor
        """Who asks."""
        self.seq = 0 if session is None else session.take(Deadline(DEADLINE_S))
        self.asked_s = client.world.now_s
        self.reply: dict[str, Any] | None = None
        """None: it has no answer from the log."""
        self.at = (0, 0)
        self.may_have_run = False
        """Some attempt of it may have been run."""
        self.refusal = ""
        """What the tracker said that refused it without asking the log."""
        self._gives_up = client.world.random.random() < 0.2
        """At the first word that it did not happen."""
        self._attempts = 0
        self._over = False

    def attempt(self) -> None:
        world = self.client.world
        if world.now_s >= self.asked_s + DEADLINE_S:
            self._finish(None, (0, 0))
            return
        self._attempts += 1
        number = self._attempts
        node = self.client.some_node()
        if node is None or node.process is None or node.replica is None:
            world.after(0.05, None, self._again, number)
            return
        process, replica = node.process, node.replica
        world.after(world.random.uniform(*HOP_S), process, self._submit, process, replica, number)
        world.after(ATTEMPT_S, None, self._lost, number)

    def _submit(self, process: Process, replica: Replica, number: int) -> None:
        answered = [False]

        def sink(packed: Reply, at: Position) -> None:
            reply = opened(packed)
            if answered[0]:
                raise Violation(
                    Rule.NO_ANSWER, f"{self.operation} was answered twice by one attempt"
                )
            answered[0] = True
            hop_s = self.client.world.random.uniform(*HOP_S)
            self.client.world.after(hop_s, None, self._told, number, reply, at)

        deadline_s = process.time() + ATTEMPT_S - MARGIN_S
        try:
            self._propose(replica, deadline_s, sink)
        except P2PError as error:
            sink(error.to_wire(), (0, 0))
        process.call_at(deadline_s + SLACK_S, self._check_soon, process, replica, answered)

    def _propose(self, replica: Replica, deadline_s: float, sink: ReplyCallback) -> None:
        """May raise a refusal."""
        replica.submit(self._packed(), deadline_s, sink, op=self.operation.op)

    def _packed(self) -> bytes:
        if self.session is None:
            is_opened = self.actor is not None and isinstance(self.operation, OpenSession)
            by = {"by": self.actor} if is_opened else {}
            return pack_operation(0, 0, 0, {**self.operation.to_wire(), **by})
        low = min(self.session.low(), self.seq)  # a late attempt may find it answered
        return pack_operation(self.session.session, self.seq, low, self.operation.to_wire())

    def _check_soon(self, process: Process, replica: Replica, answered: list[bool]) -> None:
        """A process that stood still gets a moment to do what it missed."""
        process.call_at(process.time() + SLACK_S / 4, self._check_answered, replica, answered)

    def _check_answered(self, replica: Replica, answered: list[bool]) -> None:
        if not answered[0] and not replica._closed:
            raise Violation(
                Rule.NO_ANSWER, f"{self.operation}: none {SLACK_S} s after its deadline"
            )

    def _lost(self, number: int) -> None:
        """No answer came in time."""
        if not self._over and number == self._attempts:
            self.may_have_run = True
            self.attempt()

    def _again(self, number: int) -> None:
        if not self._over and number == self._attempts:
            self.attempt()

    def _told(self, number: int, reply: dict[str, Any], at: tuple[int, int]) -> None:
        if self._over or number != self._attempts:
            return
        word = reply.get("error")
        if word == "outcome_unknown":
            self.may_have_run = True
            if at != (0, 0):  # the log itself cannot tell any more
                self._finish(None, at)
                return
        elif at != (0, 0):
            self._finish(reply, at)
            return
        elif word == "forbidden" and self.judged:
            self.refusal = reply["message"]
        elif word not in NOT_RUN:
            raise Violation(Rule.NO_ANSWER, f"{self.operation}: {reply} of no entry")
        if self.refusal or word == "unsupported" or (self._gives_up and not self.may_have_run):
            self._finish(None, at)
            return
        self._attempts += 1  # a time-out of the attempt that was answered says nothing more
        self.client.world.after(0.01, None, self._again, self._attempts)

    def _finish(self, reply: dict[str, Any] | None, at: tuple[int, int]) -> None:
        self._over = True
        self.reply, self.at = reply, at
        self.client.finished(self)
