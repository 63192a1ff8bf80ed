"""Makes the next manifest of a watched path from the last one and the changed files.

The hashes stay in memory. The user's hash cache is written when the share ends, and before that
only after so much has changed that a restart after a crash would cost far more than the write.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from typing import Final

from peer.content.manifest import FileEntry, Kind, Manifest, Symlink, piece_bytes_for
from peer.content.paths import numbers_of
from peer.files.source import hash_cache, scan
from peer.files.source.changing_files import Hashed
from peer.files.source.hash_cache import CONTENT_BYTES_MIN, Remembered, is_settled, stamps_of
from peer.files.source.listing import ListedFile, Listing, SourceFile
from peer.files.source.piecewise import Piecewise
from peer.files.source.writers import Writers
from peer.sharing.settling import EMPTY, Entry
from peer.support.file_buffer import file_buffer
from tracker_raft.errors import LocalError
from tracker_raft.support.system import real_time as time

SAVE_RATIO: Final = 100
"""The cache is written once the changed files have this many times the bytes of the manifest."""


class Hashes:
    """The hashes of the path ``top``, which begin as ``first``. No file of that was read before
    ``read_from_ns`` on the wall clock. One thread uses it."""

    def __init__(self, top: str, first: scan.Scanned, read_from_ns: int) -> None:
        self._top, self.scanned = top, first
        self.changed: set[str] = set()
        """The paths that have changed since :attr:`scanned` was made."""
        self._unsure = _young(_files_of(first), read_from_ns)
        """The files whose stamps do not prove their hashes."""
        self._early: dict[str, tuple[bytes | None, Hashed]] = {}
        """The stamps and hashes of the changed files that were read before they were needed."""
        self._unsaved_bytes = 0

    @property
    def unsure(self) -> set[str]:
        """The files whose stamps do not prove their hashes."""
        return self._unsure

    def adopt(self, scanned: scan.Scanned, read: Mapping[str, ListedFile]) -> None:
        """Go on from a version that the caller has made, by reading the files ``read``."""
        self.scanned = scanned
        self._unsure.difference_update(read)
        self._count(sum(one.source.size for one in read.values() if one.stamps))

    def note(self, paths: Iterable[str]) -> None:
        """Note that these paths have changed."""
        for path in paths:
            self.changed.add(path)
            self._early.pop(path, None)

    def doubt(self, path: str) -> None:
        """Note that the bytes of a file have changed, and its stamps have not."""
        self.note([path])
        self._unsure.add(path)

    def of_file(self, path: str, source: SourceFile, stopped: Callable[[], bool]) -> Hashed | None:
        """Hash a file, even while it changes. Return None if it cannot be read."""
        if (early := self._early.get(path)) is not None and early[0] == source.stamps:
            return early[1]
        piece_bytes, began_ns = self.scanned.manifest.piece_bytes, time.time_ns()
        buffer, digests, size = file_buffer(min(source.size, piece_bytes)), [], 0
        try:
            with Piecewise(source) as file:
                Writers().note(source, file.fd)
                while size < source.size and not stopped():
                    piece = buffer[: source.size - size]
                    file.fill(piece, size)
                    digests.append(hashlib.sha256(piece).digest())
                    size += len(piece)
                stamps = stamps_of(file.status())
        except LocalError:  # it has become shorter
            stamps = b""
        except OSError:
            return None
        hashed = Hashed(size, piece_bytes, b"".join(digests))
        if stamps == source.stamps and size == source.size and is_settled(stamps, began_ns):
            self._early[path] = stamps, hashed
        return hashed

    def update(self, entries: Mapping[str, Entry], *, trusts_inodes: bool) -> Listing:
        """Make :attr:`scanned` describe ``entries``, and return the listing of its changed files.

        With ``trusts_inodes``, equal stamps under another path mean the same file. Raises what
        :func:`scan.hashed` raises, and has then changed nothing.
        """
        old, paths = self.scanned.manifest, self.changed | self._unsure
        piece_bytes = _piece_bytes(old, paths, entries)
        is_whole = piece_bytes != old.piece_bytes or old.kind is Kind.FILE
        if is_whole:
            paths |= entries.keys()
        part = Listing(self._top, False, None, old.kind)
        part.files = {path: one for path in paths if type(one := entries.get(path)) is ListedFile}
        known, began_ns = self._known(paths, piece_bytes, trusts_inodes), time.time_ns()
        read = scan.hashed(part, False, None, piece_bytes, known)
        files: dict[str, FileEntry | None] = dict.fromkeys(paths)
        files.update((one.path, one) for one in read.manifest.files)
        self.scanned = (read if is_whole else self.scanned).edited(
            files,
            lambda one: part.files[one.path].source,
            {path: path if entries.get(path) is EMPTY else None for path in paths},
            {path: one if type(one := entries.get(path)) is Symlink else None for path in paths},
        )
        self._unsure = _young(((p, one.source) for p, one in part.files.items()), began_ns)
        self.changed, self._early = set(), {}
        self._count(part.size)
        return part

    def _count(self, read_bytes: int) -> None:
        self._unsaved_bytes += read_bytes
        encoded = self.scanned.manifest.encode()
        if self._unsaved_bytes >= max(CONTENT_BYTES_MIN, SAVE_RATIO * len(encoded)):
            self.save()

    def _known(self, paths: set[str], piece_bytes: int, trusts_inodes: bool) -> scan.KnownHashes:
        def key(path: str, stamps: bytes | None) -> Hashable:
            return stamps if trusts_inodes else (path, stamps)

        old = self.scanned.manifest
        found = {key(path, stamps): hashed for path, (stamps, hashed) in self._early.items()}
        for path in paths - self._unsure:
            if (file := old.number_of(path)) is not None:
                hashed = Hashed(old.files[file].size, old.piece_bytes, old.files[file].hashes)
                found.setdefault(key(path, self.scanned.sources[file].stamps), hashed)

        def known(path: str, stamps: bytes, _piece_bytes: int) -> bytes | None:
            if (one := found.get(key(path, stamps))) is None:
                return None
            if path in self._unsure and path not in self._early:  # under another of its names
                return None
            fits = one.piece_bytes == piece_bytes or one.size <= min(one.piece_bytes, piece_bytes)
            return one.hashes if fits else None

        return known

    def save(self) -> None:
        """Write the hashes into the user's cache, unless it has them. This raises nothing."""
        manifest, unsaved_bytes, self._unsaved_bytes = self.scanned.manifest, self._unsaved_bytes, 0
        if not unsaved_bytes or manifest.size < CONTENT_BYTES_MIN:
            return
        if (cache := hash_cache.from_environment()) is not None:
            files = zip(manifest.files, self.scanned.sources, strict=True)
            sure = (
                (entry.path, source.stamps, entry.hashes)
                for entry, source in files
                if source.stamps and not source.is_unproven and entry.path not in self._unsure
            )
            cache.keep(self._top, Remembered({}, manifest.piece_bytes, time.time_ns()), sure)


def _piece_bytes(old: Manifest, changed: set[str], entries: Mapping[str, Entry]) -> int:
    """Return the piece size for ``entries``. The unchanged files count only if a changed one may
    have decided the old size."""

    def needed_by(some: Iterable[Entry | None]) -> int:
        sizes = (one.source.size for one in some if type(one) is ListedFile)
        return piece_bytes_for(max(sizes, default=0))

    needed = needed_by(map(entries.get, changed))
    if needed >= old.piece_bytes:
        return needed
    largest = max((old.files[number].size for number in numbers_of(old, changed)), default=0)
    may_shrink = piece_bytes_for(largest) >= old.piece_bytes
    return needed_by(entries.values()) if may_shrink else old.piece_bytes


def _files_of(scanned: scan.Scanned) -> Iterator[tuple[str, SourceFile]]:
    return zip((entry.path for entry in scanned.manifest.files), scanned.sources, strict=True)


def _young(files: Iterable[tuple[str, SourceFile]], read_from_ns: int) -> set[str]:
    """Return the files that were so new that another write might have left them their stamps."""
    return {
        path for path, one in files if not (one.stamps and is_settled(one.stamps, read_from_ns))
    }
