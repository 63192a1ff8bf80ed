"""Finds the changes of pushes that a later job may still take out of a reference. Pure.

Such a push has asked for an undo, and has released its version under this reference. No release
with its change has ever completed there, so the push has not reported success.
"""

from __future__ import annotations

from typing import Final

from tracker_raft.machine.names.about import descent_in, parent_in
from tracker_raft.machine.names.lineage import is_left_over, line_of
from tracker_raft.machine.names.record import VersionHistory
from tracker_raft.machine.placement.rollouts.releases import COMPLETE
from tracker_raft.machine.placement.rollouts.rollout import Rollout

PROVISIONAL_MAX: Final = 8
"""Only this many count, the oldest first, because retention spares their versions."""


def provisional_changes(rollout: Rollout, history: VersionHistory) -> list[tuple[int, int]]:
    """Return each change as a version and its parent, the oldest first. The reference has that
    change, or the next job may bring it back."""
    if rollout.target is None or rollout.good is None:
        return []
    tag, target, releases = rollout.name.partition("@")[2], rollout.target.version, rollout.history
    complete = (one for one in releases if one.state == COMPLETE or one.was_complete)
    floor, number = max(
        ((o.version, o.number) for o in complete if o.version <= target), default=(0, 0)
    )
    later = (one for one in history.kept if 0 < floor < one.version and parent_in(one.about))
    if not (marked := [one for one in later if tag in descent_in(one.about).provisional]):
        return []
    released = [one.version for one in releases]
    has_forgotten = releases[-1].number - number > sum(one.number > number for one in releases)
    line = {one.version for one in line_of(history, target)}
    return [
        (one.version, parent_in(one.about))
        for one in marked
        if one.version in released or has_forgotten
        if one.version in line or is_left_over(history, one.version)
    ][:PROVISIONAL_MAX]
