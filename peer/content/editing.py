"""Makes a manifest from an older one and a few changes. Pure.

The result shares its unchanged entries with the older manifest. That one is valid, so only the
changed entries and the new paths are checked.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Mapping, Sequence
from operator import attrgetter

from peer.content.manifest import (
    FileEntry,
    Kind,
    Manifest,
    Symlink,
    check_path,
    parents_of,
)
from tracker_raft.errors import BadRequest

ENTRIES_PER_SEARCH = 8
"""Checking one new path by binary searches takes as long as checking this many entries in a row."""

_path_of: Callable[[FileEntry | Symlink], str] = attrgetter("path")


def edited(
    old: Manifest,
    files: Iterable[FileEntry] = (),
    removed: Iterable[str] = (),
    directories: Iterable[str] | None = None,
    links: Iterable[Symlink] | None = None,
) -> Manifest:
    """Return ``old`` without the files at the paths ``removed``, and then with ``files``.

    Each of ``files`` replaces any file with its path. A removed path that is no file of ``old`` is
    ignored. ``directories`` and ``links`` replace those of ``old`` entirely, unless they are None.
    No argument needs to be sorted. Raises :class:`BadRequest` if the result is not valid.
    """
    changed = {_checked(old, entry.path): entry for entry in files}
    all_files = spliced(old.files, {**dict.fromkeys(removed), **changed})
    new_paths = [path for path in changed if old.number_of(path) is None]
    all_directories, all_links = old.directories, old.links
    if directories is not None and (given := tuple(directories)) != old.directories:
        all_directories = tuple(sorted(map(check_path, given)))
        new_paths += all_directories
    if links is not None and (given_links := tuple(links)) != old.links:
        new_paths += [check_path(link.path) for link in given_links]
        all_links = tuple(sorted(given_links, key=_path_of))
    parts = old.kind, old.piece_bytes, all_files, all_directories, all_links
    if len(new_paths) * ENTRIES_PER_SEARCH > len(all_files):
        return Manifest(*parts)
    manifest = Manifest._with_unchecked_paths(*parts, changed.values())
    _check_new_paths(manifest, new_paths)
    return manifest


def spliced(
    files: Sequence[FileEntry], changes: Mapping[str, FileEntry | None]
) -> tuple[FileEntry, ...]:
    """Return the sorted ``files`` with ``changes``, in which None removes a path. Nothing is
    checked."""
    result: list[FileEntry] = []
    done = 0
    for path in sorted(changes):  # the order of code points is the order of their UTF-8 bytes
        at = bisect_left(files, path, done, key=_path_of)
        result += files[done:at]
        done = at + (at < len(files) and files[at].path == path)
        if (entry := changes[path]) is not None:
            result.append(entry)
    result += files[done:]
    return tuple(result)


def _checked(old: Manifest, path: str) -> str:
    return path if old.kind is Kind.FILE and path == "" else check_path(path)


def _check_new_paths(manifest: Manifest, paths: Sequence[str]) -> None:
    """Check that none of ``paths`` is listed twice, or lies above or below a listed path."""

    def before(path: str) -> int:
        return (
            bisect_left(manifest.files, path, key=_path_of)
            + bisect_left(manifest.directories, path)
            + bisect_left(manifest.links, path, key=_path_of)
        )

    def listed(first: str, end: str) -> int:
        return before(end) - before(first)

    # No path has a NUL, and "0" is the character after "/".
    for path in paths:
        if listed(path, path + "\0") > 1:
            raise BadRequest(f"path {path!r} is listed twice")
        if listed(path + "/", path + "0"):
            raise BadRequest(f"path {path!r} is listed, but others lie below it")
    for parent in parents_of(paths):
        if listed(parent, parent + "\0"):
            raise BadRequest(f"path {parent!r} is listed, but others lie below it")
