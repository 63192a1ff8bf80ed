"""Decides when the listing of a watched path may be published. Pure.

Rules
-----
* A listing counts only after it has stayed the same for a while, so the steps of a save make one
  version, and no half-written file is published.
* That takes longer if files have gone or become empty, because a build or a sync often deletes them
  before it writes them again. It takes longest while a writer still has a changed file open.
* A path that has lost all its files, or is of another kind now, is never published. It looks the
  same as a disk that is no longer mounted.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from peer.content.file_filter import compile_patterns
from peer.content.manifest import Kind
from peer.files.listing import Listing
from peer.files.mistakes import IGNORE_FILE
from peer.files.selection import Selection

QUIET_S: Final = 2.0
AFTER_DELETION_S: Final = 10.0
WHILE_OPEN_S: Final = 20.0
"""A database or a log stays open for good, so an open file only delays a version. A fetch waits
30 s for the next one."""
WARN_S: Final = 60.0
"""The time after which a path that never settles gets a warning."""

EDITORS_FILES: Final = (
    *(".*.sw[a-p]", ".*.kate-swp", ".#*", "#*#"),  # Vim, Kate and Emacs
    *(".~lock.*#", "~$*", ".goutputstream-*"),  # LibreOffice, Microsoft Office and GNOME
)
"""The swap and lock files that editors keep beside a document. They hold unsaved text, and change
without a save."""
_OF_EDITORS: Final = compile_patterns(EDITORS_FILES)


class WatchedSelection(Selection):
    """The selection ``given`` without :data:`EDITORS_FILES`, and without the paths ``own``."""

    def __init__(self, given: Selection, own: Collection[str] = ()) -> None:
        super().__init__(given.include, given.exclude)
        self._own = own

    @property
    def has_patterns(self) -> bool:
        return True

    def takes(self, path: str) -> bool:
        is_left_out = path in self._own or _OF_EDITORS.fullmatch(path.rpartition("/")[2])
        return not is_left_out and super().takes(path)


class State(NamedTuple):
    """What a listing says about a path. Two states are equal if nothing has changed."""

    kind: Kind
    entries: Mapping[str, object]
    """The stamps of each file, the target of each link, and None for each empty directory."""
    filled: frozenset[str]
    """The links, and the files that have bytes."""

    @classmethod
    def of(cls, listing: Listing) -> State:
        links = {link.path: link.target for link in listing.links}
        files = {path: file.stamps for path, file in listing.files.items()}
        filled = {path for path, file in listing.files.items() if file.source.size}
        entries = {**dict.fromkeys(listing.directories), **links, **files}
        return cls(listing.kind, entries, frozenset(filled | links.keys()))

    @property
    def files(self) -> set[str]:
        """The files and links, without those that only say what to leave out."""
        paths = (path for path, value in self.entries.items() if value is not None)
        return {path for path in paths if path.rpartition("/")[2] != IGNORE_FILE}


class Step(NamedTuple):
    """What to do after a listing."""

    wait_s: float
    """0 means to publish now, and infinity that there is nothing to publish."""
    warning: str = ""
    rehash: bool = False
    """Whether bytes have changed under their old stamps, so that no known hash counts."""


class Settling:
    """Follows the listings of the path ``top``. ``published`` is the one that its name has."""

    def __init__(self, top: str, published: State) -> None:
        self._top = top
        self._unsettled_since_s = math.inf
        """Since when each published version was withdrawn again before the next listing."""
        self._restless = ""
        self.done(published)

    def done(self, published: State) -> None:
        """Record that ``published`` is the newest version, and is served."""
        self.published = published
        self._last: State | None = published
        self._same_since_s = math.inf
        self._has_differed = False

    def unreadable(self, why: str, now_s: float) -> str:
        """Record that the path cannot be listed. Return a warning once that has lasted longer than
        a save does."""
        if self._last is not None:
            self._last, self._same_since_s, self._has_differed = None, now_s, True
            self._unsettled_since_s = math.inf
        is_lasting = now_s - self._same_since_s >= QUIET_S
        return f"{why}. The share waits until that changes" if is_lasting else ""

    def seen(
        self, state: State, being_written: Collection[str], now_s: float, *, is_served: bool
    ) -> Step:
        """Record a listing. ``is_served`` says whether the published version is still served."""
        before, self._last = self._last, state
        if state == self.published and is_served:
            self.done(state)
            self._unsettled_since_s, self._restless = math.inf, ""
            return Step(math.inf)
        self._has_differed |= state != self.published
        if state != before or self._same_since_s == math.inf:
            self._same_since_s = now_s
            self._unsettled_since_s = min(self._unsettled_since_s, now_s)
            if before and not self._restless and now_s - self._unsettled_since_s >= WARN_S:
                self._restless = self._never_settles(min(_changed(before, state), default=""))
        left_s = self._same_since_s + self._quiet_needed_s(state, being_written) - now_s
        if left_s > 0:
            return Step(left_s, self._restless)
        if why := self._why_never(state):
            self._unsettled_since_s = math.inf
            return Step(math.inf, f"{self._top} {why}, so the share waits until it is back")
        return Step(0.0, rehash=not self._has_differed)

    def _quiet_needed_s(self, now: State, being_written: Collection[str]) -> float:
        published = self.published
        if being_written and not _changed(published, now).isdisjoint(being_written):
            return WHILE_OPEN_S
        if published.files - now.files or published.filled - now.filled:
            return AFTER_DELETION_S
        return QUIET_S

    def _why_never(self, now: State) -> str:
        if now.kind is not self.published.kind:
            return f"was replaced by a {'file' if now.kind is Kind.FILE else 'directory'}"
        return "has lost all its files" if self.published.files and not now.files else ""

    def _never_settles(self, path: str) -> str:
        cure = ". If that file always changes, exclude it" if path else ""
        place = f"{self._top}/{path}" if path else self._top
        return f"{place} keeps changing, so nobody can fetch this share until it rests{cure}"


def _changed(before: State, after: State) -> set[str]:
    """Return the paths that were added, changed or removed."""
    return {path for path, _ in before.entries.items() ^ after.entries.items()}
