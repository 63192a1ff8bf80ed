"""Knows the bytes of the files at a destination, so that an update need not read them all.

Rules
-----
* It knows a file from hashing it, or from having delivered it. That holds while the file's stamps
  stay the same, if they are reliable (:mod:`peer.files.deliveries.stamps`). Other knowledge is only
  a guess, with which a fetch may plan.
* A link or a rename changes only the change time. After making one, a fetch takes the new stamps.
* Before an update replaces or deletes a file, it asks :meth:`Inventory.hashed`. That answers only
  for files that this fetch has read.
* The record is in the user's hash cache (:mod:`peer.files.deliveries.recorded_stamps`). Without it,
  the files are hashed.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import starmap
from pathlib import Path
from typing import Final

from peer.content.comparing import changed_paths
from peer.content.manifest import FileEntry, Manifest, parents_of, path_of
from peer.content.paths import numbers_of
from peer.content.pieces import HASH_BYTES
from peer.files.deliveries.recorded_stamps import Known, RecordedStamps
from peer.files.deliveries.region import WHOLE, Region
from peer.files.deliveries.stamps import are_reliable, mount_of, show_writes
from peer.files.deliveries.survey import Survey
from peer.files.deliveries.syncing import sync_all
from peer.files.deliveries.watched_copy import WatchedCopy
from peer.files.executables import note_executables
from peer.files.holes import zero_hash
from peer.files.partials.resume import Found, PossiblePiece, hash_candidates
from peer.files.source.hash_cache import (
    modification_time_in,
    same_but_change_time,
    size_in,
    stamps_of,
)
from peer.files.source.scan import HashProgress, Scanned, SourceFile, scan
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import privacy
from tracker_raft.support.system.native import stamps as stats
from tracker_raft.support.system.native.paths import confined

FILES_PER_DOUBT: Final = 8
"""Comparing one path by itself takes as long as comparing this many files in a row."""

OnPiece = Callable[[], object]
"""A callback that runs in the caller's thread before each piece is read. It may raise."""


class Inventory:
    """What one fetch knows about the files at ``top``, by their paths in the tree.

    With ``verify``, the recorded stamps prove nothing from now on. ``manifests`` are the versions
    in the record of the destination, by their ids. ``name`` is the one that is fetched.
    With ``watched``, a large folder is listed only once.
    """

    def __init__(
        self,
        top: Path,
        *,
        verify: bool = False,
        manifests: Mapping[bytes, Manifest] | None = None,
        name: str = "",
        watched: WatchedCopy | None = None,
    ) -> None:
        self._top, self._manifests = top, {} if manifests is None else manifests
        self._name, self._watched = name, watched
        self.is_reliable = are_reliable(top)
        load = RecordedStamps if watched is None else watched.record_of
        self._record: RecordedStamps | None = (record := load(top, self._manifests))
        if verify:  # also if this fetch fails
            record.distrust()
        self.version = record.version
        """The version that was delivered last. The files may have changed since."""
        self.name = record.name
        """The name under which that was fetched, if the record has it."""
        self.scanned: Manifest | None = None
        """The result of the last :meth:`scan`."""
        self.upsets = 0
        """How often the destination has changed under this fetch."""
        is_kept = record.mount is None or record.mount == mount_of(top)
        self._trusts_record = self.is_reliable and is_kept and record.is_reliable
        self._recorded = record.files
        self._learned: dict[str, Known | None] = {}
        """What this fetch knows beyond the record. None means that the record is wrong."""
        self._read: set[str] = set()
        self._guessed: set[str] = set()
        is_synced = record.mount is None or not self._trusts_record
        self.unsynced: set[str] = set() if is_synced else {*record.files}
        """The known files that may not be on the disk yet."""
        self.borrowed_times: list[int] = []
        """The modification times of the borrowed files that :meth:`save_unchanged` has found."""

    def place_of(self, path: str) -> str:
        return f"{self._top}/{confined(path)}" if path else str(self._top)

    @property
    def versions(self) -> list[Manifest]:
        """The versions that were delivered to the destination, the last one first."""
        found = (self.version, *self._manifests.values())
        return [*{one.id: one for one in found if one is not None}.values()]

    # -- what is known ----------------------------------------------------------------------------

    def _known(self, path: str) -> Known | None:
        if path in self._learned or not self._trusts_record:
            return self._learned.get(path)
        return self._recorded.get(path)

    def _doubts(self) -> set[str] | None:
        version, record, watched = self.version, self._record, self._watched
        if watched is None or version is None or record is None or record.version is not version:
            return None
        if self.upsets or not self._trusts_record or version.id not in self._manifests:
            return None
        return watched.doubts()

    def is_as_recorded(self) -> bool:
        """Return whether the destination is known to hold :attr:`version`, and nothing else."""
        return self._doubts() == set()

    def region(self, new: Manifest | None = None, also: Iterable[str] = ()) -> Region:
        """Return where the destination may differ now from :attr:`version` or from ``new``, with
        the paths ``also``. That is everywhere, unless it is watched."""
        if (version := self.version) is None or (paths := self._doubts()) is None:
            return WHOLE
        paths.update(also, () if new is None else changed_paths(version, new))
        is_small = "" not in paths and len(paths) * FILES_PER_DOUBT <= len(version.files)
        return Region(paths) if is_small else WHOLE

    def release(self, paths: Iterable[str]) -> None:
        """Note that a delivery is about to replace ``paths``, with all that is below them."""
        if self._watched is not None:
            self._watched.release(paths)

    def source_of(self, entry: FileEntry) -> SourceFile | None:
        """Return the file that is known to have held ``entry``, with the stamps of that time."""
        known = None if entry.path in self._guessed else self._known(entry.path)
        if known is None or not _is_same(known[1], entry, by_mode=False):
            return None
        return self._source(entry.path, known[0])

    def _source(self, path: str, stamps: bytes) -> SourceFile:
        return SourceFile.stamped(self.place_of(path), stamps)

    def entry(self, path: str, stamps: bytes) -> FileEntry | None:
        """Return what the file with these stamps holds, or probably holds."""
        known = self._known(path)
        return known[1] if known is not None and known[0] == stamps else None

    def hashes(self, path: str, stamps: bytes, piece_bytes: int) -> bytes | None:
        """Return the joined hashes of a file whose stamps prove them."""
        entry = None if path in self._guessed else self.entry(path, stamps)
        fits = entry is not None and len(entry.hashes) == _hashes_bytes(entry.size, piece_bytes)
        return entry.hashes if entry is not None and fits else None

    def hashed(self, path: str, status: os.stat_result) -> FileEntry | None:
        """Return what a file holds, if this fetch has read it and nothing has written to it."""
        is_read = path in self._read and path not in self._guessed
        return self.entry(path, stamps_of(status)) if is_read else None

    def has_other(self, content: bytes) -> bool:
        """Return whether the destination still has another version than ``content``, so that no
        scan need look for that."""
        if self.version is None or self.version.id == content:
            return False
        return self.is_untouched(Survey(self._top, privacy.user(), lambda _: True))

    def is_untouched(self, found: Survey) -> bool:
        """Return whether the stamps show that ``found`` has just the files of :attr:`version`."""
        if self.version is None or len(found.files) != len(self.version.files):
            return False
        return all(starmap(self.entry, found.files.items()))

    def absent_and_different(
        self, version: Manifest, on_piece: OnPiece, *, needs_all: bool, by_mode: bool = False
    ) -> tuple[set[str], set[str]]:
        """Return the files of ``version`` that the destination lacks, and those that have other
        bytes. With ``needs_all``, it returns at the first absent one."""
        if version is self.version and self.is_as_recorded():
            return set(), set()
        files, found, absent = version.files, dict[str, bytes](), set[str]()
        for entry in files:  # no listing: a volume that ignores case may list other spellings
            try:
                if stat.S_ISREG((status := stats.link_status(self.place_of(entry.path))).st_mode):
                    found[entry.path] = stamps_of(status)
            except OSError:
                absent.add(entry.path)
                if needs_all:
                    return absent, set()
        same = self.equal(files, found, version.piece_bytes, on_piece, surely=True, by_mode=by_mode)
        return absent, {entry.path for entry in files} - same - absent

    def intact(self, version: Manifest, on_piece: OnPiece) -> Scanned | None:
        """Return the files of ``version`` if the destination has them all, whatever else it has."""
        if any(self.absent_and_different(version, on_piece, needs_all=True)):
            return None
        known = filter(None, map(self._known, map(path_of, version.files)))
        return Scanned(version, tuple(self._source(entry.path, stamps) for stamps, entry in known))

    def borrowed(self, found: Survey) -> set[str]:
        """Return the files that may be hard links to a store or to a loaded version. A file whose
        inode the record has is none, because its second name came later, as that of a backup."""
        recorded = self._recorded
        return {
            path
            for path in found.shared
            if not (path in recorded and same_but_change_time(recorded[path][0], found.files[path]))
        }

    def equal(
        self,
        entries: Iterable[FileEntry],
        found: Mapping[str, bytes],
        piece_bytes: int,
        on_piece: OnPiece,
        *,
        surely: bool,
        by_mode: bool = True,
    ) -> set[str]:
        """Return the paths of the ``entries`` that the destination holds. ``found`` has the present
        stamps of its files. Unknown files are hashed, and with ``surely`` the guessed ones too.
        Without ``by_mode``, it does not matter which files are executable."""
        same, unknown = set[str](), list[FileEntry]()
        guessed = self._guessed if surely else ()
        for entry in entries:
            if (stamps := found.get(path := entry.path)) is None:
                continue
            known = self._known(path)
            if known is not None and known[0] == stamps:
                if known[1] is entry or _is_same(known[1], entry, by_mode):
                    if path not in guessed:
                        same.add(path)
                        continue
                elif len(known[1].hashes) == len(entry.hashes):  # else the piece size has changed
                    continue
            if size_in(stamps) == entry.size:
                unknown.append(entry)
        read = self.read({one.path: found[one.path] for one in unknown}, piece_bytes, on_piece)
        return same.union(
            one.path
            for one in unknown
            if one.path in read and _is_same(read[one.path], one, by_mode)
        )

    # -- learning ---------------------------------------------------------------------------------

    def scan(self, piece_bytes: int | None, progress: HashProgress) -> Scanned:
        """Scan the destination as :func:`~peer.files.source.scan.scan` does, but read no known
        file."""
        from_ns, spared = stats.file_clock_ns(), set[str]()

        def known(path: str, stamps: bytes, piece_bytes: int) -> bytes | None:
            if (hashes := self.hashes(path, stamps, piece_bytes)) is not None:
                spared.add(path)
            return hashes

        found = scan(self._top, piece_bytes=piece_bytes, progress=progress, known=known)
        for entry, source in zip(found.manifest.files, found.sources, strict=True):
            if entry.path not in spared and source.stamps is not None:
                self._learn(entry, source.stamps, from_ns)
        self.scanned = found.manifest
        return found

    def read(
        self,
        files: Mapping[str, bytes],
        piece_bytes: int,
        on_piece: OnPiece,
        also: Found | None = None,
    ) -> dict[str, FileEntry]:
        """Hash ``files``, given with their stamps, and return the entries of those that have not
        changed. ``also`` gets each piece that is no hole. An unreadable piece matches nothing."""
        if not files:
            return {}
        from_ns, hashes, entries = (
            stats.file_clock_ns(),
            dict[str, bytearray](),
            dict[str, FileEntry](),
        )

        def note(piece: PossiblePiece, digest: bytes) -> None:
            at = piece.offset // piece_bytes * HASH_BYTES
            hashes[piece.place][at : at + HASH_BYTES] = digest

        def pieces() -> Iterator[PossiblePiece]:
            for path, stamps in files.items():
                place, size = self.place_of(path), size_in(stamps)
                hashes[place] = bytearray(_hashes_bytes(size, piece_bytes))
                for piece, has_data in _pieces_of(place, size, piece_bytes):
                    on_piece()
                    if has_data:
                        yield piece
                    else:
                        note(piece, zero_hash(piece.length))

        def found(piece: PossiblePiece, data: memoryview, digest: bytes) -> None:
            note(piece, digest)
            if also is not None:
                also(piece, data, digest)

        hash_candidates(pieces(), piece_bytes, found)
        for path, stamps in files.items():
            with suppress(OSError):
                status = stats.link_status(place := self.place_of(path))
                # rclone gives a file a new time whenever it is opened, until it has uploaded it.
                is_kept = stamps_of(status) == stamps or not self.is_reliable
                if is_kept and status.st_size == size_in(stamps) and stat.S_ISREG(status.st_mode):
                    joined = bytes(hashes[place])
                    entries[path] = FileEntry(path, status.st_size, _runs(status), joined)
                    self._learn(entries[path], stamps_of(status), from_ns)
        return entries

    def _learn(self, entry: FileEntry, stamps: bytes, from_ns: int) -> None:
        self._read.add(entry.path)
        self.note(entry, stamps, from_ns, is_synced=False)

    def note(self, entry: FileEntry, stamps: bytes, from_ns: int, *, is_synced: bool) -> None:
        """Record that the file with these stamps held ``entry`` at the time ``from_ns``."""
        self._learned[entry.path] = stamps, entry
        (self.unsynced.discard if is_synced else self.unsynced.add)(entry.path)
        if self.is_reliable and show_writes(stamps, from_ns):
            self._guessed.discard(entry.path)
        else:
            self._guessed.add(entry.path)

    def sync(self, paths: set[str], *, is_plain: bool) -> None:
        """Make sure that the known files ``paths`` are on the disk. Raises :class:`OSError`."""
        if files := paths & self.unsynced:

            def entries() -> Iterator[str]:  # many are synced at once, and never listed
                yield from files
                yield from parents_of(files)
                yield ""

            sync_all(map(self.place_of, entries()), self._top, is_plain=is_plain, may_be_gone=True)
            self.unsynced -= files

    def restamp(self, path: str, place: str | Path | None = None) -> None:
        """Take the new stamps of a file that this fetch has just linked, unlinked or moved, and
        that is now at ``place``. Any other change makes it unknown."""
        if (known := self._known(path)) is not None:
            self._learned[path] = None
            with suppress(OSError):
                status = stats.link_status(place or self.place_of(path))
                stamps, entry = stamps_of(status), known[1]
                if same_but_change_time(stamps, known[0]) and _runs(status) == entry.executable:
                    self._learned[path] = stamps, entry

    def forget(self) -> None:
        """Free the memory, once the fetch has ended."""
        self._learned, self._recorded = {}, {}
        self._read, self._guessed, self.unsynced = set(), set(), set()
        self.version = self.scanned = self._record = None

    # -- the record -------------------------------------------------------------------------------

    def save_unchanged(self, version: Manifest) -> None:
        """Record that the destination has held ``version`` without a delivery. It raises
        nothing."""
        if version is self.version and not self.unsynced and self.is_as_recorded():
            return
        note_executables(self._top, version)
        paths = {entry.path for entry in version.files}
        found = Survey(self._top, privacy.user(), parents_of(paths).__contains__)
        borrowed = self.borrowed(found) & paths
        self.borrowed_times = [modification_time_in(found.files[path]) for path in borrowed]
        if self.is_reliable:  # then the stamps outlast a restart
            with suppress(OSError):
                self.sync(paths, is_plain=True)
        self.save(version, without=borrowed)

    def save(self, version: Manifest, *, without: Collection[str] = ()) -> None:
        """Record that the destination holds ``version``, or a part of it, but not the stamps of
        the files ``without``. It raises nothing."""
        if (record := self._record) is None:
            return
        changes: dict[str, Known | None]
        entries: Iterable[FileEntry] = version.files
        if self._trusts_record and record.version is not None:
            paths = changed_paths(record.version, version).union(self._learned, without)
            changes, numbers = dict.fromkeys(paths), numbers_of(version, paths)
            entries = map(version.files.__getitem__, numbers)
        else:
            changes = dict.fromkeys(self._recorded)
        unsure = self._guessed if self.is_reliable else ()
        for entry in entries:
            one = self._known(path := entry.path)
            is_same = one is not None and (one[1] is entry or one[1] == entry)
            if one is not None and is_same and path not in unsure and path not in without:
                changes[path] = one if one[1] is entry else (one[0], entry)
        is_synced = not any(changes.get(x, self._recorded.get(x)) for x in self.unsynced)
        record.advance(
            version,
            changes,
            name=self._name,
            is_reliable=self.is_reliable,
            mount=None if is_synced else mount_of(self._top) or b"",
            has_manifest=version.id in self._manifests,
            is_continued=self._trusts_record,
        )


def _is_same(one: FileEntry, other: FileEntry, by_mode: bool) -> bool:
    has_bytes = one.hashes == other.hashes and one.size == other.size
    return has_bytes and (one.executable == other.executable or not by_mode)


def _runs(status: os.stat_result) -> bool:
    return bool(status.st_mode & stat.S_IXUSR)


def _hashes_bytes(size: int, piece_bytes: int) -> int:
    return -(-size // piece_bytes) * HASH_BYTES


def _pieces_of(place: str, size: int, piece_bytes: int) -> Iterator[tuple[PossiblePiece, bool]]:
    """Yield each piece of a file, and whether it is more than a hole."""
    if size <= piece_bytes:
        if size:
            yield PossiblePiece(place, 0, size), True
        return
    try:
        fd = fs.open(place, os.O_RDONLY | fs.NO_FOLLOW | fs.NO_WAIT)
    except OSError:
        return
    try:
        data_at: int | None = -1
        for offset in range(0, size, piece_bytes):
            length = min(piece_bytes, size - offset)
            if data_at is not None and data_at < offset:
                data_at = fs.next_data(fd, offset)
            has_data = data_at is not None and data_at < offset + length
            yield PossiblePiece(place, offset, length), has_data
    finally:
        os.close(fd)
