"""Warns while an agent with ``--oci-share`` offers private layers to all readers, or to nobody."""

from __future__ import annotations

import hashlib
import logging
from typing import Final

from peer.fleet.agent.heartbeat import CALL_S
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.origins.protocol.hashed_files import MIRROR_NAMESPACE
from tracker_raft.origins.reading_client import OriginClient

LOOK_S: Final = 600.0
RETRY_S: Final = 10.0
_CURE: Final = "an operator runs 'p2p-cluster namespace close-mirror'"
OPEN: Final = f"--oci-share: any reader who knows a layer's digest can fetch it, until {_CURE}"
LEFT_OUT: Final = f"--oci-share: this agent exchanges no layers, until {_CURE} again"
NO_IDENTITY: Final = (
    f"--oci-share: anybody who knows a layer's digest can fetch it, until the cluster has an "
    f"identity and {_CURE}"
)

_log = logging.getLogger(__name__)


def sharing_problem(trackers: TrackerClient) -> str:
    """Return a warning if private layers are shared with all readers or with none, and otherwise
    empty text. Errors of the trackers pass through."""
    if trackers.identity is None:
        return NO_IDENTITY
    for one in trackers.namespaces(deadline_s=CALL_S):
        if one.name == MIRROR_NAMESPACE:
            return "" if one.closed else OPEN
    try:  # a closed namespace looks like none, but it refuses a binding
        OriginClient(trackers).bind_hash(hashlib.sha256(b"\0").digest(), 1, deadline_s=CALL_S)
    except NotFound:
        return LEFT_OUT
    return OPEN


def warn_of_sharing(trackers: TrackerClient, _now_s: float) -> float:
    """Log the warning of :func:`sharing_problem`, if any, and return the time until the next
    check."""
    try:
        if problem := sharing_problem(trackers):
            _log.warning("%s", problem)
    except P2PError:
        return RETRY_S
    return LOOK_S
