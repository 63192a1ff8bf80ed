"""Clients with certificates: they join, invite, revoke, and lose their own keys.

TLS is not simulated. What identity puts into the log is: join lines, keys, who asks, and new
authorities. Trackers judge a request as :mod:`tracker_raft.server` does, before the log decides
again.
"""

from __future__ import annotations

from functools import partial
from random import Random

from tests.sim.admissions import Admissions, Told
from tests.sim.cluster import SimCluster
from tests.sim.invariants import Watch
from tests.sim.operations import CLIENTS, content_of, draw_team_write
from tests.sim.workload import PAUSE_S, TEAM_SHARE, Call, SimClient
from tracker_raft.client.transport.request_session import RequestSession
from tracker_raft.errors import Forbidden, P2PError, Unsupported
from tracker_raft.identity import rights
from tracker_raft.identity.principal import AccessRole, Principal
from tracker_raft.protocol.access import Actor, AddToken, RenewKey, Revoke, UseToken
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.protocol.rollover import AdvanceRollover, BeginRollover, RolloverStep
from tracker_raft.raft.proposals.pending import NOWHERE, ReplyCallback
from tracker_raft.raft.replica import Replica
from tracker_raft.server.admin import unless_revoked
from tracker_raft.versions import SESSIONS_GUARDED

ADMISSION_SHARE = 0.2
HOST = "127.0.0.1"
REVOKED = "was revoked"


class CertifiedClient(SimClient):
    """Joins with a line that an operator handed out, and joins again when its key is revoked."""

    def __init__(
        self, cluster: SimCluster, watch: Watch, name: str, stop_s: float, admissions: Admissions
    ) -> None:
        super().__init__(cluster, watch, name, stop_s)
        self._admissions = admissions
        self._keys = 0
        self._joining: str | None = None
        """Its new key, until that has a certificate."""
        if name not in CLIENTS[1:]:  # an operator from the start, who is never revoked
            self.actor = Actor("operator", name, self._new_key(), HOST)

    def _new_key(self) -> str:
        self._keys += 1
        return content_of(f"key {self._keys} of {self.name}").hex()

    def _next(self) -> None:
        if self.actor is not None:
            super()._next()
            return
        if self.world.now_s < self.stop_s:
            if self._admissions.usable and not self._calls:
                self._joining = self._joining or self._new_key()
                self._begin(self._use_line(self._joining))
            self.world.after(self.world.random.uniform(*PAUSE_S), None, self._next)

    def _use_line(self, key: str) -> UseToken:
        line = self.world.random.choice(self._admissions.usable)
        return UseToken(line.token, key, self.name, HOST)

    def _new_call(self, operation: Operation, session: RequestSession | None) -> Call:
        return CertifiedCall(self, operation, session)

    # -- what it asks for --------------------------------------------------------------------------

    def _draw_write(self, random: Random) -> Operation:
        drawn, keys = random.random(), [*self._admissions.keys.values()]
        if drawn < ADMISSION_SHARE:
            return self._draw_admission(random, keys)
        if drawn < ADMISSION_SHARE + TEAM_SHARE and keys:
            return draw_team_write(random, keys)
        return self._draw_file_write(random)

    def _draw_admission(self, random: Random, keys: list[str]) -> Operation:
        """On who may connect: what operators ask for, and what anybody with a line may do."""
        assert self.actor is not None
        role, name, key, _ = self.actor
        usable = self._admissions.usable
        if usable and random.random() < 0.4:  # for one more machine, with the same line as others
            return self._use_line(self._new_key())
        if not self.actor.is_operator:
            return RenewKey(key, role, name)
        match random.randrange(8) if usable and keys else 0:
            case 0 | 1:
                token = content_of(f"line {self._step} of {self.name}")
                role = random.choice(("publisher", "publisher", "operator"))
                ttl_ms = random.choice((1_000, 900_000))
                return AddToken(token, role, uses=random.randint(1, 3), ttl_ms=ttl_ms)
            case 2 | 3 | 4:
                return Revoke(random.choice(keys))
            case 5 | 6:
                made = (content_of(f"{kind} {self._step} of {self.name}") for kind in ("t", "c"))
                members, urgent = self.watch.changes.voters, random.random() < 0.5
                return BeginRollover(*made, tuple(members), urgent)
            case _:
                newest = self._admissions.authorities or content_of("nothing")
                return AdvanceRollover(newest, RolloverStep.FINISH.value)

    # -- what it is told ---------------------------------------------------------------------------

    def finished(self, call: Call) -> None:
        super().finished(call)
        actor, operation, reply = call.actor, call.operation, call.reply
        if REVOKED in call.refusal or (reply and REVOKED in reply.get("message", "")):
            by = "a tracker" if reply is None else "the log"
            self.world.counts[f"a revoked key refused by {by}"] += 1
            if actor is not None and actor is self.actor:
                self.actor = self.session = None
        if reply is None:
            if call.refusal:
                self._drop_line(operation)
            return
        now_s, key = self.world.now_s, "" if actor is None else actor.key
        self._admissions.told.append(Told(call.asked_s, now_s, operation, reply, call.at, key))
        if "ok" not in reply:
            self.world.counts["a join line used up"] += "as often as it" in reply["message"]
            self._drop_line(operation)
            return
        match operation:
            # The lines for readers are made again and again, so nobody can count who used them.
            case AddToken(role=role) if role != "reader":
                self._admissions.lines.append(operation)
                self._admissions.usable.append(operation)
            case UseToken(key=new) if new == self._joining:
                self._joining, self._admissions.keys[self.name] = None, new
                self.actor = Actor(reply["ok"]["role"], self.name, new, HOST)
            case BeginRollover():
                self._admissions.authorities = operation.trackers

    def _drop_line(self, refused: Operation) -> None:
        """If this was an attempt to use one, it is not valid any more."""
        if isinstance(refused, UseToken):
            usable = self._admissions.usable
            usable[:] = [line for line in usable if line.token != refused.token]


class CertifiedCall(Call):
    """A write that the tracker judges by the certificate first."""

    judged = True

    def _propose(self, replica: Replica, deadline_s: float, sink: ReplyCallback) -> None:
        machine, operation = replica.machine, self.operation
        if machine.version < SESSIONS_GUARDED:
            raise Unsupported("the cluster version is too low for an identity; not run")
        if self.actor is not None:
            role, name, key, _ = self.actor
            if machine.is_revoked(key):
                raise Forbidden(f"the certificate of {name} {REVOKED}; not run")
            if operation.op in rights.LEAST_ROLE:
                rights.check(Principal(AccessRole(role), name, key), operation.op)
        if isinstance(operation, BeginRollover | AdvanceRollover):
            propose = partial(super()._propose, replica, deadline_s, sink)
            unless_revoked(replica, self.actor, deadline_s, sink, propose)
            return
        if not isinstance(operation, UseToken):
            super()._propose(replica, deadline_s, sink)
            return

        token = operation.token

        def current(error: P2PError | None) -> None:
            try:
                if error is not None:
                    raise error
                if replica.machine.role_of(token) is None:
                    raise Forbidden("the join line is not valid; not run")
                Call._propose(self, replica, deadline_s, sink)
            except P2PError as refusal:
                sink(refusal.to_wire(), NOWHERE)

        replica.read(Level.LINEARIZABLE, 0, deadline_s, current)
