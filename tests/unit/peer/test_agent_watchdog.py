"""An agent notices that one of its threads has ended."""

import threading

import pytest

from peer.agent.watchdog import STORE_PARTS, Watchdog
from tracker_raft.errors import LocalError


def test_a_thread_that_ends_is_a_loss(tmp_path):
    for part in STORE_PARTS:
        (tmp_path / part).touch()
    watchdog, end = Watchdog(tmp_path, tmp_path, None), threading.Event()
    thread = threading.Thread(target=end.wait, name="agent-heartbeat", daemon=True)
    thread.start()
    watchdog.started()
    watchdog.check()
    end.set()
    thread.join()
    with pytest.raises(LocalError, match="has lost its thread 'agent-heartbeat'"):
        watchdog.check()
