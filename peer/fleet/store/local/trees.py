"""Compares the path of a version with its manifest, and makes the two agree.

Rules
-----
* A look follows no symbolic link, and writes nothing.
* A finished directory is read-only and has a fixed time in the past. So each entry that is added,
  removed or replaced changes the directory's times, however soon that happens.
"""

from __future__ import annotations

import errno
import heapq
import os
import stat
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, Literal, NamedTuple

from peer.content.manifest import FileEntry, Kind, parents_of
from peer.files.source.scan import Scanned
from peer.fleet.store.disk import Disk
from peer.fleet.store.file_times import STORED_NS, is_marked
from peer.reading.checked_file import DamagedFile, PublishedFile

NEW: Final = ".new"
"""The suffix of the temporary name under which a version's path, or a file for it, is built."""
_FINISHED: Final = 0o555


class Difference(NamedTuple):
    """Something in the path of a version that is not as it was published."""

    path: str
    """The path of the differing entry within the version. It is empty for the version itself."""
    kind: Literal["replaced", "removed", "added"]

    def __str__(self) -> str:
        return f"{self.path!a} was {self.kind}" if self.path else f"it was {self.kind}"


class Look(NamedTuple):
    differences: list[Difference]
    found: dict[str, os.stat_result]
    """The status of each entry that matches the manifest, by its path."""


class VersionTree:
    """Creates, checks and repairs the tree of hard links that shows the ``stored`` content at
    ``place``. The methods raise :class:`OSError`."""

    def __init__(self, stored: Scanned, place: Path, disk: Disk) -> None:
        manifest = stored.manifest
        self._place, self._disk, self._piece_bytes = place, disk, manifest.piece_bytes
        self._beside = f"{place}{NEW}"
        pairs = zip(manifest.files, stored.sources, strict=True)
        self.files = {file.path: (file, source.path) for file, source in pairs}
        self._links = {one.path: os.fsdecode(one.target.encode()) for one in manifest.links}
        above = parents_of([*self.files, *self._links, *manifest.directories])
        is_tree = manifest.kind is Kind.TREE
        self.directories = dict.fromkeys(
            sorted({"", *manifest.directories, *above}) if is_tree else ()
        )
        """The directories of the version, parents first."""

    def _paths(self) -> list[str]:
        return [*self.directories, *self.files, *self._links]

    def largest_files(self, count: int) -> list[str]:
        return heapq.nlargest(count, self.files, lambda path: self.files[path][0].size)

    # -- looking ----------------------------------------------------------------------------------

    def look(self) -> Look:
        """Compare the tree on disk with the manifest. A directory is examined before it is listed,
        so its times show any later change."""
        look, pending, seen = Look([], {}), [""], set[str]()
        while pending:
            path = pending.pop()
            target = inside(self._place, path)
            try:
                found = self._disk.stat(target)
            except FileNotFoundError:
                continue
            seen.add(path)
            if (kind := self._difference(path, target, found)) is not None:
                look.differences.append(Difference(path, kind))
                continue
            look.found[path] = found
            if path in self.directories:
                above = f"{path}/" if path else ""
                pending += (above + text_of(name) for name in self._disk.names(target))
        look.differences.extend(Difference(p, "removed") for p in self._paths() if p not in seen)
        look.differences.sort()
        return look

    def _difference(
        self, path: str, target: str, found: os.stat_result
    ) -> Literal["replaced", "added"] | None:
        if path in self.files:
            is_right = stat.S_ISREG(found.st_mode) and self._is_file(path, target, found)
        elif path in self._links:
            is_link = stat.S_ISLNK(found.st_mode)
            is_right = is_link and self._disk.read_link(target) == self._links[path]
        elif path in self.directories:
            is_right = stat.S_ISDIR(found.st_mode)
        else:
            return "added"
        return None if is_right else "replaced"

    def _is_file(self, path: str, target: str, found: os.stat_result) -> bool:
        """Return whether ``target`` is a hard link to the store's file, or an intact copy of it."""
        file, source = self.files[path]
        if found.st_size != file.size:
            return False
        if not file.size or os.path.samestat(found, self._disk.stat(source)):
            return True
        is_copy = is_marked(found.st_mtime_ns)
        return is_copy and not is_damaged(target, file, self._piece_bytes, self._disk)

    def is_finished(self, look: Look) -> bool:
        """Return whether all directories are read-only and have the fixed time that :meth:`finish`
        gives them. ``look`` must have no differences."""
        found = (look.found[path] for path in self.directories)
        return all(o.st_mtime_ns == STORED_NS and o.st_mode & 0o777 == _FINISHED for o in found)

    # -- changing ---------------------------------------------------------------------------------

    def create(self) -> None:
        """Build the tree under a temporary name, and rename it into place when it is complete."""
        self._disk.remove(self._beside)
        try:
            for path in self._paths():
                self._make(path, inside(self._beside, path))
            self.finish(self._beside)
            self._disk.rename(self._beside, self._place)
        except OSError:
            with suppress(OSError):  # the first error says more, and the next attempt removes it
                self._disk.remove(self._beside)
            raise

    def mend(self, differences: Sequence[Difference]) -> None:
        """Repair the ``differences`` that :meth:`look` has found. Each file is replaced
        atomically."""
        disk = self._disk
        disk.remove(self._beside)
        for path, kind in differences:
            target = inside(self._place, path)
            with writable(target, disk):
                if kind == "added" or path in self.directories or _is_directory(target, disk):
                    disk.remove(target)
                if path in self.directories:
                    disk.mkdir(target)
                elif kind != "added":
                    self._make(path, self._beside)
                    disk.rename(self._beside, target)
        self.finish()

    def finish(self, root: str | None = None) -> None:
        for path in self.directories:
            target = inside(root or self._place, path)
            self._disk.chmod(target, _FINISHED)
            self._disk.set_time(target, STORED_NS)

    def _make(self, path: str, target: str) -> None:
        if path in self.directories:
            self._disk.mkdir(target)
        elif path in self._links:
            self._disk.symlink(self._links[path], target)
        else:
            self._link(*self.files[path], target)

    def _link(self, file: FileEntry, source: str, target: str) -> None:
        """Hard-link ``source`` to ``target``, or copy it if it has too many links. Empty files are
        always copied, because there may be any number of them."""
        if file.size:
            try:
                self._disk.link(source, target)
                return
            except OSError as error:
                if error.errno != errno.EMLINK:
                    raise
        self._disk.copy(source, target)


def inside(place: str | Path, path: str) -> str:
    """Join ``place`` and ``path`` so that the name is UTF-8 on disk, whatever the locale is."""
    return f"{place}/{os.fsdecode(path.encode(errors='surrogateescape'))}" if path else str(place)


def text_of(name: str) -> str:
    """Decode a file name from disk as UTF-8, whatever the locale is. This reverses
    :func:`inside`."""
    return os.fsencode(name).decode(errors="surrogateescape")


def _is_directory(target: str, disk: Disk) -> bool:
    return disk.exists(target) and stat.S_ISDIR(disk.stat(target).st_mode)


def is_file_in(place: Path, path: str, disk: Disk) -> bool:
    """Return whether ``path`` below ``place`` is a regular file, with no symbolic link on the way
    to it."""
    above = sorted({"", *parents_of([path])}) if path else []
    if not all(_is_directory(inside(place, one), disk) for one in above):
        return False
    return disk.exists(target := inside(place, path)) and stat.S_ISREG(disk.stat(target).st_mode)


def is_damaged(target: str, file: FileEntry, piece_bytes: int, disk: Disk) -> bool:
    """Hash the regular file ``target``, and return whether it differs from what was published."""
    fd = disk.open(target, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        PublishedFile(file, piece_bytes).read_all(fd)
    except DamagedFile:
        return True
    finally:
        os.close(fd)
    return False


@contextmanager
def writable(target: str, disk: Disk) -> Iterator[None]:
    """Make the directory of ``target`` writable during the block."""
    directory = Path(target).parent
    mode = stat.S_IMODE(disk.stat(directory).st_mode)
    if mode & 0o200:
        yield
        return
    disk.chmod(directory, mode | 0o200)
    try:
        yield
    finally:
        disk.chmod(directory, mode)
