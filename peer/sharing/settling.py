"""Decides when the listing of a watched path may be published. Pure.

Rules
-----
* A listing counts only after it has stayed the same for a while, so the steps of a save make one
  version, and no half-written file is published.
* That takes longer if files have gone or become empty, because a build or a sync often deletes them
  before it writes them again. It takes longest while a writer still has a changed file open.
* A path that has lost all its files, or is of another kind now, is never published. It looks the
  same as a disk that is no longer mounted. The user may allow the first.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from peer.content.manifest import Kind, Symlink
from peer.files.source.listing import ListedFile, Listing
from peer.files.source.mistakes import IGNORE_FILE

QUIET_S: Final = 2.0
AFTER_DELETION_S: Final = 10.0
WHILE_OPEN_S: Final = 20.0
"""A database or a log stays open for good, so this only delays a version. A fetch waits
30 s for the next one. Half-written files wait longer (:mod:`.in_use`)."""
WARN_S: Final = 60.0
"""The time after which a path that never settles gets a warning."""
IF_GROWING: Final = "If it only grows, as a log does, share it with --live --log '*'"
IF_INDEPENDENT: Final = "If the files do not depend on each other, share them with --live"

EMPTY: Final = "empty directory"
Entry = ListedFile | Symlink | str
"""What a path of a listing holds. The only text is :data:`EMPTY`."""
Changes = Mapping[str, tuple[Entry | None, Entry | None]]
"""The old and the new entry of each changed path. None means that there is none."""


def entries_of(listing: Listing) -> dict[str, Entry]:
    links = {link.path: link for link in listing.links}
    return {**dict.fromkeys(listing.directories, EMPTY), **links, **listing.files}


def is_file(path: str, entry: Entry | None) -> bool:
    """Return whether this is a file or a link, other than one that only says what to leave out."""
    return entry is not None and entry is not EMPTY and path.rpartition("/")[2] != IGNORE_FILE


def any_file(entries: Mapping[str, Entry]) -> bool:
    return any(map(is_file, entries, entries.values()))


def if_restless(top: str) -> str:
    """Return the remedy for a file that never rests. Another pattern would make another share."""
    return f"If that file always changes, name it in {top}/{IGNORE_FILE}. {IF_INDEPENDENT}"


def is_lost(path: str, old: Entry | None, now: Entry | None) -> bool:
    """Return whether a file has gone or become empty."""
    has_gone = is_file(path, old) and not is_file(path, now)
    return has_gone or (_is_filled(old) and not _is_filled(now))


def _is_filled(entry: Entry | None) -> bool:
    return entry.source.size > 0 if isinstance(entry, ListedFile) else isinstance(entry, Symlink)


class Step(NamedTuple):
    """What to do after a look."""

    wait_s: float
    """0 means to publish now, and infinity that there is nothing to publish."""
    warning: str = ""


class Settling:
    """Follows the changes of the path ``top``. Its name has a version of that ``kind``."""

    def __init__(self, top: str, kind: Kind, *, has_files: bool, may_empty: bool = False) -> None:
        self._top, self._kind, self._may_empty = top, kind, may_empty
        self._unreadable_since_s = math.inf
        self.done(has_files=has_files)

    def done(self, *, has_files: bool) -> None:
        """Record that the path is published as it is, and served."""
        self._had_files = has_files
        self._published: dict[str, Entry | None] = {}
        """The published entry of each path that has another one now."""
        self._lost: set[str] = set()
        """Those of them that have gone or become empty."""
        self._doubted: set[str] = set()
        self._changed_s = self._unsettled_since_s = math.inf
        self._restless = ""

    def changed(self, changes: Changes, at_s: float) -> None:
        """Record changes, of which the last has happened no later than ``at_s``."""
        for path, (before, now) in changes.items():
            old = self._published.setdefault(path, before)
            if is_lost(path, old, now):
                self._lost.add(path)
            else:
                self._lost.discard(path)
            if old == now:
                del self._published[path]
        if changes:
            self._stir(at_s)
            if not self._restless and at_s - self._unsettled_since_s >= WARN_S:
                self._restless = self._never_settles(min(changes))

    def doubt(self, path: str, now_s: float) -> None:
        """Record that the bytes of a file have changed, and its stamps have not."""
        self._doubted.add(path)
        self._stir(now_s)

    def _stir(self, at_s: float) -> None:
        self._changed_s = at_s if self._changed_s == math.inf else max(self._changed_s, at_s)
        self._unsettled_since_s = min(self._unsettled_since_s, at_s)

    def unreadable(self, why: str, now_s: float) -> str:
        """Record that the path cannot be listed. Return a warning once that has lasted longer than
        a save does."""
        self._unreadable_since_s = min(self._unreadable_since_s, now_s)
        self._changed_s = self._unsettled_since_s = math.inf
        self._restless = ""
        is_lasting = now_s - self._unreadable_since_s >= QUIET_S
        return f"{why}. The share waits until that changes" if is_lasting else ""

    def seen(
        self,
        kind: Kind,
        being_written: Collection[str],
        now_s: float,
        *,
        has_files: bool,
        is_served: bool,
    ) -> Step:
        """Decide after a look without errors. ``is_served`` says whether the newest version is the
        one that was published last, and is still served."""
        if self._changed_s == math.inf or self._unreadable_since_s < math.inf:
            self._unreadable_since_s = math.inf
            self._stir(now_s)
        if is_served and not (self._published or self._doubted) and kind is self._kind:
            self.done(has_files=has_files)
            return Step(math.inf)
        left_s = self._changed_s + self._quiet_needed_s(being_written) - now_s
        if left_s > 0:
            return Step(left_s, self._restless)
        if why := self.why_never(kind, has_files):
            self._unsettled_since_s = math.inf
            return Step(math.inf, f"{self._top} {why}, so the share waits until it is back")
        return Step(0.0)

    def _quiet_needed_s(self, being_written: Collection[str]) -> float:
        if any(path in self._published for path in being_written):
            return WHILE_OPEN_S
        return AFTER_DELETION_S if self._lost else QUIET_S

    def why_never(self, kind: Kind, has_files: bool) -> str:
        """Return why a path in this state is not published at all, if so."""
        if kind is not self._kind:
            return f"was replaced by a {'file' if kind is Kind.FILE else 'directory'}"
        is_emptied = self._had_files and not has_files and not self._may_empty
        return "has lost all its files" if is_emptied else ""

    def held(self, why: str, now_s: float) -> Step:
        """Decide about a path that has settled, but has a half-written file."""
        is_lasting = now_s - self._unsettled_since_s >= WARN_S
        return Step(QUIET_S, f"no new version appears, because {why}" if is_lasting else "")

    def _never_settles(self, path: str) -> str:
        cure = if_restless(self._top) if path else IF_GROWING
        place = f"{self._top}/{path}" if path else self._top
        return f"{place} keeps changing, so no new version appears until it rests. {cure}"
