"""Finds the changes of pushes that a later job may still take out of a reference. Pure.

Such a push has asked for an undo, and has released its version under this reference. No release
with its change has ever completed there, so the push has not reported success.
"""

from __future__ import annotations

from typing import Final

from tracker_raft.machine.names.about import descent_in, parent_in
from tracker_raft.machine.names.lineage import line_of
from tracker_raft.machine.names.record import VersionHistory
from tracker_raft.machine.placement.rollouts.releases import COMPLETE
from tracker_raft.machine.placement.rollouts.rollout import Rollout

PROVISIONAL_MAX: Final = 8
"""Only this many count, the oldest first, because retention spares their versions."""


def provisional_changes(rollout: Rollout, history: VersionHistory) -> list[tuple[int, int]]:
    """Return each change as a version and its parent, the newest first."""
    if rollout.target is None or rollout.good is None or not rollout.is_open:
        return []
    tag, target = rollout.name.partition("@")[2], rollout.target.version
    released = {one.version for one in rollout.history}
    complete = {one.version for one in rollout.history if one.state == COMPLETE or one.was_complete}
    floor = max((one for one in complete if one <= target), default=target)
    return [
        (one.version, parent_in(one.about))
        for one in line_of(history, target)
        if one.version > floor
        and one.version in released
        and parent_in(one.about)
        and tag in descent_in(one.about).provisional
    ][-PROVISIONAL_MAX:]
