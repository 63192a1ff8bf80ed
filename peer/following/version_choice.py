"""Decides which version a host works on while releases overtake it. Pure.

Followers and agents catch up by these rules. A host that always turns to the newest version
finishes none if releases come faster than it can fetch and switch. A host that always finishes its
version loads a mistake that was corrected long ago. So the host *takes* one version at a time, and
:func:`next_course` says when it lets go.

Rules
-----
* The first version that is superseded before its switch begins is dropped at once, because the
  release may be a correction. From then on the host *lags*.
* A lagging host finishes the version that it has taken, and then takes the newest one.
* It gives that version up if it cannot or may not finish it, or if the newest one is here too.
* The lag ends when the host begins to switch to the newest version.
* A rollback takes effect at once, and ends the lag.
"""

from __future__ import annotations

from typing import NamedTuple


class Course(NamedTuple):
    """Says which version of one reference a host works on."""

    taken: int
    is_lagging: bool = False
    """Whether the host will finish this version even if another supersedes it. The host says so
    when it asks for a turn."""


class Seen(NamedTuple):
    """The facts from which :func:`next_course` chooses the version that a host works on."""

    newest: int
    """The reference names this version now."""
    floor: int = 0
    """A rollback has given up the superseded versions up to this one."""
    has_begun: bool = False
    """The switch to the taken version has begun or ended. It needs the course no longer."""
    is_hopeless: bool = False
    """The trackers have called the taken version stale, or this host cannot get or accept it."""
    is_newest_here: bool = False
    """The newest version is stored and durable, so turning to it costs no time."""


def next_course(before: Course | None, seen: Seen) -> Course:
    """Choose the version that the host works on next. ``before`` is the previous choice, or None
    for a new reference or a new agent."""
    if before is None:
        return Course(seen.newest)
    if seen.newest == before.taken:
        return Course(seen.newest, before.is_lagging and not seen.has_begun)
    if seen.newest < before.taken or before.taken <= seen.floor:
        return Course(seen.newest)
    if seen.has_begun:
        return Course(seen.newest, before.is_lagging)
    if before.is_lagging and not seen.is_hopeless and not seen.is_newest_here:
        return before
    return Course(seen.newest, is_lagging=True)
