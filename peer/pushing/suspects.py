"""Decides which changes of earlier jobs a job takes out of its failed release. Pure.

A job cannot undo itself if it is killed, or if another job has built on its version. Its change is
still *provisional* then, and every later release fails with it.

Rules
-----
* Only provisional changes are taken out. Their jobs have asked for an undo, and have not succeeded.
* A release before this job's must have failed. Otherwise the job only undoes itself.
* The job tries to lose little. It first takes out only the change whose release failed first, then
  only its own, and then both. After that it takes out all others, and last of all its own too.
* A path stays as it is if a later job has written to it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from peer.content.edits import Edits, Entry
from peer.pushing.ownership import may_return_to
from tracker_raft.client import Release
from tracker_raft.protocol.releases import ReleaseState

Entries = Mapping[str, Entry]
Change = Mapping[str, tuple[Entry | None, Entry | None]]
"""The paths that a job has changed, each with its entry before and after."""


class Round(NamedTuple):
    """One release without the changes of some ``versions``."""

    versions: tuple[int, ...]
    keeps_own: bool


def change(before: Entries, after: Entries) -> Change:
    pairs = ((path, (before.get(path), after.get(path))) for path in {*before, *after})
    return {path: pair for path, pair in pairs if pair[0] != pair[1]}


def overlaps(edits: Edits, other: Change) -> bool:
    """Whether a job asks for something that the ``other`` change has done too."""
    return any(edits.wants(path, after) for path, (_, after) in other.items())


def first_failed(releases: Sequence[Release], version: int, provisional: Collection[int]) -> int:
    """Return the first version that has failed on the way from the last complete release to
    ``version``, or 0. Those from which the reference has gone back are not on that way, unless
    ``version`` has their ``provisional`` change."""
    found = 0
    for one in sorted(releases, key=lambda one: -one.number):
        if one.state is ReleaseState.COMPLETE:
            break
        if one.version <= version:
            version, found = one.version, found if may_return_to(one) else one.version
    undone = (o.version for o in releases if o.version in provisional and not may_return_to(o))
    return min(filter(None, [found, *undone]), default=0)


def rounds(provisional: Collection[int], failed: int) -> list[Round]:
    """Return what to try, in order. ``provisional`` are the versions of earlier jobs, and
    ``failed`` is as :func:`first_failed` returns it."""
    if not (provisional and failed):
        return []
    everyone = (*sorted(provisional),)
    first = (min((one for one in everyone if one >= failed), default=everyone[-1]),)
    tries = (first, True), ((), False), (first, False), (everyone, True), (everyone, False)
    return [*map(Round._make, dict.fromkeys(tries))]


def without(entries: Entries, changes: Sequence[Change], kept: Edits | None) -> Entries:
    """Return ``entries`` without the ``changes``, of which the oldest is first. The paths of
    ``kept`` stay."""
    found: dict[str, Entry | None] = {**entries}
    for one in reversed(changes):
        for path, (before, after) in one.items():
            if found.get(path) == after and not (kept and kept.wants(path, after)):
                found[path] = before
    return {path: entry for path, entry in found.items() if entry is not None}
