"""Decides whether a job may take another push's change out of its failed release. Pure.

A push cannot undo itself if it is killed, or if another job has built on its version. Its change is
still *provisional* then, and every later release fails with it.

Rules
-----
* A job never guesses which of several changes is guilty. It takes another change out only if that
  is the one other change since the last good version, whatever kind of push has made it.
* That change must be provisional: its push has asked for an undo, and has not succeeded, and no
  other push relies on it.
* A release of that change must have failed.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from peer.fleet.pushing.edits import Edits, Entry
from tracker_raft.fleet.client.release import Release
from tracker_raft.fleet.protocol.releases import ReleaseState

Entries = Mapping[str, Entry]
Change = Mapping[str, tuple[Entry | None, Entry | None]]
"""The paths that a job has changed, each with its entry before and after."""


def change(before: Entries, after: Entries) -> Change:
    pairs = ((path, (before.get(path), after.get(path))) for path in {*before, *after})
    return {path: pair for path, pair in pairs if pair[0] != pair[1]}


def overlaps(edits: Edits, other: Change) -> bool:
    """Whether a job asks for something that the ``other`` change has done too."""
    return any(edits.wants(path, after) for path, (_, after) in other.items())


def may_take_out(
    other: int, provisional: Mapping[int, int], good: int, releases: Iterable[Release]
) -> bool:
    """``other`` is the version that has everything but the job's own change. ``provisional`` has
    the parent of each provisional version, and ``releases`` are those before the job's own."""
    return provisional.get(other) == good and any(
        one.version == other and (one.host or one.state is ReleaseState.HALTED) for one in releases
    )
