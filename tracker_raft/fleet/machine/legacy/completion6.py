"""The end of a rollout at cluster version 6, which has no history of releases. Pure."""

from __future__ import annotations

from tracker_raft.fleet.machine.rollouts.review import Review
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import GoodRow
from tracker_raft.fleet.machine.rollouts.stored import StoredRows


def completes(rollout: Rollout, review: Review, stored: StoredRows) -> bool:
    """Record the last good version, and return whether the target has just become that."""
    target, good = rollout.target, rollout.good
    if target is None or not rollout.is_open or not review.is_complete(rollout):
        return False
    newer = GoodRow(rollout.name, target.version, bytes(target.content), target.pointer)
    if good is not None:
        newer = good.followed_by(newer, is_repeat=rollout.repeats_good)
    stored.put_good(rollout, newer)
    return good is None or good.version != target.version
