"""The leader's part: which operations go into one entry, and when it leaves."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, cast

import pytest

from tracker_raft.config import RaftTiming
from tracker_raft.machine import Applied, TrackerMachine
from tracker_raft.protocol.entries import pack_operation, unpack_entry
from tracker_raft.raft.engine.engine import FAIL_REASON, Engine
from tracker_raft.raft.interfaces import Links
from tracker_raft.raft.proposals.proposer import GATHER_MAX, GATHER_S, Proposer
from tracker_raft.raft.proposals.queue import ProposalQueue
from tracker_raft.versions import NEWEST


class Log:
    """Stands where the engine is: takes entries, and commits the oldest when told to."""

    applies_more = False

    def __init__(self) -> None:
        self.members: dict[str, Any] = {}
        self.entries: list[bytes] = []
        self._waiting: list[Callable[[Any, int], None]] = []

    def propose(self, entry: bytes, callback: Callable[[Any, int], None]) -> None:
        self.entries.append(entry)
        self._waiting.append(callback)

    def commit(self) -> None:
        entry = self.entries[-len(self._waiting)]
        replies = tuple({"ok": {}} for _ in unpack_entry(entry).operations)
        self._waiting.pop(0)((len(self.entries), Applied(replies)), FAIL_REASON.SUCCESS)


class Desk:
    """A proposer and what waits for it. ``sizes``: operations of each entry."""

    def __init__(self) -> None:
        self.log = Log()
        self.queue = ProposalQueue(pending_max=10_000, operation_bytes_max=10_000)
        machine = TrackerMachine()
        machine.features.version = NEWEST  # as far as it goes, so no entry says so
        engine, links = cast(Engine, self.log), cast(Links, None)
        self.now_s = 0.0
        host: Any = SimpleNamespace(machine=machine)
        together_bytes = RaftTiming().together_bytes
        self.proposer = Proposer(
            engine, self.queue, host, links, together_bytes, lambda: self.now_s
        )
        self.proposer.begin(0.0)

    def write(self, count: int = 1) -> None:
        for _ in range(count):
            packed = pack_operation(1, 1, 1, {"op": "leave", "peer": "p", "content": b""})
            self.queue.add(packed, 60.0, lambda reply, at: None, own=True)

    def step(self, now_s: float) -> None:
        self.now_s = now_s
        if len(self.queue.waiting) and not self.proposer.gathers(now_s):
            self.proposer.propose(now_s)

    @property
    def sizes(self) -> list[int]:
        return [len(unpack_entry(entry).operations) for entry in self.log.entries]


@pytest.fixture
def desk() -> Desk:
    return Desk()


def test_a_lone_operation_leaves_at_once(desk: Desk) -> None:
    """Broken: whoever writes alone waits for company that does not come."""
    desk.write()
    desk.step(1.0)
    assert desk.sizes == [1]
    assert not desk.proposer.gathers(1.0 + GATHER_S)


def test_what_comes_while_an_entry_is_under_way_is_one_entry(desk: Desk) -> None:
    """Broken: every step of a busy leader is an entry of its own, which costs all trackers a
    seventh of what they can do."""
    desk.write()
    desk.step(1.0)
    for step in range(5):
        desk.write(3)
        desk.step(1.0 + step * GATHER_S / 10)
    assert desk.sizes == [1]
    desk.log.commit()
    desk.step(1.0 + GATHER_S / 2)
    assert desk.sizes == [1, 15]


def test_a_slow_link_is_not_waited_for(desk: Desk) -> None:
    """Broken: across long links there is one entry in a round trip, and every operation waits."""
    desk.write()
    desk.step(1.0)
    desk.write()
    desk.step(1.0 + GATHER_S / 2)
    assert desk.sizes == [1]
    assert desk.proposer.gathered_s == pytest.approx(1.0 + GATHER_S)
    desk.step(desk.proposer.gathered_s)
    assert desk.sizes == [1, 1]


def test_many_operations_do_not_wait(desk: Desk) -> None:
    """Broken: entries grow beyond what one sync and one message take well."""
    desk.write()
    desk.step(1.0)
    desk.write(GATHER_MAX)
    desk.step(1.0)
    assert desk.sizes == [1, GATHER_MAX]


def test_what_waited_long_is_several_entries(desk: Desk) -> None:
    """Broken: under overload a second's operations are one entry; while it is applied no tracker
    hears another, and they elect a leader."""
    desk.write(5_000)
    desk.step(1.0)
    assert sum(desk.sizes) == 5_000
    assert len(desk.sizes) > 2
    assert max(map(len, desk.log.entries)) < 70_000


def test_a_slow_write_is_logged_with_its_parts(
    desk: Desk, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: nobody can say whether the queue, the disks or the state machine was slow."""
    caplog.set_level("INFO")
    packed = pack_operation(52, 3, 1, {"op": "leave", "peer": "p", "content": b""})
    for since_s in (1.0, 9.9):
        desk.queue.add(packed, 60.0, lambda reply, at: None, since_s=since_s)
        desk.step(since_s + 0.25)
        desk.now_s = desk.proposer.step_s = since_s + 0.3
        desk.now_s += 0.5 if since_s == 1.0 else 0.0
        desk.log.commit()
    assert caplog.messages == [
        "request 52/3: leave took 0.800 s, as the leader: queue 0.250, commit 0.050, apply 0.500"
    ]


def test_a_write_that_comes_after_its_deadline_is_no_failure_of_the_log_lines(
    desk: Desk, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: a disk that hangs for longer than a client waits looks like a defect."""
    caplog.set_level("INFO")
    packed = pack_operation(52, 3, 1, {"op": "leave", "peer": "p", "content": b""})
    for deadline_s in (5.0, 60.0):
        desk.queue.add(packed, deadline_s, lambda reply, at: None, since_s=1.0)
    desk.step(1.0)
    desk.queue.expire(9.0)
    desk.now_s = desk.proposer.step_s = 9.0
    desk.log.commit()
    assert caplog.messages == [
        "request 52/3: leave took 8.000 s, as the leader: queue 0.000, commit 8.000, apply 0.000"
    ]


def test_nothing_is_proposed_while_entries_wait_to_be_applied(desk):
    desk.write()
    desk.step(0.0)
    desk.log.applies_more = True
    desk.write(9000)
    desk.step(1.0)
    assert desk.sizes == [1]
    desk.log.applies_more = False
    desk.step(1.0)
    assert len(desk.sizes) == 1 + 4
