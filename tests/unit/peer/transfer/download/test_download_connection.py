"""A connection of a download, with the frames of a peer."""

from __future__ import annotations

import random
import threading
from types import SimpleNamespace
from typing import Any

from peer.content.pieces import PieceMap, Run
from peer.transfer.download.pipeline import DownloadConnection, _Pending
from peer.transfer.protocol import messages
from peer.transfer.swarm.scheduler import PieceScheduler
from tracker_raft.protocol import wire
from tracker_raft.protocol.records import PeerRecord

CONTENT = b"c" * 32
PIECES = PieceMap([40 * 1024], 1024)


def test_a_request_that_was_cancelled_too_late_may_have_to_wait_for_a_turn() -> None:
    """Broken: a peer whose answer crosses the cancellation is banned when it gives the turn."""
    frames = messages.encode_ok(2, {"bytes": 0, "queued": True}) + messages.encode_turn(CONTENT, 7)
    sent = iter(wire.FrameDecoder(65536).feed(frames))
    link: Any = SimpleNamespace(receive_frame=lambda: next(sent))
    swarm = PieceScheduler(random.Random(1))
    swarm.described(PIECES)
    swarm.connected("a")
    task: Any = SimpleNamespace(
        content=CONTENT,
        own=PeerRecord("me", "", False),
        changed=threading.Condition(),
        swarm=swarm,
        store=SimpleNamespace(manifest=SimpleNamespace(pieces=PIECES)),
        wake=lambda: None,
        waiting=set(),
    )
    record = PeerRecord("a", "127.0.0.1:1", True)
    connection = DownloadConnection(task, record, link)
    connection._pending.append(_Pending(2, Run(0, 1), cancelled=True))
    connection._receive_run()
    assert connection._take_turn(next(sent))
