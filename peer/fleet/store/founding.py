"""Ties a store to the founding of its cluster, so that it deletes nothing on the word of another.

A host may get a new key at each start, and that would know no founding. So the store has the file
``founding``, with the hash of the trackers' authority and the id. It does not count in a cluster
with other authorities, nor against a founding that the user has chosen.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.fleet.store.disk import DISK
from peer.trackers import Trackers, known_founding_of
from tracker_raft.errors import P2PError
from tracker_raft.identity.credentials import Credentials
from tracker_raft.protocol.founding import as_text

FILE_NAME: Final = "founding"

_log = logging.getLogger(__name__)


def tie_to_founding(store: Path, trackers: Trackers) -> None:
    """Let ``trackers`` accept only the founding that ``store`` knows, and let the store remember
    the one that they meet. Call it before their first request."""
    own, known = trackers.identity, known_founding_of(trackers)
    if own is None or known is None:
        return
    file = store / FILE_NAME
    if kept := _read(file, own):
        known.insist_on(kept, file)

    def remember(founding: int) -> None:
        nonlocal kept
        try:
            if founding != kept:
                line = f"{own.authority.hex()} {as_text(founding)}\n"
                DISK.replace(file, line.encode(), sync=True)
                kept = founding
        except (OSError, P2PError) as error:  # the next connection tries again
            _log.warning("cannot write %s: %s", file, error)

    known.on_met = remember


def _read(file: Path, own: Credentials) -> int:
    """Return the founding in ``file`` if it is of the cluster of ``own``, and otherwise 0."""
    with suppress(OSError, ValueError):
        authority, founding = (DISK.read(file) or b"").decode().split()
        if own.is_of(bytes.fromhex(authority)):
            return int(founding, 16)
    return 0
