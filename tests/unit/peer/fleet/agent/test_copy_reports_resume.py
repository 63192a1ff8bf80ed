"""An agent goes on reporting its copies after its lease has ended."""

import math
from types import SimpleNamespace
from unittest.mock import Mock

from peer.fleet.agent.copy_reports import CopyReports
from peer.fleet.agent.wakeups import Wakeups
from peer.tasks import Scope


def test_the_reports_resume_although_a_late_one_has_learned_the_new_revision(monkeypatch):
    runner, trackers, store = Mock(now_s=lambda: 0.0), Mock(), Mock(room_bytes=int)
    trackers.held_copies.return_value = SimpleNamespace(revision=7, contents=frozenset())
    trackers.report_copies.return_value = 8, frozenset()
    monkeypatch.setattr("peer.fleet.agent.copy_reports.AgentClient", lambda _: trackers)
    parts = Mock(unlisted=set), Mock(served_of=lambda _: set()), Wakeups()
    reports = CopyReports(Scope(runner), "a", store, trackers, *parts)
    (loop,) = runner.repeat.call_args.args
    for revision in 1, 0:
        reports.seen(revision)
        loop.run_once()
    assert trackers.report_copies.called and loop.due_s == math.inf
    reports.seen(8)
    assert loop.due_s < math.inf
