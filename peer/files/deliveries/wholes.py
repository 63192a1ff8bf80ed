"""Finds the entries of a destination that an update with patterns changes, each in one step. Pure.

Rules
-----
* An entry that no pattern matches is never moved, copied or removed, so no kill can lose it.
* A matching entry is a *whole*, a directory with everything in it. The update as a whole is not
  atomic; repeating it completes it.
* A destination that has only matching entries is one whole.
* Of two entries that differ only in the form of an accent, a pattern that spells one of them
  removes only that one.
* If an entry that must stay is in the way, nothing is changed.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from pathlib import Path

from peer.content.file_filter import split_patterns, unmeant_twins
from peer.content.paths import is_within
from peer.files.deliveries.differences import parent_of
from peer.files.deliveries.survey import Survey
from peer.files.destination import is_no_content
from peer.files.source.selection import Selection
from tracker_raft.errors import LocalError


def selected_wholes(
    include: Sequence[str], found: Survey, wanted: set[str], directories: Container[str], top: Path
) -> set[str] | None:
    """Return the wholes, or None if the destination ``top`` is one. The patterns select the entries
    ``wanted`` of the version, of which ``directories`` are some. Raises :class:`LocalError`."""
    if not found.is_directory(""):
        return None
    selection, wholes, has_others = Selection(*split_patterns(include)), set[str](), False
    filled = {parent_of(path) for path in (*found.files, *found.others) if path}
    for path in sorted({*found.files, *found.others, *wanted} - {""}):
        if is_within(parent_of(path), wholes):
            continue
        # A matching directory may hold excluded entries, which must stay.
        is_whole = selection.takes(path) and not (selection.exclude and found.is_directory(path))
        if not found.has(path) or (is_whole and (path in wanted or not is_no_content(path))):
            wholes.add(path)
        elif path in wanted and not (path in directories and found.is_directory(path)):
            raise _in_the_way(top / path, is_here=found.is_directory(path))
        elif path not in filled:
            has_others = True
    twins = unmeant_twins(selection.include, wholes) - wanted
    return wholes - twins if has_others or twins or not any(map(found.has, wholes)) else None


def _in_the_way(place: Path, *, is_here: bool) -> LocalError:
    where = "here, but not in this version" if is_here else "in this version, but not here"
    return LocalError(
        f"{place} is a directory {where}, and the patterns do not select all of it. Move it away "
        f"and fetch again; the destination is unchanged"
    )
