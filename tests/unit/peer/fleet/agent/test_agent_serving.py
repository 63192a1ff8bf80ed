"""The part of an agent that serves its store."""

import threading

from fleet.content_store_driver import put, random_file

from peer.fleet.agent.serving import StoreServing
from peer.fleet.agent.wakeups import Wakeups
from peer.fleet.store.store import ContentStore
from peer.tasks import Scope
from tracker_raft.errors import NoTracker
from tracker_raft.support.system.cancel import interrupting

PATIENCE_S = 30.0


class SilentTrackers:
    """Transfers that wait for trackers, which do not answer."""

    def __init__(self):
        self.waiting, self.was_interrupted = threading.Event(), False

    def serve(self, *_, later=False):
        self.waiting.set()
        self.was_interrupted = interrupting().wait(PATIENCE_S)
        raise NoTracker("no tracker answered")


def test_it_ends_while_no_tracker_answers(tmp_path):
    """Broken: Ctrl-C ends an agent only after ten seconds, or a service manager kills it."""
    store, transfers = ContentStore(tmp_path / "store"), SilentTrackers()
    put(store, random_file(tmp_path / "a"), "a")
    with Scope() as scope:
        StoreServing(scope, store, transfers, Wakeups()).look()
        assert transfers.waiting.wait(PATIENCE_S)
    assert transfers.was_interrupted


def test_a_fetch_ends_while_no_tracker_answers(tmp_path):
    """Broken: a get stays at 100 % for ten seconds."""
    store, transfers = ContentStore(tmp_path / "store"), SilentTrackers()
    put(store, random_file(tmp_path / "a"), "a")
    [content] = store.snapshot().stored
    with Scope() as scope:
        StoreServing(scope, store, transfers, Wakeups()).serve_soon(store.find(content), content)
        assert transfers.waiting.wait(PATIENCE_S)
    assert transfers.was_interrupted
