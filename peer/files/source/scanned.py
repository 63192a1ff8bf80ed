"""Files that were hashed: their manifest, and how to see that one has changed since."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Self, overload

from msgspec import Struct

from peer.content.editing import Splice, edited, spliced
from peer.content.manifest import FileEntry, Manifest, Symlink, path_of
from peer.files.source.hash_cache import modification_time_in, size_in, stamps_of
from peer.tasks.directory_watch import Reports
from tracker_raft.errors import LocalError
from tracker_raft.support.system.native import files as fs

HashProgress = Callable[[int, int], object]
"""A callback that gets the hashed and the total bytes. It is called from any thread, one call at a
time."""


@dataclass(slots=True)
class SourceFile:
    """A file on this machine, and its state when it was hashed."""

    path: str
    size: int
    mtime_ns: int | None
    """The file's modification time when it was hashed. If it is None, the first :meth:`check` sets
    it."""
    stamps: bytes | None = None
    """The file's size, times, inode and device when it was hashed
    (:func:`peer.files.source.hash_cache.stamps_of`). If it is None, the first :meth:`check` sets
    it."""
    linked: bool = False
    """Whether the file was reached through a symbolic link when it was shared."""
    was_open: bool = field(default=False, compare=False)
    """Whether a program had the file open for writing when it was hashed."""
    is_unproven: bool = field(default=False, compare=False)
    """Whether a memory mapping may change its bytes under these stamps (:mod:`.writers`)."""

    @classmethod
    def stamped(cls, path: str, stamps: bytes) -> Self:
        return cls(path, size_in(stamps), modification_time_in(stamps), stamps)

    @property
    def flags(self) -> int:
        """The flags that open the file. A link or pipe that has replaced it is neither
        followed nor waited for."""
        flags = os.O_RDONLY | fs.NO_WAIT | fs.GIVES_WAY
        return flags if self.linked else flags | fs.NO_FOLLOW

    def check(self, found: os.stat_result) -> None:
        """Raise :class:`LocalError` if ``found`` is not the status of the file as it was hashed.

        Device and inode must match, so that no link can lead to another file. So must the change
        time, which no program can set back.
        """
        if self.mtime_ns is None:
            self.mtime_ns = found.st_mtime_ns
        if self.stamps is None:
            self.stamps = stamps_of(found)
        if found.st_size != self.size or found.st_mtime_ns != self.mtime_ns:
            before = f"; it had {self.size}"
            if found.st_size == self.size:
                before = " as before, and was written to since"
            raise LocalError(f"{self.path} changed: it has {found.st_size} bytes{before}")
        if stamps_of(found) != self.stamps:
            raise LocalError(
                f"{self.path} changed under its old size and time: it is another file, or was "
                f"written or renamed since"
            )


class LazySources(Sequence[SourceFile]):
    """The sources of ``files``, each made when it is first needed. Any thread may use it."""

    def __init__(
        self, files: Sequence[FileEntry], source_of: Callable[[FileEntry], SourceFile]
    ) -> None:
        self._files, self._source_of = files, source_of
        self._made: dict[str, SourceFile] = {}

    def __len__(self) -> int:
        return len(self._files)

    @overload
    def __getitem__(self, at: int) -> SourceFile: ...
    @overload
    def __getitem__(self, at: slice) -> list[SourceFile]: ...
    def __getitem__(self, at: int | slice) -> SourceFile | list[SourceFile]:
        if isinstance(at, slice):
            return [*map(self._source, self._files[at])]
        return self._source(self._files[at])

    def _source(self, entry: FileEntry) -> SourceFile:
        made = self._made  # a check or a renewal writes to the source, so there is only one
        return made.get(entry.path) or made.setdefault(entry.path, self._source_of(entry))


class Scanned(Struct, frozen=True):
    """A manifest, with the source of each of its files in the same order."""

    manifest: Manifest
    sources: Sequence[SourceFile]
    encoded: bytes | None = None
    """The encoded manifest, if available."""
    reports: Reports | None = None
    """The paths at which the files may differ from their sources, if somebody watches them."""

    def edited(
        self,
        files: Mapping[str, FileEntry | None],
        sources: Callable[[FileEntry], SourceFile],
        directories: Mapping[str, str | None],
        links: Mapping[str, Symlink | None],
    ) -> Scanned:
        """Return the next version. Each mapping has the paths that may have changed, with None
        where there is no such entry now. Raises :class:`BadRequest` and :class:`TooLarge`."""
        old = self.manifest
        manifest = edited(
            old,
            filter(None, files.values()),
            files,
            spliced(old.directories, directories, str),
            spliced(old.links, links, path_of),
        )
        all_sources = Splice(old.files, files, path_of).of(self.sources, sources)
        return Scanned(manifest, tuple(all_sources), manifest.encode())
