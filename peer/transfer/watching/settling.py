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

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from peer.content.manifest import Kind
from peer.files.listing import Listing
from peer.files.mistakes import IGNORE_FILE

QUIET_S: Final = 2.0
AFTER_DELETION_S: Final = 10.0
WHILE_OPEN_S: Final = 30.0
"""A database or a log stays open for good, so an open file only delays a version."""

EDITORS_FILES: Final = (
    *(".*.sw[a-p]", ".*.kate-swp", ".#*", "#*#"),  # Vim, Kate and Emacs
    *(".~lock.*#", "~$*", ".goutputstream-*"),  # LibreOffice, Microsoft Office and GNOME
)
"""The swap and lock files that editors keep beside a document. They hold unsaved text, and change
without a save."""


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


def changed(before: State, after: State) -> set[str]:
    """Return the paths that were added, changed or removed."""
    return {path for path, _ in before.entries.items() ^ after.entries.items()}


def why_never(published: State, now: State) -> str:
    """Say why ``now`` must not replace ``published``, or return an empty text."""
    if now.kind is not published.kind:
        return f"is a {'file' if now.kind is Kind.FILE else 'directory'} now"
    return "has no files any more" if published.files and not now.files else ""


def quiet_needed_s(published: State, now: State, being_written: Collection[str]) -> float:
    """Return how long ``now`` must stay the same before it replaces ``published``."""
    if not changed(published, now).isdisjoint(being_written):
        return WHILE_OPEN_S
    if published.files - now.files or published.filled - now.filled:
        return AFTER_DELETION_S
    return QUIET_S
