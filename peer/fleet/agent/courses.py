"""Puts the versions that a lagging host finishes in the place of those that the trackers assign.

:mod:`peer.following.version_choice` decides. The rest of the agent sees only the resulting duties,
so it fetches, protects, asks for and reports a superseded version like any other.

While such a version is stored and waits for its turn, the host fetches the newest one too. If that
arrives in time, the host switches to it instead. If that fetch fails, nothing is reported.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence
from typing import NamedTuple

from peer.fleet.agent.assignments import Assigned
from peer.fleet.agent.plan import Duty
from peer.fleet.agent.switches import Switches
from peer.following.version_choice import Course, Seen, next_course
from tracker_raft.fleet.client.results import Turn


class Contents(NamedTuple):
    """Says how far this host has come with each content."""

    stored: Container[bytes]
    durable: Container[bytes]
    failing: Container[bytes]
    """The contents whose task has failed, or whose fetch has no source."""


class _Taken(NamedTuple):
    duty: Duty
    course: Course
    unfetched: bytes = b""
    """The id of a newer content that the host has failed to fetch in advance."""


class Courses:
    """Remembers the version that the host has taken of each placed reference. Only the reconciler's
    loop may call :meth:`steer`."""

    def __init__(self, switches: Switches, on_event: Callable[[str], object]) -> None:
        self.superseded: Sequence[Duty] = ()
        """The duties that the host finishes although they are no longer assigned. Any thread may
        read them."""
        self._switches, self._on_event = switches, on_event
        self._taken: dict[str, _Taken] = {}

    def steer(self, assigned: Assigned, contents: Contents) -> Assigned:
        """Return the assignments on which the host acts now."""
        before, self._taken = self._taken, {}
        duties, ahead, superseded = list[Duty](), list[Duty](), list[Duty]()
        for newest in assigned.duties:
            if not newest.is_placed or not assigned.has_releases:
                duties.append(newest)
                continue
            taken = self._next(before.get(newest.reference), newest, assigned, contents)
            if taken.duty is not newest:
                superseded.append(taken.duty)
                if (content := newest.record.content) in contents.failing:
                    taken = taken._replace(unfetched=content)
                if taken.duty.record.content in contents.stored and taken.unfetched != content:
                    ahead.append(newest._replace(is_placed=False))
            self._taken[newest.reference] = taken
            duties.append(taken.duty)
        for duty in superseded:
            if duty not in self.superseded:
                self._on_event(
                    f"{duty.reference}: releases come faster than this host follows, so it "
                    f"finishes v{duty.record.version} first"
                )
        self.superseded = superseded
        lagging = frozenset(name for name, one in self._taken.items() if one.course.is_lagging)
        behind = frozenset(one.reference for one in superseded)
        return assigned._replace(duties=[*duties, *ahead], lagging=lagging, behind=behind)

    def _next(
        self, before: _Taken | None, newest: Duty, assigned: Assigned, contents: Contents
    ) -> _Taken:
        if before is None or not _continues(before.duty, newest):
            return _Taken(newest, next_course(None, Seen(newest.record.version)))
        if before.duty is newest and not before.course.is_lagging:
            return before  # the usual case, for hundreds of names in each pass
        duty, content = before.duty, before.duty.record.content
        is_refused = bool(duty.refusal) or duty.mark in assigned.distrusted
        seen = Seen(
            newest.record.version,
            assigned.turns.get(duty.reference, Turn()).floor,
            self._switches.has_begun(duty) if duty.has_link else content in contents.durable,
            is_hopeless=is_refused or content in contents.failing or self._switches.gave_up(duty),
            is_newest_here=newest.record.content in contents.durable,
        )
        course = next_course(before.course, seen)
        return _Taken(newest, course) if course.taken == seen.newest else before


def _continues(taken: Duty, newest: Duty) -> bool:
    """Return whether the host may go on with ``taken``. It reports a refused signature at once."""
    return not newest.refusal and taken.has_link == newest.has_link
