"""What must happen now and then: each kind of fault, and each rare path of the code.

A campaign in which one of these never happened has proved nothing of it. Most are counted by
standing in front of a method while a run lasts, so nothing of it is in the product, and a method
that is renamed fails here.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest.mock import patch

from tests.sim.faults import DAMAGE, PROFILES
from tests.sim.members import KINDS
from tracker_raft.machine.access.role_requests import RoleRequestTable
from tracker_raft.machine.sessions import SessionTable
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.raft.election.policy import Elections
from tracker_raft.raft.engine import filters
from tracker_raft.raft.log.journal import SegmentJournal
from tracker_raft.raft.membership.members import Membership
from tracker_raft.raft.proposals.queue import ProposalQueue
from tracker_raft.raft.proposals.read_index import Reads
from tracker_raft.raft.snapshot.manager import SnapshotManager
from tracker_raft.raft.transport.durability_gate import DurabilityGate

When = Callable[..., bool]
"""Whether a call counts: takes what the method returned, then its arguments."""


def _always(returned: object, *args: object) -> bool:
    return True


def _true(returned: object, *args: object) -> bool:
    return bool(returned)


def _some(returned: object, queue: object, batch: list[object], *args: object) -> bool:
    return bool(batch)


def _waiting(returned: object, reads: Reads) -> bool:
    return bool(reads.waiting)


def _dropped(returned: filters.Filtered, *args: object) -> bool:
    return returned is filters.DROP


PATHS: dict[str, tuple[Any, str, When]] = {
    "a conflict in a log truncated": (SegmentJournal, "_drop_from", _always),
    "a log replaced by a snapshot": (SegmentJournal, "restart_at", _always),
    "a snapshot made": (SnapshotManager, "_made", _always),
    "a snapshot received": (SnapshotManager, "_came", _always),
    "an acknowledgement of another term dropped": (filters, "_acknowledgement", _dropped),
    "an acknowledgement held until the disk has it": (DurabilityGate, "must_wait", _true),
    "a reply given again": (SessionTable, "_again", _always),
    "a role request answered": (RoleRequestTable, "answer", _always),
    "a lease ended": (SwarmTable, "_end", _always),
    "a request for votes held": (Elections, "pre_vote_requested", _always),
    "a forwarded write tried again": (ProposalQueue, "_put_back", _some),
    "a read that outlives its leader": (Reads, "lost_leadership", _waiting),
}
MEMBER_PATHS: dict[str, tuple[Any, str, When]] = {
    "a change of the members truncated": (Membership, "cut", _true),
}
OTHERS = (
    "a read answered after a pause",
    "a read refused",
    "a lease renewed",
    "a write given up that did not happen",
    "a write in a session that was closed",
    "a torn batch cut off",
    "two nodes that lead in different terms",
    "a loop that waited for a disk when its machine stopped",
)
"""Counted where they happen in the simulation."""
DAMAGED = ("damage found at a start",)
IDENTIFIED = (
    "a join line used up",
    "a revoked key refused by a tracker",
    "a revoked key refused by the log",
    "new authorities in use",
)


def expected(*, damage: bool, members: bool, identity: bool) -> list[str]:
    """Everything that a campaign of this kind must have met."""
    faults = {kind for profile in PROFILES for kind in profile}
    names = [*PATHS, *OTHERS, *(f"fault: {kind}" for kind in sorted(faults))]
    if damage:
        names += [*DAMAGED, *(f"fault: {kind}" for kind in DAMAGE)]
    if members:
        names += [*MEMBER_PATHS, *(f"fault: {kind}" for kind in KINDS)]
    if identity:
        names += IDENTIFIED
    return names


@contextmanager
def counting(counts: Counter[str]) -> Iterator[None]:
    """Count :data:`PATHS` while the context lasts."""
    with ExitStack() as stack:
        for name, (owner, method, when) in (PATHS | MEMBER_PATHS).items():
            stack.enter_context(
                patch.object(owner, method, _counted(getattr(owner, method), name, when, counts))
            )
        yield


def _counted(
    genuine: Callable[..., Any], name: str, when: When, counts: Counter[str]
) -> Callable[..., Any]:
    def method(*args: Any, **more: Any) -> Any:
        returned = genuine(*args, **more)
        if when(returned, *args):
            counts[name] += 1
        return returned

    return method
