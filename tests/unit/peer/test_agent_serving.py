"""The part of an agent that serves its store."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Any, cast

from content_store_driver import put, random_file

from peer import Peer
from peer.agent.serving import StoreServing
from peer.store import ContentStore
from tracker_raft.errors import NoTracker

PATIENCE_S = 30.0


class SilentTrackers:
    """A peer that waits for trackers, which do not answer."""

    def __init__(self) -> None:
        self.waiting, self.answered, self.ended = (threading.Event() for _ in range(3))

    def serve(self, *_: Any) -> None:
        self.waiting.set()
        self.answered.wait(PATIENCE_S)
        self.ended.set()
        raise NoTracker("no tracker answered")


def test_it_ends_while_no_tracker_answers(tmp_path: Path) -> None:
    """Broken: Ctrl-C ends an agent only after ten seconds, or a service manager kills it."""
    store = ContentStore(tmp_path / "store")
    put(store, random_file(tmp_path / "a"), "a")
    peer = SilentTrackers()
    serving = StoreServing(store, cast("Peer", peer))
    assert peer.waiting.wait(PATIENCE_S)
    serving.close()
    assert not peer.ended.is_set()
    peer.answered.set()
