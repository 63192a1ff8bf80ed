"""Counts the other peers that have a complete copy."""

from __future__ import annotations

import logging
import math
from collections.abc import Callable

from peer.trackers import Trackers
from peer.transfer.announce.lease import LEASE_S
from tracker_raft.client.transport.outages import NO_ANSWER
from tracker_raft.config import Address
from tracker_raft.identity.principal import PEER_KEY_CHARS
from tracker_raft.support.awaiting import Polls
from tracker_raft.support.net.dialling import connect_first, places
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import interrupting

COPIES_POLL_S = 0.5
COPIES_DEADLINE_S = 5.0
ANSWER_S = 2.0
DOUBT_S = 2 * LEASE_S
"""A peer that is still listed after this time has renewed its lease, so it runs."""
NOT_COUNTED = (
    "the copy of %s does not count yet, because it may be a killed run of yours (%s: %s). If that "
    "peer runs, it counts in %d s"
)
PEERS_ASKED = 200
"""The number of peers to ask a tracker for: the most that one reply holds, complete peers first."""
_log = logging.getLogger(__name__)


def _is_running(peer: str, address: str, own_address: Address | None, wait_s: float) -> bool:
    """Return whether something other than this peer accepts a connection at ``address``."""
    if address == str(own_address):
        return False
    cancel = interrupting()
    try:
        found = places(Address.parse(address), wait_s, cancel)
        connect_first(found, wait_s, lambda *_: None, cancel).close()
    except OSError as error:
        if cancel is None or not cancel.is_set():
            _log.warning(NOT_COUNTED, peer, address, error.strerror or "no answer", DOUBT_S)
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
    key, whose copy is older than the wait, must accept a connection or outlast that lease.
    """
    seen: set[str] = set()
    dialled: set[str] = set()
    suffix, doubted = own_peer[-PEER_KEY_CHARS - 1 :], None
    has_key, begun_s = suffix.startswith("."), time.monotonic()
    until_s = math.inf if deadline_s is None else begun_s + deadline_s
    while True:
        try:
            found = trackers.peers(content, limit=PEERS_ASKED, deadline_s=COPIES_DEADLINE_S)
        except NO_ANSWER as error:
            _log.info("cannot ask the trackers for copies: %s", error)
            begun_s = time.monotonic()  # no lease ends during an outage
        else:
            others = {one.peer: one.address for one in found.peers if one.complete}
            others.pop(own_peer, None)
            if doubted is None:
                doubted = {peer for peer in others if has_key and peer.endswith(suffix)}
            is_proved = time.monotonic() - begun_s > DOUBT_S
            seen.update(others if is_proved else others.keys() - doubted)
            for peer in others.keys() - seen - dialled:
                left_s = until_s - time.monotonic()
                if len(seen) >= copies or (dialled and left_s <= 0):
                    break
                dialled.add(peer)
                if _is_running(peer, others[peer], own_address, min(ANSWER_S, max(left_s, 0.1))):
                    seen.add(peer)
        if len(seen) >= copies:
            return True
        left_s = until_s - time.monotonic()
        if left_s <= 0 or (wait is not None and wait(min(poll_s, left_s))):
            return False
        yield min(poll_s, left_s) if wait is None else 0.0
