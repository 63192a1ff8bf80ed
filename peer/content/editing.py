"""Makes a manifest from an older one and a few changes. Pure.

The result shares its unchanged entries with the older manifest. That one is valid, so only the
changed entries and the new paths are checked. Its encoding is cut from the older one too.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import repeat

import msgpack

from peer.content.manifest import (
    LIMITS,
    FileEntry,
    Kind,
    Manifest,
    Symlink,
    check_path,
    frame_of,
    parents_of,
    path_of,
    row_of,
)
from tracker_raft.errors import BadRequest

ENTRIES_PER_SEARCH = 8
"""Checking one new path by binary searches takes as long as checking this many entries in a row."""


class Splice[T]:
    """The sorted list ``old`` with ``changes``, in which None removes a path. Nothing is checked.
    It yields the slices of ``old`` that stay, and the new entries between them."""

    def __init__(
        self, old: Sequence[T], changes: Mapping[str, T | None], key: Callable[[T], str]
    ) -> None:
        self._old = old
        self._parts: list[slice | T] = []
        done = 0
        for path in sorted(changes):  # the order of code points is the order of their UTF-8 bytes
            if (at := bisect_left(old, path, done, key=key)) > done:
                self._parts.append(slice(done, at))
            done = at + (at < len(old) and key(old[at]) == path)
            if (entry := changes[path]) is not None:
                self._parts.append(entry)
        self._parts.append(slice(done, len(old)))

    def __iter__(self) -> Iterator[slice | T]:
        return iter(self._parts)

    def of[V](self, values: Sequence[V], value_of: Callable[[T], V]) -> list[V]:
        """Return a value for each entry of the result, given the ``values`` of the old ones."""
        result: list[V] = []
        for part in self._parts:
            result += values[part] if isinstance(part, slice) else [value_of(part)]
        return result

    def entries(self) -> tuple[T, ...]:
        """Return the entries of the result."""
        return tuple(self.of(self._old, lambda entry: entry))


def spliced[T](
    old: Sequence[T], changes: Mapping[str, T | None], key: Callable[[T], str]
) -> tuple[T, ...]:
    """Return the entries of a :class:`Splice`."""
    return Splice(old, changes, key).entries()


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
    splice = Splice[FileEntry](old.files, {**dict.fromkeys(removed), **changed}, path_of)
    all_files = splice.entries()
    new_paths = [path for path in changed if old.number_of(path) is None]
    all_directories, all_links = old.directories, old.links
    if directories is not None and (given := tuple(directories)) != old.directories:
        all_directories = tuple(sorted(map(check_path, given)))
        new_paths += all_directories
    if links is not None and (given_links := tuple(links)) != old.links:
        new_paths += [check_path(link.path) for link in given_links]
        all_links = tuple(sorted(given_links, key=path_of))
    parts = all_files, all_directories, all_links
    if (len(new_paths) + len(changed)) * ENTRIES_PER_SEARCH > len(all_files):
        return Manifest(old.kind, old.piece_bytes, *parts)
    sizes = [part if isinstance(part, slice) else part.size for part in splice]
    manifest = Manifest._with_unchecked_paths(old, *parts, changed.values(), sizes)
    _check_new_paths(manifest, new_paths)
    if "_encoded" in vars(old):
        encoded = b"".join(_encoded_parts(old, splice, manifest))
        if len(encoded) <= LIMITS.manifest_bytes_max:  # else encode() raises the error
            vars(manifest)["_encoded"] = encoded
    return manifest


def _encoded_parts(
    old: Manifest, splice: Splice[FileEntry], new: Manifest
) -> Iterator[bytes | memoryview]:
    (old_head, old_tail), (head, tail) = frame_of(old), frame_of(new)
    rows, passed = memoryview(old.encode())[len(old_head) : -len(old_tail)], 0
    unpacker = msgpack.Unpacker(max_buffer_size=len(rows) or 1)
    unpacker.feed(rows)

    def offset_of(row: int) -> int:
        nonlocal passed
        if row == len(old.files):
            return len(rows)
        deque(map(msgpack.Unpacker.skip, repeat(unpacker, row - passed)), 0)
        passed = row
        return int(unpacker.tell())

    yield head
    for part in splice:
        if isinstance(part, slice):
            yield rows[offset_of(part.start) : offset_of(part.stop)]
        else:
            yield msgpack.packb(row_of(part))
    yield tail


def _checked(old: Manifest, path: str) -> str:
    return path if old.kind is Kind.FILE and path == "" else check_path(path)


def _check_new_paths(manifest: Manifest, paths: Sequence[str]) -> None:
    """Check that none of ``paths`` is listed twice, or lies above or below a listed path."""

    def before(path: str) -> int:
        return (
            bisect_left(manifest.files, path, key=path_of)
            + bisect_left(manifest.directories, path)
            + bisect_left(manifest.links, path, key=path_of)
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
