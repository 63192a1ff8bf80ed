"""Scopes, loops and shared jobs."""

import threading
from concurrent.futures import Future

import pytest
from virtual_runner import VirtualRunner
from waiting import LIMIT_S

from peer.tasks import Cancel, Job, Jobs, Pool, Scope, Slots, result_of
from peer.tasks.scope import RETRY_S, Closing, stretched
from tracker_raft.errors import Busy, Internal, NotFound


@pytest.fixture
def runner():
    return VirtualRunner()


def test_a_token_wakes_its_waiters_and_children():
    parent, woken = Cancel(), []
    child = Cancel(parent)
    with child.waking(lambda: woken.append("during")):
        parent.set()
        parent.set()
    with Cancel(parent).waking(lambda: woken.append("before")):
        assert woken == ["during", "before"]


def test_a_step_says_when_it_runs_next_and_can_be_woken(runner):
    calls = []
    loop = Scope(runner).every("step", lambda now_s: calls.append(now_s) or 10.0)
    runner.advance(12)
    loop.wake(1)
    runner.advance(12)
    assert calls == [0, 10, 13, 23]


def test_a_wake_during_a_step_is_not_lost(runner):
    calls = []

    def step(now_s):
        calls.append(now_s)
        if len(calls) == 1:
            loop.wake()

    loop = Scope(runner).every("step", step)
    runner.advance(100)
    assert calls == [0, 0]


@pytest.mark.parametrize("error", [NotFound("refused"), KeyError("a defect")])
def test_no_error_ends_a_loop(runner, error):
    calls = []

    def step(now_s):
        calls.append(now_s)
        raise error

    scope = Scope(runner)
    scope.every("step", step)
    runner.advance(RETRY_S)
    assert calls == [0, RETRY_S] and scope.lost() == []


def test_closing_wakes_and_joins_every_thread():
    before = set(threading.enumerate())
    with Scope() as scope:
        scope.every("idle", lambda now_s: None)
        inner = scope.child()
        waited = inner.spawn("waits", lambda: inner.cancel.wait(LIMIT_S))
    assert waited.result(0) is True
    assert set(threading.enumerate()) <= before
    with pytest.raises(Closing):
        inner.spawn("late", lambda: None)


def test_a_task_may_close_its_own_scope():
    scope = Scope()
    assert scope.spawn("closes", scope.close).result(LIMIT_S) is None
    scope.close()


def test_a_defect_in_a_task_reaches_its_caller_as_an_error(runner):
    failed = Scope(runner).spawn("divides", lambda: 1 / 0)
    runner.advance()
    assert isinstance(failed.exception(0), Internal)


class Waits(Job):
    def __init__(self, events):
        super().__init__()
        self.events, self.may_end = events, threading.Event()

    def run(self):
        self.events.append("began")
        assert self.cancel.wait(LIMIT_S) and self.may_end.wait(LIMIT_S)
        self.events.append("ended")


def test_callers_share_a_job_and_its_successor_waits_for_it():
    events = []
    with Scope() as scope:
        jobs = Jobs(scope, "job", limit=1, what="waits")
        first = jobs.join("key", lambda: Waits(events))
        assert jobs.join("key", lambda: Waits(events)) is first
        with pytest.raises(Busy, match="1 waits are running"):
            jobs.join("other", lambda: Waits(events))
        jobs.leave(first)
        assert not first.cancel.is_set()
        jobs.leave(first)
        with jobs.joined("key", lambda: Waits(events)) as second:
            first.may_end.set()
            second.may_end.set()
        second.done.result(LIMIT_S)
        assert events == ["began", "ended"] * 2 and jobs.running() == []


def test_a_job_lingers_for_a_next_caller(runner):
    jobs = Jobs(Scope(runner), "job", limit=1, what="waits")
    job = jobs.join("key", lambda: Waits([]))
    runner.pending.clear()  # it goes on running
    jobs.leave(job, linger_s=10)
    runner.advance(9)
    with jobs.joined("key", lambda: Waits([]), linger_s=10) as same:
        assert same is job
    runner.advance(9)
    assert not job.cancel.is_set()
    runner.advance(1)
    assert job.cancel.is_set()


def test_a_token_is_set_through_one_that_nobody_else_holds():
    top = Cancel()
    bottom = Cancel(Cancel(top))
    top.set()
    assert bottom.is_set()


class Lasting(Job):
    def run(self):
        assert self.cancel.wait(LIMIT_S)


def test_the_waker_of_a_job_may_wait_for_a_thread_that_uses_the_table():
    with Scope() as scope:
        jobs, seen = Jobs(scope, "job", limit=2, what="jobs"), []
        job = jobs.join("a", Lasting)
        with job.cancel.waking(lambda: seen.append(scope.spawn("other", ask).result(LIMIT_S))):

            def ask():
                return jobs.join("a", Lasting)

            jobs.leave(job)
        assert seen[0] is not job


def test_only_a_few_jobs_linger():
    with Scope() as scope:
        jobs = Jobs(scope, "job", limit=9, what="jobs", unused_max=2)
        first, *others = [jobs.join(key, Lasting) for key in range(3)]
        for job in (first, *others):
            jobs.leave(job, linger_s=10 * LIMIT_S)
        first.done.result(LIMIT_S)
        assert not any(job.cancel.is_set() for job in others)


def test_a_token_ends_the_wait_for_a_future_and_for_a_slot():
    slots = Slots(1)
    with Scope() as scope:
        assert slots.acquire(scope.cancel)
        slot = scope.spawn("slot", lambda: slots.acquire(scope.cancel))
        result = scope.spawn("result", lambda: result_of(Future(), scope.cancel))
    assert slot.result() is False
    assert isinstance(result.exception(), Closing)
    slots.release()
    assert [slots.acquire(scope.cancel) for _ in range(2)] == [True, False]


def test_a_pool_keeps_its_limit_and_finishes_what_it_has_accepted():
    with Scope() as scope:
        pool = Pool(scope, "pool", limit=2)
        work = [lambda: scope.cancel.wait(LIMIT_S) and threading.current_thread()] * 5
        futures = [*map(pool.submit, work)]
    threads = {one.result(0) for one in futures}
    assert len(threads) <= 2
    assert not any(one.is_alive() for one in threads)
    with pytest.raises(Closing):
        pool.submit(print)


@pytest.mark.parametrize(
    ("pause_s", "late_s", "expected_s"),
    [(2, 0.001, 2), (2, 0.25, 5), (2, 60, 8), (5, 60, 10), (20, 60, 20), (0, 60, 0)],
)
def test_a_late_process_polls_less_often_but_renews_its_leases_in_time(pause_s, late_s, expected_s):
    assert stretched(pause_s, late_s) == expected_s
