"""An entry holds a bounded amount of work, whatever its operations are."""

from collections import Counter
from contextlib import suppress

import pytest
from proposals_driver import Tracker

from tracker_raft.errors import Busy
from tracker_raft.machine.operations import LOG_OPERATIONS
from tracker_raft.protocol.costs import SMALL
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.protocol.operation_list import COSTS


def leader(names):
    """A leader in whose cluster ``names`` references are placed."""
    tracker = Tracker().lead()
    tracker.machine.placements.rollouts.current.all.update(dict.fromkeys(range(names)))
    return tracker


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
def test_the_operations_of_one_entry(op, size, names, least, most) -> None:
    tracker = leader(names)
    tracker.write(*["x" * (size - 22)] * 900, op=op)
    tracker.step()
    assert least <= len(tracker.entries[0]) <= most


def test_a_forwarded_batch_counts_each_of_its_operations() -> None:
    tracker = leader(20)
    kinds = ["report_copies"] * 3 + ["publish"]
    for _ in range(5):
        tracker.receive_writes("n2", *(pack_operation(7, 1, 1, {"op": op}) for op in kinds))
    tracker.step()
    assert tracker.entries[0] == kinds


def test_each_cost_belongs_to_an_operation():
    assert {op for op, cost in COSTS.items() if cost != SMALL} - LOG_OPERATIONS == {""}


def test_renewals_go_before_all_other_writes() -> None:
    tracker = leader(1)
    for op in "report_copies", "join", "renew":
        tracker.write(op, op=op)
    tracker.step()
    assert tracker.entries == [["renew", "report_copies", "join"]]


def test_a_fleet_s_reports_leave_room_for_a_rollback() -> None:
    tracker, taken = leader(1), Counter()
    for op in ["report_switch"] * 1500 + ["tag"] * 500:
        with suppress(Busy):
            tracker.write("x", op=op)
            taken[op] += 1
    assert taken == {"report_switch": 1000, "tag": 250}
