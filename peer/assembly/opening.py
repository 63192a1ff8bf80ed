"""Gives a peer the part that opens files. A peer that only fetches does without it."""

from __future__ import annotations

import os

from peer.assembly.parts import PeerParts
from peer.reading.opening import Opener


def opener_of(parts: PeerParts) -> Opener:
    """Return what opens files in this process. A forked process gets its own, because it cannot use
    the threads of its parent."""
    if (opener := parts.openers.get(os.getpid())) is None:
        made = Opener(parts.fetcher, parts.local)
        if (opener := parts.openers.setdefault(os.getpid(), made)) is not made:
            made.close()
    return opener
