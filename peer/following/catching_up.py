"""Decides when a subscriber gives up a version for the one that has replaced it. Pure.

Rules
-----
* A version that was taken back is given up at once, and never delivered.
* Otherwise it catches up by the rules of :mod:`peer.following.version_choice`.
* A fetch is hopeless if it receives nothing for one patience
  (:mod:`tracker_raft.support.lateness`). The subscriber waits twice as long after each such
  fetch, so a link that is merely slow gets the time that it needs.
* A fetch is also hopeless once its peers have lacked the rest for :data:`STARVED_S`, as after an
  edit of a shared file. That says nothing about the link, so the next fetch gets no more time.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container, Iterable
from typing import Final

from peer.following.version_choice import Course, Seen, next_course
from tracker_raft.protocol.changes import REMOVED, VERSION_REMOVED, Change
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.lateness import PATIENCE_S

STARVED_S: Final = 1.0
DOUBLINGS_MAX: Final = 16
DELIVERED_MAX: Final = 64


class Pace:
    """The state with which a subscriber decides whether to give up a fetch for a newer version."""

    def __init__(self) -> None:
        self.delivered: deque[bytes] = deque(maxlen=DELIVERED_MAX)
        """The contents that the subscriber has delivered, the newest one last."""
        self._fetching: FileRecord | None = None
        """It is None during a read at an origin, whose files have no version yet."""
        self._is_lagging, self._stalls = False, 0
        self.was_starved = False
        """Whether the last fetch was given up while no peer had its rest."""

    def begin(self, record: FileRecord | None) -> None:
        self._fetching = record

    def gives_up(
        self,
        present: FileRecord | None,
        *,
        is_taken_back: bool,
        silent_s: float = 0.0,
        is_starved: bool = False,
    ) -> bool:
        """Decide whether to give up the fetch, while the name means ``present``.
        ``is_starved`` says that no peer has anything that the fetch lacks."""
        is_stalled = silent_s >= (STARVED_S if is_starved else PATIENCE_S * (1 << self._stalls))
        if (fetching := self._fetching) is None:
            gives_up = self._is_lagging = present is not None and is_stalled
        elif is_taken_back:
            self._is_lagging = False
            return True
        else:
            course = self._next(fetching, present, is_hopeless=is_stalled)
            gives_up, self._is_lagging = course.taken != fetching.version, course.is_lagging
        if gives_up:
            self.was_starved = is_starved
        if gives_up and is_stalled and not is_starved:
            self._stalls = min(self._stalls + 1, DOUBLINGS_MAX)
        return gives_up

    def finished(self, content: bytes, present: FileRecord | None) -> None:
        """Note a version that was delivered while the name meant ``present``."""
        self.delivered.append(content)
        done, self.was_starved = self._fetching, False
        self._is_lagging = done is not None and self._next(done, present, has_begun=True).is_lagging
        self._stalls = self._stalls if self._is_lagging else 0

    def _next(
        self,
        fetching: FileRecord,
        present: FileRecord | None,
        *,
        has_begun: bool = False,
        is_hopeless: bool = False,
    ) -> Course:
        """A later version with the same files supersedes nothing."""
        newest = present if present and present.content != fetching.content else fetching
        seen = Seen(newest.version, has_begun=has_begun, is_hopeless=is_hopeless)
        return next_course(Course(fetching.version, self._is_lagging), seen)


def goes_back(fetching: FileRecord, present: FileRecord, earlier: Container[bytes]) -> bool:
    """Tell whether ``present`` is older than ``fetching``, or has files of an ``earlier`` version,
    which is how a name without a tag goes back."""
    is_older = present.version < fetching.version or present.content in earlier
    return is_older and present.content != fetching.content


def was_taken_back(
    reference: str,
    fetching: FileRecord,
    changes: Iterable[Change],
    earlier: Container[bytes],
    *,
    so_far: bool = False,
) -> bool:
    """Tell whether ``fetching`` was removed, or ``reference`` went back from it and did not return
    to it. ``so_far`` is the answer for the changes before these. Retention takes nothing back."""
    name, tag = split_reference(reference)
    moves = ("tagged", tag) if tag else ("replaced", "")
    for change in changes:
        file = change.file
        if file.name != name:
            continue
        if change.kind in (REMOVED, VERSION_REMOVED):
            so_far = so_far or change.kind == REMOVED or file.version == fetching.version
        elif (change.kind, change.tag) == moves or (change.kind == "published" and not tag):
            is_other = file.content != fetching.content
            so_far = is_other and (so_far or goes_back(fetching, file, earlier))
    return so_far
