"""Hashes stored files again, to find what the disk has damaged."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Generator, Iterable

from msgspec import Struct, field

from peer.content.manifest import Manifest
from peer.files.partials.partial import current_umask
from peer.files.source.scan import SourceFile
from peer.fleet.store.disk import Disk
from peer.fleet.store.file_times import is_marked, mark
from peer.reading.checked_file import DamagedFile, PublishedFile
from tracker_raft.support.system.descriptors import SHORT

SAVE_BYTES = 256 * 1024 * 1024
"""The number of bytes after which a verification saves its position."""


def stored_mode(*, executable: bool, umask: int) -> int:
    return (0o555 if executable else 0o444) & ~umask


def confirm(
    source: SourceFile, file: PublishedFile, progress: Callable[[int], object], disk: Disk
) -> bool:
    """Whether a file has the published bytes. Raises :class:`OSError` if this process can open no
    more files, or the disk fails to open it."""
    fd = _open(source, disk)
    if fd is None:
        return False
    try:
        before = os.fstat(fd)
        file.read_all(fd, progress)
        after_ns = os.fstat(fd).st_mtime_ns
        return is_marked(after_ns) or after_ns == before.st_mtime_ns  # else it is written to
    except DamagedFile:
        return False
    finally:
        os.close(fd)


def restore(source: SourceFile, file: PublishedFile, disk: Disk) -> None:
    """Give a confirmed file the mode and time of a stored one. Raises :class:`OSError`."""
    disk.chmod(source.path, stored_mode(executable=file.entry.executable, umask=current_umask()))
    mark(source.path, disk)


def _open(source: SourceFile, disk: Disk) -> int | None:
    try:
        return disk.open(source.path, source.flags)
    except OSError as error:
        if error.errno in SHORT or error.errno == errno.EIO:  # that says nothing of its bytes
            raise
        return None


class VerificationPass(Struct, frozen=True):
    """One pass that hashes the files of a content to find damage."""

    manifest: Manifest
    save: Callable[[int], object]
    """The callback that saves the number of the piece at which the next verification resumes."""
    disk: Disk
    damaged: list[int] = field(default_factory=list)
    """The files so far that are missing, cannot be read or have wrong bytes."""

    def run(self, sources: Iterable[SourceFile | None], first: int) -> Generator[int]:
        """Hash from piece ``first`` on, and yield the bytes of each piece. Closing it saves the
        position. Raises :class:`OSError` if this process can open no more files."""
        for file, source in enumerate(sources):
            run = self.manifest.pieces.pieces_of(file)
            if source is None:
                self.damaged.append(file)
            elif run.count and run.end > first:
                try:
                    yield from self._read(file, source, max(run.first, first))
                except DamagedFile:
                    self.damaged.append(file)

    def _read(self, file: int, source: SourceFile, first: int) -> Generator[int]:
        pieces = self.manifest.pieces
        published = PublishedFile(self.manifest.files[file], self.manifest.piece_bytes)
        fd = _open(source, self.disk)
        if fd is None:
            raise DamagedFile(published)
        try:
            unsaved_bytes = 0
            for span in pieces.spans(first, pieces.pieces_of(file).end - first):
                published.read(fd, span.offset)
                unsaved_bytes += span.length
                try:
                    yield span.length
                except GeneratorExit:
                    self.save(span.piece + 1)
                    raise
                if unsaved_bytes >= SAVE_BYTES:
                    self.save(span.piece + 1)
                    unsaved_bytes = 0
        finally:
            os.close(fd)
