"""Hashes stored files again, to find what the disk has damaged."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from peer.content.manifest import Manifest
from peer.files.partial import current_umask
from peer.files.scan import SourceFile
from peer.store.checked_file import DamagedFile, PublishedFile
from peer.store.layout import STORED_NS
from tracker_raft.system.descriptors import SHORT

SAVE_BYTES = 256 * 1024 * 1024
"""The position is saved whenever so much was read."""


def stored_mode(*, executable: bool, umask: int) -> int:
    return (0o555 if executable else 0o444) & ~umask


def confirm(source: SourceFile, file: PublishedFile, progress: Callable[[int], object]) -> bool:
    """Whether a file has the published bytes. If so, and its time is another one, it gets the time
    and the mode of a stored file back. Raises :class:`OSError` if this process can open no more
    files."""
    fd = _open(source)
    if fd is None:
        return False
    try:
        before = os.fstat(fd)
        file.read_all(fd, progress)
        after = os.fstat(fd)
        if after.st_mtime_ns != STORED_NS:
            if after.st_mtime_ns != before.st_mtime_ns:
                return False  # it is being written to
            os.fchmod(fd, stored_mode(executable=file.entry.executable, umask=current_umask()))
            os.utime(fd, ns=(STORED_NS, STORED_NS))
    except DamagedFile:
        return False
    finally:
        os.close(fd)
    return True


def _open(source: SourceFile) -> int | None:
    try:
        return os.open(source.path, source.flags)
    except OSError as error:
        if error.errno in SHORT:
            raise
        return None


@dataclass(frozen=True, slots=True)
class VerificationPass:
    """One pass over the files of a content."""

    manifest: Manifest
    ends: Callable[[], bool]
    """Whether to end before all is read."""
    read: Callable[[int], object]
    """Called with the bytes of each piece that was read. It may wait."""
    save: Callable[[int], object]
    """Gets the piece that was reached, for the next pass to begin with."""

    def damaged(self, sources: Iterable[SourceFile | None], first: int) -> Iterator[int]:
        """The files that are missing, cannot be read or have wrong bytes, from piece ``first`` on.
        Raises :class:`OSError` if this process can open no more files."""
        for file, source in enumerate(sources):
            run = self.manifest.pieces.pieces_of(file)
            if source is None or (
                run.count
                and run.end > first
                and not self._is_intact(file, source, max(run.first, first))
            ):
                yield file
            if self.ends():
                return

    def _is_intact(self, file: int, source: SourceFile, first: int) -> bool:
        """Whether the pieces from ``first`` on are right; those after the end are believed."""
        pieces = self.manifest.pieces
        published = PublishedFile(self.manifest.files[file], self.manifest.piece_bytes)
        fd = _open(source)
        if fd is None:
            return False
        try:
            unsaved_bytes = 0
            for span in pieces.spans(first, pieces.pieces_of(file).end - first):
                published.read(fd, span.offset)
                unsaved_bytes += span.length
                self.read(span.length)
                if (ends := self.ends()) or unsaved_bytes >= SAVE_BYTES:
                    self.save(span.piece + 1)
                    unsaved_bytes = 0
                if ends:
                    break
        except DamagedFile:
            return False
        finally:
            os.close(fd)
        return True
