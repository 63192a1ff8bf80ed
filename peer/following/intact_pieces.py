"""Knows which pieces of a version are at a subscriber's destination, where people work.

Rules
-----
* No stamp vouches for the bytes that are sent: a request hashes each piece that it reads
  (:mod:`peer.files.source.changing_files`). All else here only keeps the announced pieces true.
* Any file may be edited, absent or old. One is hashed when its stamps or its entry have changed,
  unless the fetch has recorded what it holds (:mod:`peer.files.deliveries.inventory`).
* Only the directories of the version are watched. For what the system misses, some files are
  checked in turn.
"""

from __future__ import annotations

import hashlib
import math
import os
import stat
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path
from typing import Final

from peer.content.comparing import changed_paths
from peer.content.editing import Splice, spliced
from peer.content.manifest import FileEntry, Kind, Manifest, parents_of, path_of
from peer.content.paths import entries_within, entry_at, has_files_below, numbers_of
from peer.files.deliveries.inventory import Inventory
from peer.files.open_files import OpenFiles
from peer.files.source.changing_files import ChangingFiles, Hashed
from peer.files.source.exclusions import Exclusions
from peer.files.source.hash_cache import size_in, stamps_of
from peer.files.source.piecewise import Piecewise
from peer.files.source.scan import Scanned, SourceFile
from peer.sharing.versions import AGAIN_BYTES_S
from peer.support.file_buffer import file_buffer
from peer.tasks.directory_watch import DirectoryWatch
from peer.transfer.announce.file_monitor import IDLE_FILES_PER_S
from tracker_raft.errors import LocalError
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.native import stamps as stats
from tracker_raft.support.system.native.paths import confined

UNWATCHED_FILES: Final = 5 * IDLE_FILES_PER_S
"""How many files one :meth:`IntactPieces.sample` checks where the system reports nothing."""
OPENING_BYTES: Final = 4096
"""Opening a file costs about as much as hashing this many bytes."""


class _NoExclusions(Exclusions):
    """The owner has chosen the files, so the ignore files of a copy do not count."""

    def among(self, paths: Iterable[str]) -> Iterator[str]:
        return iter(())


class IntactPieces:
    """The files at ``top``, compared with one version after the other. One thread at a time uses
    it. Other threads call ``wake`` when they have left something for :meth:`look`."""

    content: ChangingFiles
    """What is here of the version that :meth:`turn_to` got last."""

    def __init__(self, top: Path, open_files: OpenFiles, wake: Callable[[], object]) -> None:
        self.top, self._open_files, self._wake = top, open_files, wake
        self._watch = DirectoryWatch(wake)
        self._manifest: Manifest | None = None
        self._directories: Sequence[str] = ()
        self._identities: dict[str, tuple[int, int] | None] = {}
        """The device and inode of each directory, or None if it leads to no files."""
        self._stamps: dict[str, bytes | None] = {}
        self._wrong: dict[str, Hashed | None] = {}
        """The files that are not known to be right, with their hashes once they were read."""
        self._due: dict[str, None] = {}
        self._rests_until_s: dict[str, float] = {}
        self._doubts: set[str] = set()
        self._round: Iterator[str] = iter(())

    def turn_to(self, manifest: Manifest) -> None:
        """Take up the version that a fetch has just delivered, which may be the same one again.
        Unknown files are left to :meth:`hash_due`."""
        if self._manifest is None or self._manifest.id != manifest.id:
            self._begin(manifest)
        self.look()
        sizes = (size_in(self._stamps[path] or b"") + OPENING_BYTES for path in self._due)
        if sum(sizes) > OPENING_BYTES * len(manifest.files):  # else hashing beats the record
            self._take_recorded()

    def _begin(self, manifest: Manifest) -> None:
        old = self._manifest or Manifest(Kind.TREE, manifest.piece_bytes, ())
        sources = () if self._manifest is None else self.content.scanned.sources
        self._manifest, changed = manifest, changed_paths(old, manifest)
        files: dict[str, FileEntry | None] = dict.fromkeys(changed)
        new = [manifest.files[number] for number in numbers_of(manifest, changed)]
        files.update((one.path, one) for one in new)
        splice = Splice[FileEntry](old.files, files, path_of)
        sources = (*splice.of(sources, lambda x: SourceFile(self._place(x.path), x.size, 0, b"")),)
        self.content = ChangingFiles(
            Scanned(manifest, sources), self._open_files, _NoExclusions("", {}), self._doubt
        )
        for path, entry in files.items():
            if not _is_same(entry_at(old, path), entry):
                for table in (self._stamps, self._wrong, self._due):
                    table.pop(path, None)
        directories = self._take_directories(manifest, {"", *parents_of(changed)})
        self._round = iter(())
        for path in directories:
            if self._identities[path] is None:
                self._look_at(path)
        for path in [*self._wrong]:
            self._tell(path)
        for one in new:
            if one.path not in self._stamps:
                self._look_at_file(one.path)

    def _take_directories(self, manifest: Manifest, paths: set[str]) -> list[str]:
        """Keep those of ``paths`` as directories that hold files now, and return them in order."""
        held = {x for x in paths if has_files_below(manifest, x)}
        if manifest.kind is Kind.TREE:
            held.add("")
        self._watch.drop(paths - held)
        for path in paths - held:
            self._identities.pop(path, None)
        for path in held:
            self._identities.setdefault(path, None)
        changes = {path: path if path in held else None for path in paths}
        self._directories = spliced(self._directories, changes, str)
        return sorted(held)

    def _take_recorded(self) -> None:
        manifest = self.content.manifest
        inventory = Inventory(self.top, manifests={manifest.id: manifest})
        for path in [*self._due] if inventory.version is manifest else ():
            stamps = self._stamps[path] or b""
            if (hashes := inventory.hashes(path, stamps, manifest.piece_bytes)) is not None:
                self._wrong[path] = Hashed(size_in(stamps), manifest.piece_bytes, hashes)
                self._tell(path)

    # -- finding changes --------------------------------------------------------------------------

    def _doubt(self, path: str, _is_hidden: bool) -> None:
        self._doubts.add(path)
        self._wake()

    def look(self) -> None:
        """Look at what the system and the requests have reported."""
        if (reported := self._watch.take()) is None:
            reported = {"": False}
        for path in sorted({"", *reported}):  # a directory comes before its entries
            self._look_at(path, has_changed=not reported.get(path, True))
        while self._doubts:
            self._look_at_file(self._doubts.pop(), has_changed=True)

    def sample(self) -> None:
        """Check the next files and directories in turn."""
        most = IDLE_FILES_PER_S if self._watch.sees_all else UNWATCHED_FILES
        if not (paths := [*islice(self._round, most)]):
            self._round = chain(self._directories, map(path_of, self.content.manifest.files))
            paths = [*islice(self._round, most)]
        for path in paths:
            self._look_at(path)

    def _look_at(self, path: str, *, has_changed: bool = False) -> None:
        """``has_changed`` says so even if nothing shows it: a new directory may have the inode of
        the old one, and two writes may leave the same times."""
        if path not in self._identities:
            self._look_at_file(path, has_changed=has_changed)
        elif has_changed or self._identity(path) != self._identities[path]:
            if not path:
                self._watch.begin()
            for directory in entries_within(self._directories, {path}, str):
                self._identities[directory] = self._identity(directory)
                if self._identities[directory] is None:
                    self._watch.drop([directory])
                else:
                    self._watch.add(directory, self._place(directory))
            for entry in entries_within(self.content.manifest.files, {path}, path_of):
                self._look_at_file(entry.path)

    def _identity(self, path: str) -> tuple[int, int] | None:
        status = self._status(path)
        if status and stat.S_ISDIR(status.st_mode) and os.access(self._place(path), os.X_OK):
            return status.st_dev, status.st_ino
        return None

    def _status(self, path: str) -> os.stat_result | None:
        """Return the status of an entry. No symlink below the top is followed."""
        if not path or self._identities.get(path.rpartition("/")[0]):
            with suppress(OSError):
                return (stats.status if not path else stats.link_status)(self._place(path))
        return None

    def _look_at_file(self, path: str, *, has_changed: bool = False) -> None:
        status = self._status(path)
        stamps = stamps_of(status) if status and stat.S_ISREG(status.st_mode) else None
        has_changed = has_changed or stamps != self._stamps.get(path, b"")
        if has_changed and self.content.manifest.number_of(path) is not None:
            self._stamps[path], self._wrong[path] = stamps, None
            self._tell(path)

    def _tell(self, path: str) -> None:
        """Tell the content what is known about a file that may be wrong."""
        content, stamps, hashed = self.content, self._stamps[path], self._wrong[path]
        file = content.manifest.number_of(path)
        assert file is not None
        self._due.pop(path, None)
        if stamps is None:
            content.see(file, None)
            return
        content.see(file, SourceFile(path, size_in(stamps), None, stamps))
        if hashed is None:
            self._due[path] = None
            return
        content.compare(file, hashed, lambda: False)
        run = content.manifest.pieces.pieces_of(file)
        if content.has(run.first, run.count):
            del self._wrong[path]

    # -- hashing ----------------------------------------------------------------------------------

    def hash_due(self, until_s: float, stopped: Callable[[], bool]) -> float:
        """Hash changed files, begin none after ``until_s``, and return the time until the next one
        is due. A file that keeps changing takes a bounded share of the time."""
        now_s, manifest = time.monotonic(), self.content.manifest
        rests = self._rests_until_s = {p: s for p, s in self._rests_until_s.items() if s > now_s}
        for path in [path for path in self._due if path not in rests]:
            file = manifest.number_of(path)
            assert file is not None
            size = min(size_in(self._stamps[path] or b""), manifest.files[file].size)
            source = SourceFile(self._place(path), size, None)
            self._wrong[path] = _hashed(source, manifest.piece_bytes, stopped)
            if self._wrong[path] is None:
                self._stamps[path] = None  # so its next check tries again
            self._tell(path)
            rests[path] = (now_s := time.monotonic()) + size / AGAIN_BYTES_S
            if now_s > until_s or stopped():
                break
        return min((rests.get(path, now_s) for path in self._due), default=math.inf) - now_s

    def _place(self, path: str) -> str:
        return f"{self.top}/{confined(path)}" if path else str(self.top)

    def close(self) -> None:
        self._watch.close()


def _is_same(old: object, new: FileEntry | None) -> bool:
    if not isinstance(old, FileEntry) or new is None:
        return False
    return old.hashes == new.hashes and old.size == new.size


def _hashed(source: SourceFile, piece_bytes: int, stopped: Callable[[], bool]) -> Hashed | None:
    """Hash the first ``source.size`` bytes of a file, or return None if they cannot be read."""
    buffer, digests = file_buffer(min(source.size, piece_bytes)), []
    try:
        with Piecewise(source) as file:
            for offset in range(0, source.size, piece_bytes):
                if stopped():
                    return None
                file.fill(piece := buffer[: source.size - offset], offset)
                digests.append(hashlib.sha256(piece).digest())
    except LocalError, OSError:
        return None
    return Hashed(source.size, piece_bytes, b"".join(digests))
