"""An entry holds a bounded amount of work, whatever its operations are."""

from collections import Counter
from contextlib import suppress

import pytest

from tracker_raft.config import RaftTiming
from tracker_raft.errors import Busy
from tracker_raft.machine import LOG_OPERATIONS, TrackerMachine
from tracker_raft.protocol.commands import COSTS
from tracker_raft.protocol.costs import SMALL
from tracker_raft.raft.proposals.queue import ProposalQueue

BUDGET = RaftTiming().together_bytes


def new_queue(names):
    machine = TrackerMachine()
    machine.placements.rollouts.current.all.update(dict.fromkeys(range(names)))
    return ProposalQueue(pending_max=5000, operation_bytes_max=BUDGET, work_of=machine.work_of)


@pytest.mark.parametrize(
    ("op", "size", "names", "least", "most"),
    [
        ("publish", 100, 20, 600, 700),
        ("report_switch", 150, 20, 10, 20),
        ("report_copies", 150, 1, 8, 20),
        ("report_copies", 1000, 20, 1, 3),
        ("register_agent", 150, 500, 1, 1),
        ("join_many", 3500, 0, 1, 2),
        ("place", 50, 0, 1, 2),
    ],
)
def test_the_operations_of_one_entry(op, size, names, least, most):
    queue = new_queue(names)
    for _ in range(900):
        queue.add(bytes(size), 9.0, print, op=op)
    assert least <= len(queue.take(BUDGET)) <= most


def test_a_forwarded_batch_counts_each_of_its_operations():
    queue, kinds = new_queue(20), ["report_copies"] * 3 + ["publish"]
    for _ in range(5):
        queue.add_batch(bytes(400), 4, 9.0, print, kinds=kinds)
    assert len(queue.take(BUDGET)) == 1


def test_each_cost_belongs_to_an_operation():
    assert {op for op, cost in COSTS.items() if cost != SMALL} - LOG_OPERATIONS == {""}


def test_renewals_go_before_all_other_writes():
    queue = new_queue(1)
    for op in "report_copies", "join", "renew":
        queue.add(op.encode(), 9.0, print, op=op)
    assert [one.op for one in queue.take(BUDGET)] == ["renew", "report_copies", "join"]


def test_a_fleet_s_reports_leave_room_for_a_rollback():
    queue, taken = new_queue(1), Counter()
    for op in ["report_switch"] * 1500 + ["tag"] * 500:
        with suppress(Busy):
            queue.add(b"x", 9.0, print, op=op)
            taken[op] += 1
    assert taken == {"report_switch": 1000, "tag": 250}
