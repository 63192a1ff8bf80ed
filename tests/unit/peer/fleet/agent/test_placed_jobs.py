"""Jobs for placed names without a version: repeated, and always reported."""

import threading

from virtual_runner import VirtualRunner
from waiting import LIMIT_S, wait_until

from peer.fleet.agent import placed_jobs
from peer.fleet.agent.placed_jobs import RETRY_S, PlacedJobs
from peer.tasks import Scope
from tracker_raft.errors import LocalError
from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX
from tracker_raft.origins.protocol.placed_repos import mark_of


def jobs_in(scope, work):
    return PlacedJobs(scope, "placed", work, at_once=1, again_s=600, on_change=lambda: None)


def test_a_failure_holds_up_no_other_name_and_is_retried_less_and_less():
    runner, tried = VirtualRunner(), []

    def work(name, *_):
        if name == "bad":
            tried.append(runner.time_s)
            raise LocalError("é" * 1000)

    jobs = jobs_in(Scope(runner), work)
    jobs.assign(["bad", "good"])
    runner.advance(4 * RETRY_S)
    (report,) = jobs.reports()
    assert (report.content, report.state) == (mark_of("bad"), "failed")
    assert set(report.message) == set("é .") and len(report.message.encode()) <= MESSAGE_BYTES_MAX
    assert (tried, jobs.done()) == ([0, RETRY_S, 3 * RETRY_S], ["good"])
    jobs.assign(["good"])
    runner.advance(10 * RETRY_S)
    assert (len(tried), jobs.reports()) == (3, [])


def test_a_failure_is_reported_until_new_bytes_arrive():
    runner, states = VirtualRunner(), []

    def work(name, cancel, on_progress):
        for done in (5, 5, 6):
            on_progress(done, 10)
            states.append(jobs.reports()[0].state)
        raise LocalError("no room")

    jobs = jobs_in(Scope(runner), work)
    jobs.assign(["a"])
    runner.advance(RETRY_S)
    assert states[3:] == ["failed", "failed", "fetching"]


def test_a_loss_during_an_attempt_is_not_missed():
    runner, losses = VirtualRunner(), ["a"]
    jobs = jobs_in(Scope(runner), lambda *_: losses and jobs.lost(losses.pop()))
    jobs.assign(["a"])
    runner.advance()
    assert jobs.done() == []
    runner.advance(RETRY_S)
    assert jobs.done() == ["a"]


def test_a_silent_source_delays_no_other_name(monkeypatch):
    monkeypatch.setattr(placed_jobs, "STALLED_S", 0.01)
    cancelled = threading.Event()

    def work(name, cancel, _):
        if name == "silent" and cancel.wait(2 * LIMIT_S):
            cancelled.set()

    with Scope() as scope:
        jobs = jobs_in(scope, work)
        jobs.assign(["silent", "good"])
        wait_until(lambda: jobs.done() == ["good"], "the other one is done")
        jobs.assign([])
        assert cancelled.wait(LIMIT_S)
