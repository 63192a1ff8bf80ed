"""Counts the other peers that have a complete copy."""

from __future__ import annotations

import logging
from collections.abc import Callable

from peer.trackers import Trackers
from tracker_raft.client.transport.outages import NO_ANSWER
from tracker_raft.support.awaiting import Polls
from tracker_raft.support.system import real_time as time

COPIES_POLL_S = 0.5
COPIES_DEADLINE_S = 5.0
PEERS_ASKED = 200
"""The number of peers to ask a tracker for: the most that one reply holds, complete peers first."""
_log = logging.getLogger(__name__)


def await_copies(
    trackers: Trackers,
    own_peer: str,
    content: bytes,
    copies: int,
    *,
    poll_s: float,
    deadline_s: float | None,
    wait: Callable[[float], bool] | None,
) -> Polls[bool]:
    """Wait until ``copies`` other peers have had the whole content, and return whether they did.

    This implements :meth:`peer.node.Peer.wait_for_copies`. Unavailable trackers are asked again,
    but refusals are raised.
    """
    seen: set[str] = set()
    until_s = None if deadline_s is None else time.monotonic() + deadline_s
    while True:
        try:
            found = trackers.peers(content, limit=PEERS_ASKED, deadline_s=COPIES_DEADLINE_S)
            seen.update(peer.peer for peer in found.peers if peer.complete)
        except NO_ANSWER as error:
            _log.info("cannot ask the trackers for copies: %s", error)
        if len(seen - {own_peer}) >= copies:
            return True
        left_s = poll_s if until_s is None else until_s - time.monotonic()
        if left_s <= 0 or (wait is not None and wait(min(poll_s, left_s))):
            return False
        yield min(poll_s, left_s) if wait is None else 0.0
