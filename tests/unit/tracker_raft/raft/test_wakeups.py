"""When a replica does what: what is asked for together is done together, what need not wait is done
at once, and what is due comes though nothing arrives. If a test here fails, a write takes rounds of
the loop that it does not need, or a deadline passes and nobody looks."""

from __future__ import annotations

import heapq
import math
from collections import deque
from collections.abc import Callable
from typing import Any

import pytest

from tracker_raft.raft.dispatch import step_needed
from tracker_raft.raft.election.timeout import ElectionTimeout
from tracker_raft.raft.wakeups import TIMER_FLOOR_S, StepKind, StepScheduler


class Call:
    def __init__(self, callback: Callable[..., object], args: tuple[Any, ...]) -> None:
        self.callback, self.args = callback, args
        self.cancelled = False

    def cancel(self) -> None:
        self.cancelled = True


class Clock:
    """A loop by hand."""

    def __init__(self) -> None:
        self.now_s = 100.0
        self.soon: deque[Call] = deque()
        self.later: list[tuple[float, int, Call]] = []
        self.timers = 0

    def time(self) -> float:
        return self.now_s

    def call_soon(self, callback: Callable[..., object], *args: Any) -> Call:
        self.soon.append(Call(callback, args))
        return self.soon[-1]

    def call_at(self, when: float, callback: Callable[..., object], *args: Any) -> Call:
        self.timers += 1
        call = Call(callback, args)
        heapq.heappush(self.later, (when, self.timers, call))
        return call

    def round(self) -> None:
        """What is asked for now is called, not what it asks for itself."""
        for _ in range(len(self.soon)):
            call = self.soon.popleft()
            call.callback(*call.args)

    def until(self, end_s: float) -> None:
        while self.later and self.later[0][0] <= end_s:
            when, _, call = heapq.heappop(self.later)
            self.now_s = max(self.now_s, when)
            if not call.cancelled:
                call.callback(*call.args)
        self.now_s = max(self.now_s, end_s)


class Story:
    """What was done, in order."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.done: list[str] = []
        self.errors: list[Exception] = []
        self.timeout = ElectionTimeout(0.2)
        self.then: Callable[[], None] = lambda: None
        """Done by whatever is done."""
        self.steps = StepScheduler(self.clock, self.timeout, self)

    def flush(self) -> None:
        self.note("flush")

    def move_log(self, now_s: float) -> None:
        self.note("log")

    def take_full_step(self, now_s: float) -> None:
        self.note("full")

    def failed(self, error: Exception) -> None:
        self.errors.append(error)

    def note(self, what: str) -> None:
        self.done.append(what)
        self.then()


@pytest.fixture
def story() -> Story:
    return Story()


# -- asked for -------------------------------------------------------------------------------------


def test_what_is_asked_for_in_one_round_is_done_once_and_the_highest(story: Story) -> None:
    """Broken: group commit is gone, or an election waits because operations came first."""
    story.steps.request(StepKind.FLUSH)
    story.steps.request(StepKind.LOG)
    story.steps.request(StepKind.LOG)
    assert story.done == [], "more may arrive in this round"
    story.clock.round()
    assert story.done == ["log"]
    story.steps.request(StepKind.LOG)
    story.steps.kick()
    story.steps.request(StepKind.FLUSH)
    story.steps.request(StepKind.NOTHING)
    story.clock.round()
    assert story.done == ["log", "full"]
    assert len(story.clock.soon) == 0


def test_what_is_asked_for_by_what_is_done_comes_in_the_next_round(story: Story) -> None:
    """Broken: a step that asks for more starves the sockets, or what it asks for is lost."""

    def ask_again() -> None:
        story.then = lambda: None
        story.steps.request(StepKind.LOG)

    story.then = ask_again
    story.steps.kick()
    story.clock.round()
    assert story.done == ["full"]
    story.clock.round()
    assert story.done == ["full", "log"]


def test_what_is_done_at_once_is_not_done_again(story: Story) -> None:
    """Broken: an acknowledgement waits a round of the loop, or its flush is done twice."""
    story.steps.at_once(StepKind.FLUSH)
    assert story.done == ["flush"]
    story.steps.request(StepKind.FLUSH)
    story.steps.at_once(StepKind.LOG)
    assert story.done == ["flush", "log"]
    story.clock.round()
    assert story.done == ["flush", "log"], "work flushes as well"
    story.steps.request(StepKind.FLUSH)
    story.clock.round()
    assert story.done == ["flush", "log", "flush"]


@pytest.mark.parametrize(("asked", "at_once"), [("LOG", "LOG"), ("FULL", "LOG")])
def test_what_is_to_wait_for_others_is_not_done_before_them(
    story: Story, asked: str, at_once: str
) -> None:
    """Broken: with many clients each acknowledgement makes an entry of its own of what waits."""
    story.steps.request(StepKind[asked])
    story.steps.at_once(StepKind[at_once])
    assert story.done == []
    story.clock.round()
    assert story.done == [asked.lower()]


def test_what_was_asked_for_can_be_done_early_and_is_not_done_again(story: Story) -> None:
    """Broken: consensus waits for a round of the clients, or does the same work twice."""
    story.steps.do_requested()
    assert story.done == []
    story.steps.request(StepKind.LOG)
    story.steps.do_requested()
    assert story.done == ["log"]
    story.clock.round()
    assert story.done == ["log"]


def test_a_step_that_fails_is_the_last(story: Story) -> None:
    """Broken: a node goes on in a state that nobody knows."""

    def fails() -> None:
        raise ValueError("a defect")

    story.then = fails
    story.steps.at_once(StepKind.LOG)
    assert [str(error) for error in story.errors] == ["a defect"]
    story.steps.kick()
    story.steps.at_once(StepKind.FLUSH)
    story.steps.fail(ValueError("another one"))
    story.clock.round()
    assert (story.done, len(story.errors)) == (["log"], 1)


# -- due -------------------------------------------------------------------------------------------


def test_what_is_due_comes_by_itself_and_not_before(story: Story) -> None:
    """Broken: a leader that nobody asks anything gives no sign of life, and is replaced."""
    now_s = story.clock.now_s
    story.steps.full_step_due(now_s + 1.0, now_s)
    story.steps.log_step_due(now_s + 0.3, now_s)
    story.clock.until(now_s + 0.3)
    assert story.done == []
    story.clock.until(now_s + 0.3 + TIMER_FLOOR_S)
    assert story.done == ["log"]


def test_what_is_due_at_one_moment_is_one_step(story: Story) -> None:
    """Broken: an idle node wakes up twice for each sign of life."""
    now_s = story.clock.now_s
    story.steps.full_step_due(now_s + 1.0, now_s)
    story.steps.log_step_due(now_s + 1.0005, now_s)
    story.steps.log_step_due(now_s + 0.9995, now_s)
    story.clock.until(now_s + 1.01)
    assert story.done == ["full"]


def test_a_deadline_that_moved_on_costs_no_step_and_no_new_timer(story: Story) -> None:
    """Broken: each write sets a timer and takes one back, or makes a step a moment later."""
    now_s = story.clock.now_s
    story.steps.full_step_due(now_s + 1.0, now_s)
    for number in range(1, 100):
        story.steps.log_step_due(now_s + 0.01 * number, now_s)
    assert story.clock.timers == 2
    story.clock.until(now_s + 0.9)
    assert (story.done, story.clock.timers) == ([], 3), "it was set again once"
    story.clock.until(now_s + 0.995)
    assert story.done == ["log"]


def test_a_full_step_sets_one_timer(story: Story, monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: each heartbeat of an idle leader sets a timer, cancels it and sets another."""
    timers, call_at = [], story.clock.call_at

    def renew() -> None:
        now_s = story.clock.time()
        story.steps.log_step_due(now_s + 0.0501, now_s)
        story.steps.full_step_due(now_s + 0.05, now_s)

    story.then = renew
    renew()
    monkeypatch.setattr(story.clock, "call_at", lambda *call: timers.append(call) or call_at(*call))
    story.clock.until(story.clock.time() + 0.52)
    assert story.done == ["full"] * 10 and len(timers) == 10


def test_what_is_due_while_something_is_asked_for_is_done_with_it(story: Story) -> None:
    """Broken: a busy node never looks at its elections, because there is always work before."""
    now_s = story.clock.now_s
    story.steps.full_step_due(now_s + 0.1, now_s)
    story.clock.now_s = now_s + 0.2
    story.steps.request(StepKind.FLUSH)
    story.clock.until(now_s + 0.2)
    assert story.done == []
    story.clock.round()
    assert story.done == ["full"]


def test_a_stopped_replica_does_nothing_that_is_due(story: Story) -> None:
    """Broken: a closed node is called by its timer."""
    now_s = story.clock.now_s
    story.steps.full_step_due(now_s + 0.1, now_s)
    story.steps.kick()
    story.steps.stop()
    story.clock.round()
    story.clock.until(now_s + 1.0)
    assert story.done == []


def test_a_loop_that_comes_round_late_is_noticed(story: Story) -> None:
    """Broken: a node that stood still takes the others for dead."""
    now_s = story.clock.now_s
    story.steps.full_step_due(now_s + 0.1, now_s)
    story.clock.until(now_s + 0.1 + TIMER_FLOOR_S)
    assert story.timeout.late_s < 0.01
    story.steps.full_step_due(now_s + 0.2, now_s + 0.1)
    story.clock.now_s = now_s + 0.9
    story.clock.until(now_s + 0.9)
    assert story.timeout.late_s > 0.6
    for _ in range(12):
        story.steps.request(StepKind.LOG)
        story.clock.now_s += 0.3
        story.clock.round()
    assert story.timeout.lateness_s(story.clock.now_s) > 0.2


def test_nothing_is_due_for_ever_and_that_is_no_timer_for_now(story: Story) -> None:
    """Broken: a node that waits to be made a member spins."""
    story.steps.full_step_due(math.inf, story.clock.now_s)
    story.clock.until(story.clock.now_s + 1000.0)
    assert story.done == []


# -- what a message asks for -----------------------------------------------------------------------


@pytest.mark.parametrize(
    ("message", "ask"),
    [
        ({"type": "append_entries"}, StepKind.NOTHING),
        ({"type": "next_node_idx", "reset": False}, StepKind.NOTHING),
        ({"type": "next_node_idx", "reset": True}, StepKind.FULL),
        ({"type": "probe"}, StepKind.NOTHING),
        ({"type": "forward"}, StepKind.LOG),
        ({"type": "answered"}, StepKind.LOG),
        ({"type": "read_at"}, StepKind.LOG),
        ({"type": "request_vote"}, StepKind.FULL),
        ({"type": "members"}, StepKind.FULL),
        ({"type": ["append_entries"]}, StepKind.FULL),
        ({}, StepKind.FULL),
    ],
)
def test_a_message_asks_for_what_it_needs(message: dict[str, Any], ask: StepKind) -> None:
    """Broken: each sign of life makes a step, or a vote waits for the next deadline."""
    assert step_needed(message) is ask
