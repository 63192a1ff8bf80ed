"""The phrases by which a push recognises why an agent failed to get a version. Pure.

An agent reports a failure as text, and a push chooses its advice by these phrases. Agents and
publishers of earlier releases send and expect the same words, so they must not change.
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

LAPSED: Final = "has lapsed"
"""Marks the refusal to renew a key that is not revoked, so that a join keeps that key."""


def lacks_room(failure: str) -> bool:
    return NO_ROOM in failure or NO_SPACE in failure.lower()
