"""An agent notices that one of its threads has ended."""

from types import SimpleNamespace

import pytest
from virtual_runner import VirtualRunner

from peer.fleet.agent.watchdog import STORE_PARTS, Watchdog
from peer.tasks import Scope
from tracker_raft.errors import LocalError


def test_a_thread_that_ends_is_a_loss(tmp_path):
    for part in STORE_PARTS:
        (tmp_path / part).touch()
    runner = VirtualRunner()
    runner.repeat = lambda loop: thread
    thread = SimpleNamespace(is_alive=lambda: True)
    scope = Scope(runner)
    watchdog = Watchdog(tmp_path, tmp_path, None, scope)
    scope.child().every("agent-heartbeat", lambda now_s: None)
    watchdog.check()
    thread.is_alive = lambda: False
    with pytest.raises(LocalError, match="has lost its thread 'agent-heartbeat'"):
        watchdog.check()
