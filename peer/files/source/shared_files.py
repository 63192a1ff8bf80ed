"""The contents that a seeder serves: the interface :class:`Content`, and files shared in place."""

from __future__ import annotations

import hashlib
import logging
import os
import stat
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import Protocol

from peer.content.manifest import Manifest, content_id
from peer.content.pieces import Span
from peer.content.ranges import Ranges
from peer.files.open_files import OpenFiles, fill
from peer.files.source.hash_cache import stamps_of
from peer.files.source.piecewise import Piecewise
from peer.files.source.scanned import Scanned, SourceFile
from tracker_raft.errors import Busy, Damaged, LocalError, P2PError
from tracker_raft.support.system.descriptors import SHORT
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import shell
from tracker_raft.support.system.native import stamps as stats

RENEWALS_MAX = 3
"""The most times in a row that a file is hashed again while its time stamps keep changing."""
MOVED_S = 0.05

_log = logging.getLogger(__name__)


class Content(Protocol):
    """One content that is served, complete or in part. Many threads use it."""

    @property
    def id(self) -> bytes: ...

    @property
    def manifest(self) -> Manifest: ...

    @property
    def encoded(self) -> bytes:
        """The encoded manifest."""

    @property
    def complete(self) -> bool:
        """Whether every piece is present."""

    def has(self, first: int, count: int) -> bool:
        """Return whether these pieces are all present and verified."""

    def check(self, file: int) -> None:
        """Raise :class:`Damaged` if a file no longer matches its manifest."""

    def open(self, file: int) -> AbstractContextManager[int]:
        """Return the descriptor of a file, valid inside the ``with``. Raises :class:`Damaged`."""

    def read(self, span: Span, view: memoryview) -> None:
        """Fill ``view``, which has the length of ``span``, with that piece. Raises :class:`Damaged`
        if its file no longer matches the manifest, :class:`LocalError` if the file is too short."""


class Unstored(ABC):
    """The base of a :class:`Content` that has no files to open."""

    @abstractmethod
    def loaded(self, parts: Sequence[Span | bytes]) -> Iterator[bytes]:
        """Yield the bytes of an answer, in which a span is any range of a file. Raises
        :class:`LocalError`."""


class Movable(ABC):
    """The base of a :class:`Content` whose files get their final names while it is served."""

    @abstractmethod
    def must_be_read(self, file: int) -> bool:
        """Whether a file's pieces must go through ``read``, because that checks them, or because a
        file that stays open for a peer would delay the move."""


class SharedFiles:
    """A complete content, served from its original files. Nothing is copied.

    Before any byte of a file is sent, and whenever it is opened, its size, times, device and inode
    are compared with those at hashing. So a changed file causes an error instead of wrong bytes,
    and a link in its place leads nowhere, because no other file has that inode.
    """

    def __init__(self, scanned: Scanned, open_files: OpenFiles) -> None:
        self.scanned = scanned
        self.manifest = scanned.manifest
        self.encoded = scanned.encoded or scanned.manifest.encode()
        is_own = self.encoded == self.manifest.encode()  # else it is the draft of an origin
        self.id = self.manifest.id if is_own else content_id(self.encoded)
        self.reports = scanned.reports
        self._sources = scanned.sources
        self._open_files = open_files
        self.on_damage: Callable[[int], object] | None = None
        """This gets the number of each file that is found changed."""

    def sources(self) -> Iterator[tuple[int, SourceFile]]:
        """Yield each place from which a file may be read, with the number of that file."""
        return enumerate(self._sources)

    @property
    def complete(self) -> bool:
        return True

    def has(self, first: int, count: int) -> bool:
        return first + count <= self.manifest.pieces.count

    def check(self, file: int) -> None:
        source = self._sources[file]
        try:
            source.check(stats.status(source.path))
        except (LocalError, OSError) as error:
            raise self._damage(file, error) from error

    @contextmanager
    def open(self, file: int) -> Iterator[int]:
        if self._sources[file].size > self.manifest.piece_bytes:
            key = self, file, self._sources[file].stamps  # a renewed file may be another one
            with self._open_files.use(key, lambda: self._open(file)) as fd:
                yield fd
            return
        fd = self._open(file)  # each fetch reads it once: not worth keeping open
        try:
            yield fd
        finally:
            os.close(fd)

    def read(self, span: Span, view: memoryview) -> None:
        if self._sources[span.file].size > self.manifest.piece_bytes:
            with self.open(span.file) as fd:
                fill(fd, view, span.offset)
            return
        fd = self._open(
            span.file
        )  # no context manager: for a small file it would cost as much as the read
        try:
            fill(fd, view, span.offset)
        finally:
            os.close(fd)

    def _open(self, file: int) -> int:
        source = self._sources[file]
        try:
            fd = fs.open(source.path, source.flags)
            try:
                source.check(stats.status(fd))
            except BaseException:
                os.close(fd)
                raise
        except (LocalError, OSError) as error:
            if isinstance(error, OSError) and error.errno in SHORT:
                raise Busy(
                    f"this peer has no descriptor left; {shell.MORE_DESCRIPTORS}", retry_after_s=1.0
                ) from error
            if isinstance(error, fs.InUse):
                raise Busy("another program has the file open", retry_after_s=1.0) from error
            raise self._damage(file, error) from error
        return fd

    def renew(self, file: int, stopped: Callable[[], bool]) -> bool:
        """Hash a file again whose times or inode have changed, and return whether it still has the
        shared bytes. If so, its new times and inode are stored. It may have been touched, linked or
        restored."""
        for _ in range(RENEWALS_MAX):
            if (is_same := self._hash_again(file, stopped)) is not None:
                return is_same
        return False

    def _hash_again(self, file: int, stopped: Callable[[], bool]) -> bool | None:
        """Hash a file once, and return whether it still has the shared bytes. Return None if it was
        touched meanwhile, since a restore sets mode and times last."""
        source, manifest = self._sources[file], self.manifest
        try:
            with Piecewise(source) as opened:
                status = opened.status()
                stamps = stamps_of(status)
                if not stat.S_ISREG(status.st_mode) or status.st_size != source.size:
                    return False
                run = manifest.pieces.pieces_of(file)
                for span in manifest.pieces.spans(run.first, run.count) if run.count else ():
                    opened.fill(piece := memoryview(bytearray(span.length)), span.offset)
                    digest = hashlib.sha256(piece).digest()
                    if stopped() or digest != manifest.hash_of(file, span.piece_of_file):
                        return False
                if stamps_of(opened.status()) != stamps:
                    return None
        except LocalError, OSError:
            return False
        source.mtime_ns, source.stamps = status.st_mtime_ns, stamps
        return True

    def release(self) -> None:
        """Close idle descriptors, which would keep the space of removed files."""
        self._open_files.forget(lambda key: key[0] is self)

    def _damage(self, file: int, error: Exception) -> P2PError:
        """Log ``error``, and return the error to send for a changed file. Other peers get the name
        of the file in the content, not its path on this machine."""
        _log.info("not served: %s", error)  # the file monitor notifies the caller that shared it
        self._tell_damage(file)
        return Damaged(
            f"{self.manifest.files[file].path or 'the file'} changed since it was shared"
        )

    def _tell_damage(self, file: int) -> None:
        if (on_damage := self.on_damage) is not None:
            on_damage(file)

    def __repr__(self) -> str:
        return f"<SharedFiles {self.id.hex()[:8]} {self.manifest}>"


class LosingFiles(SharedFiles, ABC):
    """The base of a content that goes on without the pieces whose bytes have changed. Its owner
    follows the files, so the file monitor does not. Only :meth:`read` gives bytes to send."""

    @property
    @abstractmethod
    def here(self) -> Ranges:
        """The pieces that are not known to be lost."""

    @property
    @abstractmethod
    def has_vanished(self) -> bool:
        """Whether the content has files, and none of them is left."""

    @abstractmethod
    def require(self, spans: Sequence[Span], *, reads_first: bool = False) -> None:
        """Raise :class:`Unavailable` unless these consecutive pieces may be sent. ``reads_first``
        says that the caller reads them all before it sends any."""

    @abstractmethod
    def verify(self, spans: Sequence[Span]) -> None:
        """Hash these pieces, and lose the wrong ones."""


class MovingFiles(SharedFiles):
    """A complete content whose owner is about to move its files, and then serves them from the new
    place. Reads are checked as usual, but the file monitor does not take the move for damage.
    Neither do other peers, which would never ask this one again."""

    def _damage(self, file: int, error: Exception) -> P2PError:
        return Busy("it is moving these files", retry_after_s=MOVED_S)
