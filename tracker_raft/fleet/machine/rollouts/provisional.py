"""Finds the changes of pushes that a later job may still take out of a reference. Pure.

Such a push has asked for an undo, and has released its version under this reference. No release
with its change has ever completed there, so the push has not reported success.
"""

from __future__ import annotations

from typing import Final

from tracker_raft.fleet.machine.lineage import is_left_over, line_of
from tracker_raft.fleet.machine.rollouts.releases import COMPLETE
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.machine.names.record import VersionHistory
from tracker_raft.machine.names.version_info import descent_in, parent_in
from tracker_raft.versions import Features

LISTED_AT_10: Final = 8
"""Cluster version 10 lists this many changes, the oldest first."""


def provisional_changes(
    rollout: Rollout, history: VersionHistory, features: Features
) -> list[tuple[int, int]]:
    """Return each change as a version and its parent, the oldest first. The reference has that
    change, or the next job may bring it back.

    Retention spares these versions, so the list has only what a repair can use: the first change of
    the reference, the job's own after it, and the last one that an undo has left under other tags.
    """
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
    changes = [
        (one.version, parent_in(one.about))
        for one in marked
        if one.version in released or has_forgotten
        if one.version in line or is_left_over(history, one.version)
    ]
    if not features.single_repairs:
        return changes[:LISTED_AT_10]
    left_over = [one for one in changes if one[0] not in line]
    return sorted([one for one in changes if one[0] in line][:2] + left_over[-1:])
