"""Counts the other peers that have a complete copy."""

from __future__ import annotations

import logging
from collections.abc import Callable

from peer.trackers import Trackers
from tracker_raft.client.transport.outages import NO_ANSWER
from tracker_raft.config import Address
from tracker_raft.identity.principal import PEER_KEY_CHARS
from tracker_raft.support.awaiting import Polls
from tracker_raft.support.net.dialling import connect_first, places
from tracker_raft.support.system import real_time as time

COPIES_POLL_S = 0.5
COPIES_DEADLINE_S = 5.0
ANSWER_S = 2.0
PEERS_ASKED = 200
"""The number of peers to ask a tracker for: the most that one reply holds, complete peers first."""
_log = logging.getLogger(__name__)


def _is_another_process(address: str, own_address: Address | None) -> bool:
    """Return whether something other than this peer accepts connections at ``address``."""
    if address == str(own_address):
        return False
    try:
        connect_first(places(Address.parse(address), ANSWER_S), ANSWER_S, lambda *_: None).close()
    except OSError:
        return False
    return True


def await_copies(
    trackers: Trackers,
    own_peer: str,
    content: bytes,
    copies: int,
    *,
    own_address: Address | None,
    poll_s: float,
    deadline_s: float | None,
    wait: Callable[[float], bool] | None,
) -> Polls[bool]:
    """Wait until ``copies`` other peers have had the whole content, and return whether they did.

    This implements :meth:`peer.node.Peer.wait_for_copies`. Unavailable trackers are asked again,
    but refusals are raised.

    A killed run of the same program stays listed until its lease ends. So a peer with this one's
    key, whose copy is older than the wait, counts only once it accepts a connection.
    """
    seen: set[str] = set()
    suffix, doubted = own_peer[-PEER_KEY_CHARS - 1 :], None
    has_key = suffix.startswith(".")
    until_s = None if deadline_s is None else time.monotonic() + deadline_s
    while True:
        try:
            found = trackers.peers(content, limit=PEERS_ASKED, deadline_s=COPIES_DEADLINE_S)
        except NO_ANSWER as error:
            _log.info("cannot ask the trackers for copies: %s", error)
        else:
            others = {one.peer: one.address for one in found.peers if one.complete}
            others.pop(own_peer, None)
            if doubted is None:
                doubted = {peer for peer in others if has_key and peer.endswith(suffix)}
            seen.update(others.keys() - doubted)
            for peer in others.keys() - seen:
                if len(seen) < copies and _is_another_process(others[peer], own_address):
                    seen.add(peer)
        if len(seen) >= copies:
            return True
        left_s = poll_s if until_s is None else until_s - time.monotonic()
        if left_s <= 0 or (wait is not None and wait(min(poll_s, left_s))):
            return False
        yield min(poll_s, left_s) if wait is None else 0.0
