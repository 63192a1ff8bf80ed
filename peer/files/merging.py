"""Updates the entries of a directory that ``--include`` selects, and leaves the others in place.

Rules
-----
* An entry that no pattern matches is never moved, copied or removed, so no kill can lose it.
* A matching entry is replaced in one step, a directory with everything in it. One that the new
  version lacks is removed last. The update as a whole is not atomic; repeating it completes it.
* A directory that has only matching entries is replaced as a whole, in one step.
* Of two entries that differ only in the form of an accent, a pattern that spells one of them
  removes only that one.
* Links are not followed. If an entry that must stay is in the way, nothing is changed.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from unicodedata import normalize

from peer.content.file_filter import split_patterns, unmeant_twins
from peer.files import failpoints
from peer.files.deletions import announce, deleted_by
from peer.files.destination import exists, is_directory, is_partial
from peer.files.final_name import KEPT, clear_respelled, give_name
from peer.files.open_files import sync_path
from peer.files.removal import make_writable, remove, writable
from peer.files.selection import Selection
from tracker_raft.errors import LocalError


class Steps(NamedTuple):
    """The entries that an update moves, each with all that is below it."""

    new: list[str]
    """The entries of the partial."""
    old: set[str]
    """The entries of the destination that are replaced or removed."""


def deliver(
    part: Path,
    destination: Path,
    include: Sequence[str],
    *,
    update: bool,
    durable: bool,
    by_file: bool = False,
    steps: Steps | None = None,
) -> bool:
    """Move the fetched entries in ``part``, which match ``include``, to ``destination``.

    It works as :func:`give_name` does, and returns whether something is left at ``part``.
    ``durable`` syncs the directories that change in place. A warning names the files that were
    deleted. ``steps`` says what to move if ``part`` lacks the files that stay.
    """
    if not (update and is_directory(destination)):
        return give_name(part, destination, update=update, by_file=by_file)
    selection = Selection(*split_patterns(include))
    if steps is None and include:
        old, has_others = _survey(destination, selection, part)
        steps = Steps(_arrivals(part, destination, selection), old) if has_others else None
    if steps is None or steps.new == [""]:
        return _replace_whole(part, destination, by_file)
    new, old = steps
    gone = old.difference(new)
    deleted = deleted_by(part, destination, only=old)
    changed = {(destination / path).parent for path in (*new, *gone)}
    with contextlib.ExitStack() as modes:
        for directory in sorted(changed):
            modes.enter_context(writable(directory))
        if clear_respelled(destination, new, old):
            _remove_all(part, destination, gone, by_file)
            gone = set()
        _exchange(part, destination, selection, steps, by_file)
        _remove_all(part, destination, gone, by_file)
    announce(destination, deleted)
    if durable:
        for directory in changed:
            sync_path(directory)
    return True


def selected_entries(
    part: Path | None, destination: Path, include: Sequence[str]
) -> set[str] | None:
    """Return the entries that an update with ``include`` replaces, adds or removes, each in one
    step. None means the whole directory. Without ``part``, the added ones are left out."""
    selection = Selection(*split_patterns(include))
    old, has_others = _survey(destination, selection, part)
    if not has_others:
        return None
    return old if part is None else old.union(_arrivals(part, destination, selection))


def _exchange(
    part: Path, destination: Path, selection: Selection, steps: Steps, by_file: bool
) -> None:
    # Replacing "a" may use the name "a.old" in the partial.
    for path in sorted(steps.new, reverse=True):
        make_writable(destination / path)  # a directory that moves has its ".." rewritten
        replaces = path in steps.old or selection.takes(path)
        give_name(part / path, destination / path, update=replaces, by_file=by_file)
        failpoints.reach("merge.moved")


def _remove_all(part: Path, destination: Path, gone: set[str], by_file: bool) -> None:
    for path in sorted(gone):
        if not by_file:  # so a directory goes in one step, and NFS leaves no open file here
            make_writable(destination / path)
            with contextlib.suppress(OSError):
                (destination / path).rename(part / os.urandom(8).hex())
        if not remove(destination / path):
            raise LocalError(
                f"{destination / path} is not in this version and cannot be removed; delete it "
                f"yourself"
            )


def _replace_whole(part: Path, destination: Path, by_file: bool) -> bool:
    deleted = deleted_by(part, destination)
    old_is_left = give_name(part, destination, update=True, by_file=by_file)
    announce(destination, deleted)
    return old_is_left


def _takes_whole(selection: Selection, destination: Path, path: str) -> bool:
    """Return whether the entry ``path`` can be replaced as a whole. A matching directory may hold
    excluded entries, which must stay."""
    return selection.takes(path) and not (selection.exclude and is_directory(destination / path))


def _survey(destination: Path, selection: Selection, part: Path | None) -> tuple[set[str], bool]:
    """Return the topmost matching paths in ``destination``, and whether it has anything else."""
    matching: set[str] = set()
    has_others, pending = False, [""]
    while pending:
        inside, entries = pending.pop(), []
        with contextlib.suppress(PermissionError), os.scandir(destination / inside) as listed:
            entries = list(listed)
        if inside and not entries:
            has_others = True  # an empty or unreadable directory
        for entry in entries:
            path = inside + entry.name
            if path in KEPT or is_partial(entry.name):
                has_others = True
            elif _takes_whole(selection, destination, path):
                matching.add(path)
            elif entry.is_dir(follow_symlinks=False) and selection.enters(path):
                pending.append(f"{path}/")
            else:
                has_others = True
    if twins := matching & unmeant_twins(selection.include, _with_twins(matching, part)):
        return matching - twins, True
    return matching, has_others or not matching


def _with_twins(paths: set[str], part: Path | None) -> set[str]:
    """Return ``paths``, and their other Unicode forms that ``part`` has."""
    accented = [path for path in paths if not path.isascii()]
    forms = (normalize(form, path) for path in accented for form in ("NFC", "NFD"))
    return paths.union(one for one in forms if part is not None and exists(part / one))


def _arrivals(part: Path, destination: Path, selection: Selection) -> list[str]:
    """Return the topmost paths in ``part`` that match, or that ``destination`` lacks.

    Raises :class:`LocalError` if an entry that must stay has the name of a new directory.
    """
    arrivals, pending = [], [""]
    while pending:
        inside = pending.pop()
        for name in os.listdir(part / inside):  # noqa: PTH208
            path = inside + name
            if _takes_whole(selection, destination, path) or not exists(destination / path):
                arrivals.append(path)
            elif is_directory(destination / path) and is_directory(part / path):
                pending.append(f"{path}/")
            else:
                is_here = is_directory(destination / path)
                where = (
                    "here, but not in this version" if is_here else "in this version, but not here"
                )
                raise LocalError(
                    f"{destination / path} is a directory {where}, and the patterns do not select "
                    f"all of it. Move it away and fetch again; the destination is unchanged"
                )
    return arrivals
