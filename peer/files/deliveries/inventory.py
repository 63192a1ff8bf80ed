"""Knows the bytes of the files at a destination, so that an update need not read them all.

Rules
-----
* It knows a file from hashing it, or from having delivered it. That holds while the file's stamps
  stay the same, if they are reliable (:mod:`peer.files.deliveries.stamps`). Other knowledge is only
  a guess, with which a fetch may plan.
* A link or a rename changes only the change time. After making one, a fetch takes the new stamps.
* Before an update replaces or deletes a file, it asks :meth:`Inventory.hashed`. That answers only
  for files that this fetch has read.
* The record is in the user's hash cache. Without it, the files are hashed.

The record is a map:

* ``content`` is the id of the version that was delivered last. ``name`` is its name if it is a
  single file, which has no other record. Release 0.10.0 also gave that of a directory.
* ``manifest`` is its manifest, unless the record of the destination has that.
* ``stamps`` joins those of its files, with zeros for an unknown or a borrowed one. ``reliable``
  says whether they prove the bytes. Otherwise they only say which files are the destination's own.
* ``mount`` is None if those files were synced. Otherwise they count only in that mount.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import chain, starmap
from pathlib import Path
from typing import Any, Final

from peer.content.manifest import FileEntry, Kind, Manifest, decode, parents_of
from peer.content.pieces import HASH_BYTES
from peer.files.deliveries.stamps import are_reliable, file_clock_ns, mount_of, show_writes
from peer.files.deliveries.survey import Survey
from peer.files.deliveries.syncing import sync_all
from peer.files.holes import next_data, zero_hash
from peer.files.partials.resume import Found, PossiblePiece, hash_candidates
from peer.files.source import hash_cache
from peer.files.source.hash_cache import (
    STAMPS_BYTES,
    modification_time_in,
    same_but_change_time,
    size_in,
    stamps_of,
)
from peer.files.source.scan import HashProgress, Scanned, SourceFile, scan
from tracker_raft.errors import P2PError

_UNKNOWN: Final = bytes(STAMPS_BYTES)

OnPiece = Callable[[], object]
"""A callback that runs in the caller's thread before each piece is read. It may raise."""


class Inventory:
    """What one fetch knows about the files at ``top``, by their paths in the tree.

    With ``verify``, the recorded stamps prove nothing from now on. ``manifests`` are the versions
    in the record of the destination, by their ids. ``name`` is the one that is fetched.
    """

    def __init__(
        self,
        top: Path,
        *,
        verify: bool = False,
        manifests: Mapping[bytes, Manifest] | None = None,
        name: str = "",
    ) -> None:
        self._top, self._manifests, self._name = top, manifests, name
        self._key = f"fetched to {top.parent.resolve() / top.name}"
        self.is_reliable = are_reliable(top)
        self.version: Manifest | None = None
        """The version that was delivered last. The files may have changed since."""
        self.scanned: Manifest | None = None
        """The result of the last :meth:`scan`."""
        self.upsets = 0
        """How often the destination has changed under this fetch."""
        self._known: dict[str, tuple[bytes, FileEntry]] = {}
        self._read: set[str] = set()
        self._guessed: set[str] = set()
        self._unsynced: set[str] = set()
        self._recorded: dict[str, tuple[bytes, FileEntry]] = {}
        self.borrowed_times: list[int] = []
        """The modification times of the borrowed files that :meth:`save_unchanged` has found."""
        self._record: dict[str, Any] = {}
        with suppress(P2PError):
            self._load(verify=verify)

    def place_of(self, path: str) -> str:
        return f"{self._top}/{path}" if path else str(self._top)

    @property
    def versions(self) -> list[Manifest]:
        """The versions that were delivered to the destination, the last one first."""
        found = (self.version, *(self._manifests or {}).values())
        return [*{one.id: one for one in found if one is not None}.values()]

    # -- what is known ----------------------------------------------------------------------------

    def entry(self, path: str, stamps: bytes) -> FileEntry | None:
        """Return what the file with these stamps holds, or probably holds."""
        known = self._known.get(path)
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
        return self.is_untouched(Survey(self._top, os.geteuid(), lambda _: True))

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
        files, found, absent = version.files, dict[str, bytes](), set[str]()
        for entry in files:  # no listing: a volume that ignores case may list other spellings
            try:
                if stat.S_ISREG((status := os.lstat(self.place_of(entry.path))).st_mode):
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
        stamps = ((self.place_of(x.path), self._known[x.path][0]) for x in version.files)
        sources = (SourceFile(x, size_in(one), modification_time_in(one), one) for x, one in stamps)
        return Scanned(version, tuple(sources))

    def borrowed(self, found: Survey) -> set[str]:
        """Return the files that may be hard links to a store or to a loaded version. A file whose
        inode the record has is none, because its second name came later, as that of a backup."""
        recorded = self._recorded
        return {
            path
            for path in found.shared
            if not (path in recorded and same_but_change_time(recorded[path][0], found.files[path]))
        }

    @property
    def name(self) -> str:
        """The name under which :attr:`version` was fetched, if the record has it."""
        return name if isinstance(name := self._record.get("name"), str) else ""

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
            known = self._known.get(path)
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
        from_ns, spared = file_clock_ns(), set[str]()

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
        from_ns, hashes, entries = file_clock_ns(), dict[str, bytearray](), dict[str, FileEntry]()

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
                status = os.lstat(place := self.place_of(path))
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
        self._known[entry.path] = stamps, entry
        (self._unsynced.discard if is_synced else self._unsynced.add)(entry.path)
        if self.is_reliable and show_writes(stamps, from_ns):
            self._guessed.discard(entry.path)
        else:
            self._guessed.add(entry.path)

    def sync(self, paths: set[str], *, is_plain: bool) -> None:
        """Make sure that the known files ``paths`` are on the disk. Raises :class:`OSError`."""
        if files := paths & self._unsynced:
            places = map(self.place_of, chain(files, parents_of(files), [""]))
            sync_all(places, self._top, is_plain=is_plain, may_be_gone=True)
            self._unsynced -= files

    def restamp(self, path: str, place: str | Path | None = None) -> None:
        """Take the new stamps of a file that this fetch has just linked, unlinked or moved, and
        that is now at ``place``. Any other change makes it unknown."""
        if (known := self._known.pop(path, None)) is not None:
            with suppress(OSError):
                status = os.lstat(place or self.place_of(path))
                stamps, entry = stamps_of(status), known[1]
                if same_but_change_time(stamps, known[0]) and _runs(status) == entry.executable:
                    self._known[path] = stamps, entry

    def forget(self) -> None:
        """Free the memory, once the fetch has ended."""
        self._known, self._recorded, self._record = {}, {}, {}
        self._read, self._guessed, self._unsynced = set(), set(), set()
        self.version = self.scanned = None

    # -- the record -------------------------------------------------------------------------------

    def _load(self, *, verify: bool) -> None:
        cache = hash_cache.from_environment()
        record = self._record = {} if cache is None else cache.read(self._key)
        content, encoded, joined = (record.get(key) for key in ("content", "manifest", "stamps"))
        if not isinstance(content, bytes) or not isinstance(joined, bytes):
            return
        version = (self._manifests or {}).get(content)
        if version is None and isinstance(encoded, bytes):
            version = decode(encoded)
        self.version = version
        if verify and cache is not None and record.get("reliable"):  # also if this fetch fails
            cache.write(self._key, record := self._record | {"reliable": False})
            self._record = record
        if version is None:
            return
        self._recorded = {
            entry.path: (joined[at : at + STAMPS_BYTES], entry)
            for entry, at in zip(version.files, range(0, len(joined), STAMPS_BYTES), strict=False)
        }
        mount = record.get("mount", b"")
        is_kept = mount is None or mount == mount_of(self._top)
        if self.is_reliable and is_kept and record.get("reliable") is True:
            self._known = {**self._recorded}
            self._unsynced = set() if mount is None else {*self._known}

    def save_unchanged(self, version: Manifest) -> None:
        """Record that the destination has held ``version`` without a delivery. It raises
        nothing."""
        paths = {entry.path for entry in version.files}
        found = Survey(self._top, os.geteuid(), parents_of(paths).__contains__)
        borrowed = self.borrowed(found) & paths
        self.borrowed_times = [modification_time_in(found.files[path]) for path in borrowed]
        if self.is_reliable:  # then the stamps outlast a restart
            with suppress(OSError):
                self.sync(paths, is_plain=True)
        self.save(version, without=borrowed)

    def save(self, version: Manifest, *, without: Container[str] = ()) -> None:
        """Record that the destination holds ``version``, or a part of it, but not the stamps of
        the files ``without``. It raises nothing."""
        if (cache := hash_cache.from_environment()) is None:
            return
        stamps, is_synced = list[bytes](), True
        known, unsure = self._known, self._guessed if self.is_reliable else ()
        for entry in version.files:
            one = known.get(path := entry.path)
            is_same = one is not None and (one[1] is entry or one[1] == entry)
            if one is not None and is_same and path not in unsure and path not in without:
                stamps.append(one[0])
                is_synced = is_synced and path not in self._unsynced
            else:
                stamps.append(_UNKNOWN)
        record = {
            "content": version.id,
            "name": self._name if version.kind is Kind.FILE else "",
            "stamps": b"".join(stamps),
            "reliable": self.is_reliable,
            "mount": None if is_synced else mount_of(self._top) or b"",
        }
        if version.id not in (self._manifests or ()):
            record["manifest"] = version.encode()
        if record != self._record:
            cache.write(self._key, record)
        self._record = record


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
        fd = os.open(place, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK)
    except OSError:
        return
    try:
        data_at: int | None = -1
        for offset in range(0, size, piece_bytes):
            length = min(piece_bytes, size - offset)
            if data_at is not None and data_at < offset:
                data_at = next_data(fd, offset)
            has_data = data_at is not None and data_at < offset + length
            yield PossiblePiece(place, offset, length), has_data
    finally:
        os.close(fd)
