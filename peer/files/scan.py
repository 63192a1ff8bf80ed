"""Creates a manifest from a path on this machine: walks it, then hashes on all cores.

Rules
-----
* Incomplete fetches (:func:`peer.files.destination.part_path`) are left out with a warning.
* Nothing else is skipped: what a manifest cannot hold (a pipe, a socket, a device, a name that is
  not UTF-8, a link that leaves the tree) is an error with its name.
* A file that changes while it is hashed is an error: size and modification time must match those of
  the walk before and after it is read.
* Files are hashed in slices of whole pieces, so one large file uses every core. Each thread has one
  buffer.
* Hashes in :mod:`peer.files.hash_cache` are used instead of reading the file.
"""

# pathlib costs as much as the system calls of a small file, and its readlink rewrites the target:
# ruff: noqa: PTH100, PTH115, PTH116

from __future__ import annotations

import hashlib
import logging
import os
import stat
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from peer.content.manifest import (
    LIMITS,
    FileEntry,
    Kind,
    Manifest,
    Symlink,
    check_path,
    check_target,
    piece_bytes_for,
)
from peer.files.destination import is_left_by_fetch
from peer.files.hash_cache import CONTENT_BYTES_MIN, HashCache, stamps_of
from peer.files.holes import is_hole, zero_hash
from peer.files.mounts import type_name
from peer.files.shareable import check_empty, check_manifest_size
from peer.tasks.parallel import in_parallel
from tracker_raft.errors import BadRequest, LocalError, TooLarge
from tracker_raft.system import syscalls
from tracker_raft.system.streams import UTF8_HINT, names_are_utf8

SLICE_BYTES = 16 * 1024 * 1024
"""Hashed by one task; small files are combined to about this size."""
SLICE_FILES = 256

_log = logging.getLogger(__name__)

HashProgress = Callable[[int, int], None]
"""Called with the hashed and the total bytes, from any thread, one call at a time."""


@dataclass(slots=True)
class SourceFile:
    """A file on this machine, and its state when it was hashed."""

    path: str
    size: int
    mtime_ns: int | None
    """None: set by the first :meth:`check`."""
    stamps: bytes | None = None
    """At hashing (:func:`peer.files.hash_cache.stamps_of`); None as above."""
    linked: bool = False
    """It was reached through a link when it was shared."""

    @property
    def flags(self) -> int:
        """To open it. A link or a pipe that has replaced it is neither followed nor waited for."""
        flags = os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK | os.O_NOCTTY
        return flags if self.linked else flags | os.O_NOFOLLOW

    def check(self, found: os.stat_result) -> None:
        """Raises :class:`LocalError` if ``found`` is not the hashed file. Device and inode must
        match, so that no link can lead to another file, and the change time, which no program can
        set back."""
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


@dataclass(frozen=True, slots=True)
class Scanned:
    """A manifest, with the source of each of its files in the same order."""

    manifest: Manifest
    sources: tuple[SourceFile, ...]
    encoded: bytes | None = None
    """The encoded manifest, if available."""


class _FoundFile(NamedTuple):  # faster to create than a dataclass; there may be a million
    source: SourceFile
    executable: bool
    stamps: bytes


@dataclass(slots=True)
class _Found:
    """The result of a walk, by path inside the tree."""

    files: dict[str, _FoundFile]
    directories: list[str]
    links: list[Symlink]

    def count(self) -> int:
        return len(self.files) + len(self.directories) + len(self.links)


def scan(
    path: str | os.PathLike[str],
    *,
    follow_links: bool = False,
    piece_bytes: int | None = None,
    progress: HashProgress | None = None,
    threads: int | None = None,
    cache: HashCache | None = None,
    rehash: bool = False,
) -> Scanned:
    """Walk and hash ``path``, a file or a directory. If ``path`` itself is a link, it is followed.

    ``follow_links``: replace links inside a directory by their targets. ``piece_bytes``: a power of
    two; None chooses it by the largest file. ``cache``: use its hashes and store new ones;
    ``rehash`` ignores existing ones. Raises :class:`BadRequest` for anything that a manifest cannot
    hold, :class:`LocalError` for files that cannot be read or changed meanwhile. Writes only to the
    cache.
    """
    top = _absolute(path)  # it is read again later, when the working directory may be another one
    try:
        found_top = os.stat(top)
        if stat.S_ISREG(found_top.st_mode):
            kind, found = Kind.FILE, _Found({"": _file(top, found_top, linked=True)}, [], [])
        elif stat.S_ISDIR(found_top.st_mode):
            kind, found = Kind.TREE, _walk(top, follow_links)
        else:
            raise BadRequest(f"{top} is {type_name(found_top.st_mode)}; it cannot be shared")
    except OSError as error:
        raise LocalError(f"cannot read {error.filename or top}: {error.strerror}") from error
    names = sorted(found.files, key=str.encode)
    each = [found.files[name] for name in names]
    sources = tuple(file.source for file in each)
    if piece_bytes is None:
        piece_bytes = piece_bytes_for(max((source.size for source in sources), default=0))
    check_manifest_size(names, sources, found.directories, found.links, piece_bytes)
    hasher = _Hasher(sources, piece_bytes, progress)
    threads = threads or os.cpu_count() or 1
    if cache is None or sum(source.size for source in sources) < CONTENT_BYTES_MIN:
        hashes = hasher.run(threads)
    else:
        remembered = cache.recall(top, piece_bytes, rehash=rehash)
        stamps = [file.stamps for file in each]
        hashes = hasher.run(threads, map(remembered.find, names, stamps))
        cache.keep(top, remembered, zip(names, stamps, hashes, strict=True))
    files = tuple(
        FileEntry(name, file.source.size, file.executable, joined)
        for name, file, joined in zip(names, each, hashes, strict=True)
    )
    directories = tuple(sorted(found.directories, key=str.encode))
    links = tuple(sorted(found.links, key=lambda link: link.path.encode()))
    return Scanned(Manifest(kind, piece_bytes, files, directories, links), sources)


# -- the walk -------------------------------------------------------------------------------------


def _walk(top: str, follow_links: bool) -> _Found:
    found = _Found({}, [], [])
    root = os.stat(top)
    stack = [("", top, frozenset({(root.st_dev, root.st_ino)}))]
    while stack:
        inside, directory, above = stack.pop()
        empty = True
        with os.scandir(directory) as entries:
            for entry in entries:
                if is_left_by_fetch(entry.path, entry.name):
                    _log.warning("%s is an incomplete fetch; it is not shared", entry.path)
                    continue
                empty = False
                path = _inside(inside, entry)
                if found.count() >= LIMITS.entries_max:
                    raise TooLarge(f"{top} has more than {LIMITS.entries_max} entries; not shared")
                if entry.is_symlink() and not follow_links:
                    found.links.append(_link(path, entry.path))
                    continue
                status = _follow(entry.path) if entry.is_symlink() else entry.stat()
                if stat.S_ISDIR(status.st_mode):
                    identity = (status.st_dev, status.st_ino)
                    if identity in above:
                        raise BadRequest(f"{entry.path} leads back to a directory above it")
                    stack.append((path, entry.path, above | {identity}))
                elif stat.S_ISREG(status.st_mode):
                    linked = follow_links and entry.is_symlink()
                    found.files[path] = _file(entry.path, status, linked=linked)
                else:
                    raise BadRequest(
                        f"{entry.path} is {type_name(status.st_mode)}; it cannot be shared"
                    )
        if empty and inside:
            found.directories.append(inside)
    return found


def _inside(parent: str, entry: os.DirEntry[str]) -> str:
    name = entry.name
    path = f"{parent}/{name}" if parent else name
    if len(path) <= LIMITS.segment_bytes_max and path.isascii():
        return path  # a name from a directory cannot have other defects
    try:
        check_path(path)
        _require_utf8(name)
    except BadRequest as error:
        raise BadRequest(f"cannot share {entry.path!a}: {error}") from None
    return path


def _require_utf8(name: str) -> None:
    """Raises :class:`BadRequest` if Python uses another encoding for file names."""
    if not names_are_utf8(name):
        raise BadRequest(f"names of files are {sys.getfilesystemencoding()} here; {UTF8_HINT}")


def _file(path: str, status: os.stat_result, *, linked: bool) -> _FoundFile:
    stamps = stamps_of(status)
    source = SourceFile(path, status.st_size, status.st_mtime_ns, stamps, linked)
    # Sizes on a disk are reliable; a virtual file system such as /proc may not know them.
    if not status.st_size and not os.major(status.st_dev):
        check_empty(source)
    return _FoundFile(source, bool(status.st_mode & stat.S_IXUSR), stamps)


def _link(path: str, place: str) -> Symlink:
    try:
        target = check_target(path, os.readlink(place))
        _require_utf8(target)
        return Symlink(path, target)
    except BadRequest as error:
        raise BadRequest(
            f"cannot share {place}: {error}; nothing was shared. "
            f"Use --follow-links to share the targets of links"
        ) from None


def _follow(place: str) -> os.stat_result:
    try:
        return os.stat(place)
    except OSError as error:
        raise LocalError(f"link {place} cannot be followed: {error.strerror}") from error


# -- hashing --------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _Slice:
    """Whole pieces of one file: ``size`` bytes from ``offset``."""

    file: int
    offset: int
    size: int


class _Hasher:
    """Hashes the pieces of ``sources``. Used once."""

    def __init__(
        self, sources: tuple[SourceFile, ...], piece_bytes: int, progress: HashProgress | None
    ) -> None:
        self._sources = sources
        self._piece_bytes = piece_bytes
        self._progress = progress
        self._total = sum(source.size for source in sources)
        self._done = 0
        self._lock = threading.Lock()
        self._local = threading.local()

    def run(self, threads: int, known: Iterable[bytes | None] = ()) -> list[bytes]:
        """The joined piece hashes of each source. ``known``: cached ones, None where missing."""
        parts: list[list[bytes]] = [[] for _ in self._sources]
        todo = set(range(len(self._sources)))
        for file, joined in enumerate(known):
            if joined is not None:
                parts[file].append(joined)
                todo.remove(file)
                self._done += self._sources[file].size
        if len(todo) < len(self._sources):
            self._report(0)
        self._hash(sorted(todo), threads, parts)
        return [b"".join(part) for part in parts]

    def _hash(self, files: list[int], threads: int, parts: list[list[bytes]]) -> None:
        def take(hashed: list[tuple[int, bytes]]) -> None:
            for file, joined in hashed:
                parts[file].append(joined)

        in_parallel("hash", self._hash_batch, self._batches(files), take, threads=threads)

    def _batches(self, files: list[int]) -> Iterator[list[_Slice]]:
        slice_bytes = max(SLICE_BYTES // self._piece_bytes, 1) * self._piece_bytes
        batch: list[_Slice] = []
        batch_bytes = 0
        for file in files:
            source = self._sources[file]
            for offset in range(0, source.size, slice_bytes):
                size = min(slice_bytes, source.size - offset)
                batch.append(_Slice(file, offset, size))
                batch_bytes += size
                if batch_bytes >= slice_bytes or len(batch) >= SLICE_FILES:
                    yield batch
                    batch, batch_bytes = [], 0
        if batch:
            yield batch

    def _hash_batch(self, batch: list[_Slice]) -> list[tuple[int, bytes]]:
        buffer = getattr(self._local, "buffer", None)
        if buffer is None:
            buffer = self._local.buffer = memoryview(bytearray(self._piece_bytes))
        return [(part.file, self._hash_slice(part, buffer)) for part in batch]

    def _hash_slice(self, part: _Slice, buffer: memoryview) -> bytes:
        source = self._sources[part.file]
        digests = []
        try:
            fd = os.open(source.path, source.flags)
            try:
                end = part.offset + part.size
                sparse = False
                if part.size > self._piece_bytes:  # for one piece the check after it is as good
                    found = os.fstat(fd)
                    source.check(found)
                    sparse = found.st_blocks * 512 < found.st_size
                for offset in range(part.offset, end, self._piece_bytes):
                    piece = buffer[: min(self._piece_bytes, end - offset)]
                    if sparse and is_hole(fd, offset, len(piece)):
                        digests.append(zero_hash(len(piece)))
                        continue
                    read_exactly(fd, piece, offset, source)
                    digests.append(hashlib.sha256(piece).digest())
                source.check(os.fstat(fd))
            finally:
                os.close(fd)
        except OSError as error:
            raise LocalError(f"cannot read {source.path}: {error.strerror}") from error
        self._report(part.size)
        return b"".join(digests)

    def _report(self, size: int) -> None:
        if self._progress is not None:
            with self._lock:
                self._done += size
                self._progress(self._done, self._total)


def read_exactly(fd: int, view: memoryview, offset: int, source: SourceFile) -> None:
    """Fill ``view`` from ``offset`` of an open file. :class:`LocalError` if the file is too
    short."""
    filled = syscalls.read_into(fd, view, offset)  # nearly always all of it
    while filled < len(view):
        size = syscalls.read_into(fd, view[filled:], offset + filled)
        if size == 0:
            raise LocalError(f"{source.path} changed: it ends at {offset + filled} bytes")
        filled += size


def share_name(path: str | os.PathLike[str]) -> str:
    """The default name of a shared path: its last segment."""
    return Path(_absolute(path)).name


def _absolute(path: str | os.PathLike[str]) -> str:
    if path == "":
        raise BadRequest("the path is empty; the current directory is '.'. Nothing was shared")
    return os.path.abspath(path)
