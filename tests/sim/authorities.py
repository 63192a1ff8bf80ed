"""What trackers with identity log by themselves: their certificates, steps towards new authorities,
and who asked for a change that is no operation of the log.

As :mod:`tracker_raft.server.own_certificate`, :mod:`tracker_raft.server.authorities` and
:mod:`tracker_raft.server.admin` do it, but without files: whoever may have the keys of new
authorities has them at once.
"""

from __future__ import annotations

import itertools
from contextlib import suppress
from functools import partial

from tests.sim.admissions import Admissions, Told
from tests.sim.cluster import SimCluster, SimNode
from tests.sim.operations import content_of
from tracker_raft.errors import P2PError
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import AccessRole, Actor, RenewKey
from tracker_raft.protocol.audit import NOTE_ID_BYTES, NoteAction
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.rollover import AdvanceRollover, RolloverStep
from tracker_raft.raft.proposals.pending import Position, Reply, opened
from tracker_raft.raft.replica import Replica
from tracker_raft.versions import SESSIONS_GUARDED

LOOK_S = 0.3
SUBMIT_S = 1.0


class CertifiedTrackers:
    """All trackers of a run, as long as their processes live."""

    def __init__(self, cluster: SimCluster, admissions: Admissions) -> None:
        self._world = cluster.world
        self._admissions = admissions
        self._notes = itertools.count()
        cluster.started = self._start

    def _start(self, node: SimNode) -> None:
        assert node.process is not None
        node.process.call_at(node.process.time() + LOOK_S, self._look, node)

    def _look(self, node: SimNode) -> None:
        replica, process = node.replica, node.process
        assert replica is not None and process is not None
        process.call_at(process.time() + LOOK_S, self._look, node)
        if replica.machine.version < SESSIONS_GUARDED:
            return
        for operation in due(replica, node.node, content_of(node.storage_id).hex()):
            self._submit(node, operation)
        asker = Actor("operator", "somebody", content_of("somebody").hex(), "127.0.0.1")
        number = next(self._notes)
        note_id = content_of(f"note {number}")[:NOTE_ID_BYTES]
        self._submit(node, NoteAction(asker, "add_node", f"m{number}", note_id))

    def _submit(self, node: SimNode, operation: Operation) -> None:
        replica, process = node.replica, node.process
        assert replica is not None and process is not None
        asked_s = self._world.now_s
        answered = partial(self._answered, asked_s, operation)
        with suppress(P2PError):
            packed = pack_operation(0, 0, 0, operation.to_wire())
            deadline_s = process.time() + SUBMIT_S
            replica.submit(packed, deadline_s, answered, own=True, op=operation.op)

    def _answered(self, asked_s: float, operation: Operation, reply: Reply, at: Position) -> None:
        if at == (0, 0):
            return
        key = operation.by.key if isinstance(operation, NoteAction) else ""
        if isinstance(operation, AdvanceRollover) and not operation.key:
            self._world.counts["new authorities in use"] += "ok" in opened(reply)
        told = Told(asked_s, self._world.now_s, operation, opened(reply), at, key)
        self._admissions.told.append(told)


def due(replica: Replica, node: str, key: str) -> list[Operation]:
    """What the tracker ``node`` has to log."""
    machine: TrackerMachine = replica.machine
    if not machine.key_left_ms(key):
        return [RenewKey(key, AccessRole.TRACKER.value, node)]
    wanted = machine.rollover.last
    if wanted is None or wanted.issued_ms:
        return []
    steps: list[Operation] = []
    if key not in wanted.holders.split() and machine.rollover.may_hold(node, key):
        steps.append(AdvanceRollover(wanted.trackers, RolloverStep.HOLD.value, key))
    members = [one.node for one in replica.membership.in_force.members]
    if replica.leads and not machine.rollover.lacking(members):
        steps.append(AdvanceRollover(wanted.trackers, RolloverStep.ISSUE.value))
    return steps
