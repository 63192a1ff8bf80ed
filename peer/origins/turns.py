"""Lets hosts take turns at some work, by the claim on a one-byte binding that stands for it.

A turn only saves work, so a host goes on without one if the trackers refuse it.
"""

from __future__ import annotations

import hashlib
import math
import random
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Final

from peer.origins.claims import ClaimHolder
from peer.trackers import Trackers
from tracker_raft.errors import OutcomeUnknown, Refused, Unavailable
from tracker_raft.origins.reading_client import OriginClient
from tracker_raft.support.system.cancel import interrupted_by

POLL_S: Final = 1.0
"""The longest pause between two requests for a turn."""


@contextmanager
def turn(
    trackers: Trackers, peer: str, work: bytes, wait: Callable[[float], bool]
) -> Iterator[bool]:
    """Hold the turn for ``work`` during the block, and yield whether another host had it before.
    ``wait`` pauses, and returns False to go on without the turn."""
    key, has_waited = hashlib.sha256(work).digest()[:20], False
    with ExitStack() as ends:
        try:
            name = OriginClient(trackers).bind_hash(key, 1)
            while not _take(trackers, peer, name, ends):
                has_waited = True
                if not wait(random.uniform(0, POLL_S)):
                    break
        except Refused, Unavailable, OutcomeUnknown:
            pass
        yield has_waited


@interrupted_by(None)  # no claim is granted unseen
def _take(trackers: Trackers, peer: str, name: str, ends: ExitStack) -> bool:
    update = OriginClient(trackers).origin(name)
    if (state := update.origin).known:  # a peer has misused the binding
        return True
    claim = (
        OriginClient(trackers).claim_part(name, peer, draft=state.draft) if update.is_free else None
    )
    if claim is not None:
        holder = ClaimHolder(trackers, peer, state, lambda _: None)
        ends.callback(holder.release, claim)
        ends.enter_context(closing(holder)).hold(claim)
        holder.alive(math.inf)
    return claim is not None
