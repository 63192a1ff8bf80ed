"""Decides which releases a push may undo, and says why it leaves the others. Pure.

Rules
-----
* A release is the push's *own* if its commit made the reference name the version. So a push that
  changed nothing owns nothing, and of two jobs with the same files only the first owns the release.
* If the reply to a commit was lost, the next reply shows no change. Then the state before the first
  commit decides.
* A release has *failed* if it has halted, or, without a limit, if a switch to it has failed. A
  time-out, a failed fetch and a missing host say nothing about the version.
* An undo takes back only the push's own change, so it leads to the version of the release before.
  If that has failed too or is gone, a plain push goes to the last good version, because it was to
  replace all files anyway. A job with a base undoes nothing.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from tracker_raft.fleet.client.release import Release
from tracker_raft.fleet.client.results import Rollout, RolloutHost
from tracker_raft.fleet.protocol.releases import ReleaseState
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.records import FileRecord


def is_changed_by_commit(
    reference: str, tags_before: Mapping[str, int], version: int, is_created: bool
) -> bool:
    """Whether the reply to a commit says that it has moved ``reference`` to ``version``."""
    tag = split_reference(reference)[1]
    return tags_before.get(tag, 0) != version if isinstance(tag, str) else is_created


def names(found: Rollout, record: FileRecord) -> bool:
    """Whether the reference names this version."""
    file = found.file
    return file is not None and (file.version, file.content) == (record.version, record.content)


def has_failed(found: Rollout) -> bool:
    if found.halted or found.at_once:
        return bool(found.halted)
    return bool(_broken(found))


def is_released_again(before: Rollout, releases: Sequence[Release], version: int) -> bool:
    """Whether ``version`` has had two releases since ``before``. The second is another job's."""
    known = 0 if before.release is None else before.release.number
    return sum(one.number > known and one.version == version for one in releases) > 1


def predecessor(found: Rollout, releases: Sequence[Release]) -> Release | None:
    """Return the release before the present one, if going to the last good version would skip
    it."""
    present = 0 if found.release is None else found.release.number
    earlier = max((one for one in releases if one.number < present), key=_number, default=None)
    return None if earlier is None or earlier.version in (0, found.undo) else earlier


def _number(release: Release) -> int:
    return release.number


def may_return_to(release: Release) -> bool:
    return not release.host and release.state not in (ReleaseState.HALTED, ReleaseState.UNDONE)


def before_trial(releases: Sequence[Release], good: int) -> Release | None:
    """Return the release that a reference had before both changes of a failed trial, which has
    built on the version ``good``."""
    return max((one for one in releases if one.version <= good), key=_number, default=None)


def unproved(
    found: Rollout, releases: Sequence[Release], line: Collection[int], kept: Collection[int]
) -> list[int]:
    """Return the versions since the last good one whose changes the reference has, in order.

    ``line`` has the present version and its ancestors among the ``kept`` ones, and is empty for
    versions from before cluster version 9. The releases show the others, but for those from which
    the reference went back.
    """
    released = [] if found.file is None else [found.file.version]
    for one in sorted(releases, key=_number, reverse=True):
        if released and one.version < released[-1]:
            released.append(one.version)
    versions = {*line, *(one for one in released if not line or one not in kept)}
    return sorted(one for one in versions if one > found.last_good)


def cause(found: Rollout) -> str:
    """Say where and why a release has failed, unescaped."""
    assert found.file is not None
    first = found.halted or _broken(found)[0]
    why = f": {first.message}" if first.message else ""
    end = ", so the rollout has halted" if found.halted else ""
    return f"{found.name}: the switch to v{found.file.version} failed on {first.host}{end}{why}"


def _broken(found: Rollout) -> list[RolloutHost]:
    failed = SwitchState.RETURNING, SwitchState.FAILED
    return [one for one in found.awaited if one.switch in failed and not one.retries]
