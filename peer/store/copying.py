"""Creates a stored content at a destination: as a reflink where the file system can, else as a copy
without the holes, or as hard links. Reflinks and copies are hashed; links read nothing.

The destination is checked, and gets its final name, as that of a fetch (:mod:`peer.files`).
"""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH108

from __future__ import annotations

import contextlib
import errno
import fcntl
import logging
import os
from collections.abc import Callable, Container, Iterable, Sequence
from pathlib import Path

from peer.content.file_filter import select_files
from peer.content.manifest import Kind, content_id
from peer.files.destination import (
    check_at_the_end,
    check_destination,
    check_kind,
    check_names,
    explained,
    free_bytes,
    part_path,
)
from peer.files.holes import write_sparse
from peer.files.keeping import deliver_keeping
from peer.files.merging import deliver
from peer.files.open_files import sync_path, write_all
from peer.files.partial import Partial, create
from peer.files.removal import remove
from peer.files.scan import Scanned, SourceFile
from peer.files.written import WrittenVersions
from peer.store.checked_file import DamagedFile, PublishedFile
from peer.store.disk import DISK
from peer.store.file_times import date_after, state_of
from tracker_raft.errors import LocalError
from tracker_raft.support.system.descriptors import SHORT

SMALL_BYTES = 64 * 1024
"""A file up to this size is copied with one read and one write, without looking for holes."""
_CLONE = 1 << 30 | 4 << 16 | 0x94 << 8 | 9
"""FICLONE."""
_CANNOT = (errno.EOPNOTSUPP, errno.EXDEV, errno.EINVAL, errno.ENOTTY, errno.ENOSYS, errno.EPERM)

_log = logging.getLogger(__name__)

CopyProgress = Callable[[int, int], None]
"""Called with the copied and the total bytes."""


def copy_out(
    scanned: Scanned,
    destination: Path,
    *,
    include: Sequence[str] = (),
    update: bool = False,
    link: bool = False,
    durable: bool = False,
    progress: CopyProgress | None = None,
    only: Container[int] | None = None,
    written: WrittenVersions | None = None,
    confirm: Callable[[], object] = lambda: None,
) -> None:
    """Create a content at ``destination``. ``only``: the numbers of the files whose data is needed.
    ``written``: the record of a follower, which replaces only its own files. ``confirm`` is called
    before the final name is given, and may raise.
    Raises :class:`LocalError`, :class:`DamagedFile`, and :class:`BadRequest` for ``include``; the
    destination is then as it was."""
    manifest = scanned.manifest
    selected = select_files(manifest, include)
    tree = manifest.kind is Kind.TREE
    check_destination(destination, update=update, keeps=written is not None)
    check_kind(destination, tree=tree)
    part = part_path(destination, content_id(scanned.encoded or manifest.encode()))
    check_names(manifest, part)
    files = [file for file in selected.files if only is None or file in only]
    total = sum(manifest.files[file].size for file in files)
    copier = _Copier(part.parent, total, link=link, progress=progress)
    # A linked file is never a partial: the next fetch would write to it.
    whole = Path(f"{part}.old") if link and not tree and manifest.size else part
    partial = Partial(part, destination, manifest, selected)
    with explained(f"write {destination}"):
        partial.lock()
        try:
            partial.prepare()
            for file in files:
                entry, source = manifest.files[file], scanned.sources[file]
                if entry.size:
                    target = f"{whole}/{entry.path}" if tree else str(whole)
                    copier.create(source, target, PublishedFile(entry, manifest.piece_bytes))
            partial.add_empty_files_and_links()
            if link and update:
                _date_links((manifest.files[n].path for n in selected.files), destination, whole)
            if durable:
                partial.sync()
            confirm()
            copier.check_created(f"{whole}/{directory}" for directory in selected.directories)
            if update:
                check_at_the_end(destination, tree=tree)
            partial.publish()
            if written is None:
                old_is_left = deliver(whole, destination, include, update=update, durable=durable)
            else:
                old_is_left = deliver_keeping(
                    whole, destination, manifest, written, durable=durable
                )
            if old_is_left and not remove(whole):
                _log.warning("cannot remove the replaced files in %s", whole)
            if whole != part:
                partial.remove()
        except BaseException:
            remove(whole)
            partial.remove()
            raise
        finally:
            partial.unlock()
        if durable:
            sync_path(destination.parent)


def _date_links(paths: Iterable[str], old: Path, new: Path) -> None:
    """Let the files at ``new`` look newer than those that they replace. Copies do so anyway."""
    ends = (f"/{path}" if path else "" for path in paths)
    try:
        date_after(((f"{old}{end}", f"{new}{end}") for end in ends), DISK)
    except OSError as error:
        _log.warning("changed files in %s may not look newer than before: %s", old, error)


class _Copier:
    """Creates files, each in the cheapest way that works here."""

    def __init__(
        self, directory: Path, total: int, *, link: bool, progress: CopyProgress | None
    ) -> None:
        self._directory = directory
        self._total = total
        self._links = link
        self._progress = progress
        self._done = 0
        self._created: list[tuple[str, tuple[int, ...]]] = []
        self._clones = True
        """Until the file system has refused it once."""

    def create(self, source: SourceFile, target: str, file: PublishedFile) -> None:
        """Raises :class:`OSError`, :class:`DamagedFile`, and :class:`LocalError` if no link is
        possible."""
        if self._links and _linked(source.path, target):
            self._created.append((target, state_of(os.lstat(target))))
            self._report(file.entry.size)
            return
        try:
            reading = os.open(source.path, source.flags)
        except OSError as error:
            if error.errno in SHORT:
                raise
            raise DamagedFile(file) from error
        try:
            writing = _create(target, executable=file.entry.executable)
            try:
                if self._cloned(reading, writing):
                    file.read_all(writing, self._report)  # the source may change, the clone not
                else:
                    self._copy(reading, writing, file)
                self._created.append((target, state_of(os.fstat(writing))))
            finally:
                os.close(writing)
        finally:
            os.close(reading)

    def check_created(self, directories: Iterable[str]) -> None:
        """Raises :class:`OSError` or :class:`LocalError` if something else has removed or changed
        what was created."""
        for directory in directories:
            os.lstat(directory)
        for target, state in self._created:
            if state_of(os.lstat(target)) != state:
                raise LocalError(f"{target} changed during the copy; the destination is unchanged")

    def _cloned(self, reading: int, writing: int) -> bool:
        """Whether the new file shares the blocks of the other one."""
        if not self._clones:
            return False
        try:
            fcntl.ioctl(writing, _CLONE, reading)
        except OSError as error:
            if error.errno not in _CANNOT:
                raise
            self._clones = False
            needed, free = self._total - self._done, free_bytes(self._directory)
            if free < needed:
                raise LocalError(
                    f"{needed} bytes are to be copied, {free} are free in {self._directory}; the "
                    f"destination is unchanged"
                ) from None
            return False
        return True

    def _copy(self, reading: int, writing: int, file: PublishedFile) -> None:
        """Write the very bytes that were hashed."""
        if file.entry.size <= SMALL_BYTES and file.entry.size <= file.piece_bytes:
            write_all(writing, file.read_small(reading), 0)
            self._report(file.entry.size)
            return
        os.ftruncate(writing, file.entry.size)
        sparse = os.fstat(reading).st_blocks * 512 < file.entry.size
        write = write_sparse if sparse else write_all
        file.read_all(reading, self._report, lambda piece, offset: write(writing, piece, offset))

    def _report(self, count: int) -> None:
        self._done += count
        if self._progress is not None and count:
            self._progress(self._done, self._total)


def _create(target: str, *, executable: bool) -> int:
    try:
        return create(target, executable, os.O_RDWR | os.O_TRUNC)
    except PermissionError:
        os.unlink(target)  # a read-only file that a killed process has linked
        return create(target, executable, os.O_RDWR)


def _linked(source: str, target: str) -> bool:
    """Create a hard link. False if the file has too many or is gone; then it is left to a copy."""
    with contextlib.suppress(FileNotFoundError):
        os.unlink(target)
    try:
        os.link(source, target)
    except OSError as error:
        if error.errno in (errno.EMLINK, errno.ENOENT):
            return False
        if error.errno == errno.EXDEV:
            raise LocalError(
                f"{target} is on another file system than {source}, so it cannot be a hard link; "
                f"omit --link to copy it. The destination is unchanged"
            ) from None
        raise
    return True
