"""Finds and lists the files of a content, at a cost that hardly grows with their number. Pure.

A manifest has its files in the order of their UTF-8 bytes, which is also the order of Python's
texts.
"""

from __future__ import annotations

import json
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from functools import cached_property
from operator import attrgetter
from typing import Final, NamedTuple

from peer.content.manifest import FileEntry, Kind, Manifest
from peer.content.tree import FileTree
from tracker_raft.errors import NotFound
from tracker_raft.support.checks import is_plain_path

_PATH: Final = attrgetter("path")


class Listed(NamedTuple):
    path: str
    entry: FileEntry | None
    """The manifest's entry for the file. None means that ``path`` is a prefix that files share,
    such as a directory."""


class Index:
    """Finds and lists the files of a manifest by path. Any thread may use it."""

    def __init__(self, manifest: Manifest) -> None:
        self.manifest = manifest
        self.is_file = manifest.kind is Kind.FILE

    @cached_property
    def tree(self) -> FileTree:
        return FileTree(self.manifest)

    def number(self, path: str) -> int:
        """The position of a file in the manifest, with links followed. ``""`` is the file of a
        content that is one. Raises :class:`NotFound`."""
        if (number := self._find(path)) is None:
            raise NotFound(f"this version has no file {path!r}: {self.manifest}")
        return number

    def file(self, path: str) -> FileEntry:
        """Return the manifest's entry for ``path``, following links. Raises :class:`NotFound`."""
        return self.manifest.files[self.number(path)]

    def _find(self, path: str) -> int | None:
        number = self.manifest.number_of(path)
        if number is None and self.manifest.links and is_plain_path(path):
            target = self.tree.find(path)
            return None if target is None else self.manifest.number_of(target)
        return number

    def walk(self, prefix: str = "", *, after: str = "", delimiter: str = "") -> Iterator[Listed]:
        """Yield in order the files whose path begins with ``prefix`` and sorts after ``after``.
        Files with a ``delimiter`` after the prefix are grouped into one entry, which ends with that
        delimiter. A link to a file counts as a file; a link to a directory is not entered."""
        files = self._with_links
        at = bisect_left(files, prefix, key=_PATH)
        if after:
            at = max(at, bisect_right(files, after, key=_PATH))
        while at < len(files) and (path := files[at].path).startswith(prefix):
            cut = path.find(delimiter, len(prefix)) if delimiter else -1
            if cut < 0:
                yield Listed(path, files[at])
                at += 1
                continue
            shared = path[: cut + len(delimiter)]
            if shared > after:
                yield Listed(shared, None)
            at = _end_of(files, shared, at)

    @cached_property
    def _with_links(self) -> Sequence[FileEntry]:
        files = self.manifest.files
        linked = [
            FileEntry(link.path, (to := files[number]).size, to.executable, to.hashes)
            for link in self.manifest.links
            if (number := self._find(link.path)) is not None
        ]
        return sorted([*files, *linked], key=_PATH) if linked else files


def _end_of(files: Sequence[FileEntry], prefix: str, start: int) -> int:
    """The position behind the last file that begins with ``prefix``."""
    return bisect_right(files, prefix, start, key=lambda file: file.path[: len(prefix)])


def listing_of(manifest: Manifest) -> bytes:
    """Return the JSON that a program gets when it opens a directory."""
    return json.dumps([{"path": file.path, "size": file.size} for file in manifest.files]).encode()
