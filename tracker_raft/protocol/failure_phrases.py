"""The phrases by which releases before 0.9.0 recognise why an agent has failed. Pure.

Their agents, trackers and publishers send and expect these words, so the messages keep them. Add no
phrase here: a new rule reads a code (:mod:`tracker_raft.fleet.protocol.failure_codes`).
"""

from __future__ import annotations

from typing import Final

NO_ROOM: Final = "no room"
"""The phrase in a failure report when the store cannot evict enough to stay within its limit."""
NO_SPACE: Final = "no space"
"""The phrase in a failure report when the disk is full. The system's own text for ENOSPC has these
words too, with a capital."""
NO_PEER: Final = "no peer"
"""The phrase in a failure report when no peer has sent the files."""
DISK_HANGS: Final = "the disk has not answered"
"""The phrase in a failure report when a call to the disk hangs. The trackers act on it."""
UNTRUSTED: Final = "Untrusted signer"
"""The phrase in a failure report when the host refuses the signer."""

LAPSED: Final = "has lapsed"
"""Marks the refusal to renew a key that is not revoked, so that a join keeps that key."""
NOTHING_ISSUED: Final = "nothing was issued"
"""Ends each refusal to renew a key, so that a join tells it from a refused TLS handshake."""


def lacks_room(failure: str) -> bool:
    return NO_ROOM in failure or NO_SPACE in failure.lower()
