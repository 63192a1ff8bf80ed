"""Creates a manifest from a path on this machine: walks it, then hashes on all cores.

Rules
-----
* :mod:`peer.files.source.listing` decides what belongs to it.
* A file that changes while it is hashed is an error: size and modification time must match those of
  the walk before and after it is read.
* Files are hashed in slices of whole pieces, so one large file uses every core. Each thread has one
  buffer.
* Hashes in :mod:`peer.files.source.hash_cache` are used instead of reading the file.
"""

from __future__ import annotations

import hashlib
import os
import threading
from array import array
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice, repeat
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from peer.content.manifest import (
    FileEntry,
    Kind,
    Manifest,
    piece_bytes_for,
)
from peer.files.holes import is_hole, zero_hash
from peer.files.source import hash_cache
from peer.files.source.hash_cache import CONTENT_BYTES_MIN, HashCache
from peer.files.source.listing import Listing, absolute
from peer.files.source.offered import list_path
from peer.files.source.scanned import HashProgress as HashProgress
from peer.files.source.scanned import Scanned as Scanned
from peer.files.source.scanned import SourceFile as SourceFile
from peer.files.source.selection import Selection
from peer.files.source.shareable import check_manifest_size
from peer.files.source.writers import Writers
from peer.support.file_buffer import file_buffer
from peer.tasks.parallel import in_parallel
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.support.system.cancel import interrupting
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import stamps as stats

SLICE_BYTES = 16 * 1024 * 1024
"""The number of bytes that one task hashes. Small files are combined to about this size."""
SLICE_FILES = 256

KnownHashes = Callable[[str, bytes, int], bytes | None]
"""A function that gets a file's path in the tree, its stamps and the piece size. It returns the
joined piece hashes of that file, or None if it must be read."""


def scan(
    path: str | os.PathLike[str],
    *,
    follow_links: bool = False,
    piece_bytes: int | None = None,
    progress: HashProgress | None = None,
    threads: int | None = None,
    cache: HashCache | None = None,
    rehash: bool = False,
    known: KnownHashes | None = None,
    selection: Selection | None = None,
) -> Scanned:
    """Walk and hash ``path``, a file or a directory. If it is a link, it is followed.

    **Without a ``selection`` it takes everything,** so the files of a user need one.

    ``follow_links`` replaces links inside a directory by their targets. ``piece_bytes`` is a power
    of two, and None chooses it by the largest file. ``cache`` supplies known hashes and stores new
    ones, and ``rehash`` ignores the known ones. ``known`` supplies hashes in place of a cache.
    Nothing but the cache is written.

    Raises :class:`BadRequest` for anything that a manifest cannot hold, and :class:`LocalError` for
    files that cannot be read or that change meanwhile.
    """
    found = list_path(path, follow_links, selection)
    terms = piece_bytes, progress, threads, cache, rehash, known
    return _manifest_of(found, *terms, is_offered=cache is not None)


def scan_without_times(path: Path, piece_bytes: int | None, progress: HashProgress) -> Scanned:
    """Scan as :func:`scan` does, but let only a new size count as a change. It serves for a volume
    that changes the times of files by itself."""
    found = list_path(path, False, None)
    for name, file in found.files.items():
        source = _Untimed(file.source.path, file.source.size, None, linked=file.source.linked)
        found.files[name] = replace(file, source=source)
    scanned = _manifest_of(found, piece_bytes, progress, None, None, False, is_offered=False)
    sources = (SourceFile(one.path, one.size, None, linked=one.linked) for one in scanned.sources)
    return Scanned(scanned.manifest, tuple(sources))


class _Untimed(SourceFile):
    def check(self, found: os.stat_result) -> None:
        if found.st_size != self.size:
            super().check(found)


def hashed(
    listing: Listing,
    rehash: bool,
    progress: HashProgress | None,
    piece_bytes: int | None = None,
    known: KnownHashes | None = None,
) -> Scanned:
    """Hash the listed files, with the user's hash cache. The arguments and errors are those of
    :func:`scan`. Cancelling the calling task ends the hashing with a :class:`LocalError`."""
    cache = hash_cache.from_environment()
    return _manifest_of(listing, piece_bytes, _cancellable(progress), None, cache, rehash, known)


def hashed_once(listing: Listing, progress: HashProgress | None) -> Scanned:
    """Hash as :func:`hashed` does, but neither read nor write the hash cache."""
    return _manifest_of(listing, None, _cancellable(progress), None, None, False)


def hashed_where_possible(
    listing: Listing,
    rehash: bool,
    progress: HashProgress | None,
    piece_bytes: int,
    failed: dict[str, str],
) -> Scanned | None:
    """Hash as :func:`hashed` does, but leave out the files that change or cannot be read.
    ``failed`` gets the reasons, by path. None means that a single file is left out."""
    cache, report = hash_cache.from_environment(), _cancellable(progress)
    try:
        return _manifest_of(listing, piece_bytes, report, None, cache, rehash, failed=failed)
    except BadRequest:
        if listing.kind is Kind.TREE or listing.files.keys() - failed.keys():
            raise
        return None


def _cancellable(progress: HashProgress | None) -> HashProgress:
    cancel = interrupting()

    def report(done: int, total: int) -> None:
        if progress is not None:
            progress(done, total)
        if cancel is not None and cancel.is_set():
            raise LocalError("the call was cancelled while it hashed; nothing was published")

    return report


def _manifest_of(
    found: Listing,
    piece_bytes: int | None,
    progress: HashProgress | None,
    threads: int | None,
    cache: HashCache | None,
    rehash: bool,
    known: KnownHashes | None = None,
    failed: dict[str, str] | None = None,
    *,
    is_offered: bool = True,
) -> Scanned:
    names = sorted(found.files)  # the order of code points is the order of their UTF-8 bytes
    each = [found.files[name] for name in names]
    sources = tuple(file.source for file in each)
    if piece_bytes is None:
        piece_bytes = piece_bytes_for(max((source.size for source in sources), default=0))
    check_manifest_size(names, sources, found.directories, found.links, piece_bytes)
    hasher = _Hasher(
        sources, piece_bytes, progress, goes_on=failed is not None, is_offered=is_offered
    )
    threads = threads or os.cpu_count() or 1
    if known is not None:
        recalled = (known(name, found.files[name].stamps, piece_bytes) for name in names)
        hashes = hasher.run(threads, recalled)
    elif cache is None or sum(source.size for source in sources) < CONTENT_BYTES_MIN:
        hashes = hasher.run(threads)
    else:
        remembered = cache.recall(found.top, piece_bytes, rehash=rehash)
        stamps = [file.stamps for file in each]
        hashes = hasher.run(threads, map(remembered.find, names, stamps))
        rows = enumerate(zip(names, stamps, hashes, strict=True))
        sure = (row for at, row in rows if not (at in hasher.failed or sources[at].is_unproven))
        cache.keep(found.top, remembered, sure)
    if failed is not None and hasher.failed:
        failed.update((names[at], why) for at, why in hasher.failed.items())
        good = [at for at in range(len(names)) if at not in hasher.failed]
        names, each = [names[at] for at in good], [each[at] for at in good]
        hashes, sources = [hashes[at] for at in good], tuple(sources[at] for at in good)
    files = tuple(
        FileEntry(name, file.source.size, file.executable, joined)
        for name, file, joined in zip(names, each, hashes, strict=True)
    )
    directories, links = tuple(found.directories), tuple(found.links)
    return Scanned(Manifest(found.kind, piece_bytes, files, directories, links), sources)


# -- hashing --------------------------------------------------------------------------------------


class _Slice(Struct, frozen=True):
    """Whole pieces of one file: ``size`` bytes from ``offset``."""

    file: int
    offset: int
    size: int


class _Hasher:
    """Hashes the pieces of ``sources``. Used once. With ``goes_on``, a file's error only enters
    :attr:`failed`. With ``is_offered``, the files that have writers are marked."""

    def __init__(
        self,
        sources: tuple[SourceFile, ...],
        piece_bytes: int,
        progress: HashProgress | None,
        *,
        goes_on: bool = False,
        is_offered: bool = False,
    ) -> None:
        self.failed: dict[int, str] = {}
        self._goes_on, self._writers = goes_on, Writers() if is_offered else None
        self._sources = sources
        self._piece_bytes = piece_bytes
        self._progress = progress
        self._total = sum(source.size for source in sources)
        self._done = 0
        self._lock = threading.Lock()
        self._local = threading.local()

    def run(self, threads: int, known: Iterable[bytes | None] = ()) -> list[bytes]:
        """Return the joined piece hashes of each file. ``known`` has the cached ones, and None for
        the others."""
        hashes, todo = [b""] * len(self._sources), array("q")
        recalled = chain(known, repeat(None))
        for file, joined in enumerate(islice(recalled, len(hashes))):
            if joined is None:
                todo.append(file)
            else:
                hashes[file] = joined
                self._done += self._sources[file].size
        if len(todo) < len(self._sources):
            self._report(0)
        self._hash(todo, threads, hashes)
        return hashes

    def _hash(self, files: Iterable[int], threads: int, hashes: list[bytes]) -> None:
        later: dict[int, list[bytes]] = {}  # of the files that have several slices

        def take(hashed: list[tuple[int, bytes]]) -> None:
            for file, joined in hashed:
                if hashes[file]:
                    later.setdefault(file, []).append(joined)
                else:
                    hashes[file] = joined

        in_parallel("hash", self._hash_batch, self._batches(files), take, threads=threads)
        for file, parts in later.items():
            hashes[file] += b"".join(parts)

    def _batches(self, files: Iterable[int]) -> Iterator[list[_Slice]]:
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
            buffer = self._local.buffer = file_buffer(self._piece_bytes)
        hashed = []
        for part in batch:
            try:
                if part.file not in self.failed:
                    hashed.append((part.file, self._hash_slice(part, buffer)))
            except LocalError as error:
                if not self._goes_on:
                    raise
                self.failed[part.file] = str(error)
            self._report(part.size)
        return hashed

    def _hash_slice(self, part: _Slice, buffer: memoryview) -> bytes:
        source = self._sources[part.file]
        digests = []
        try:
            fd = fs.open(source.path, source.flags)
            try:
                if self._writers is not None:
                    self._writers.note(source, fd)
                end = part.offset + part.size
                sparse = False
                if part.size > self._piece_bytes:  # for one piece the check after it is as good
                    found = stats.status(fd)
                    source.check(found)
                    sparse = stats.used_bytes(found) < found.st_size
                for offset in range(part.offset, end, self._piece_bytes):
                    piece = buffer[: min(self._piece_bytes, end - offset)]
                    if sparse and is_hole(fd, offset, len(piece)):
                        digests.append(zero_hash(len(piece)))
                        continue
                    read_exactly(fd, piece, offset, source)
                    digests.append(hashlib.sha256(piece).digest())
                source.check(stats.status(fd))
            finally:
                os.close(fd)
        except OSError as error:
            raise LocalError(f"cannot read {source.path}: {error.strerror}") from error
        return b"".join(digests)

    def _report(self, size: int) -> None:
        if self._progress is not None:
            with self._lock:
                self._done += size
                self._progress(self._done, self._total)


def read_exactly(fd: int, view: memoryview, offset: int, source: SourceFile) -> None:
    """Fill ``view`` from ``offset`` of an open file. Raises :class:`LocalError` if the file is too
    short."""
    filled = fs.read_into(fd, view, offset)  # nearly always all of it
    while filled < len(view):
        size = fs.read_into(fd, view[filled:], offset + filled)
        if size == 0:
            raise LocalError(f"{source.path} changed: it ends at {offset + filled} bytes")
        filled += size


def share_name(path: str | os.PathLike[str]) -> str:
    """Return the default name of a shared path: its last segment."""
    return Path(absolute(path)).name
