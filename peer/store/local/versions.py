"""The stable path of a stored content: read-only hard links to its files, ``@versions/ID``.

Rules
-----
* A version gets its name when it is complete. It is removed with its content, by the store.
* The file ``linked`` of a content says after which verification its links were made. Each repair
  of a content is a verification, so a few small files tell whether the links are still right.
"""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH101, PTH102, PTH105, PTH108

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from peer.content.manifest import FileEntry, Kind, Manifest, parents_of
from peer.files.destination import explained
from peer.files.removal import remove
from peer.files.scan import Scanned
from peer.store import ContentStore
from peer.store.checked_file import DamagedFile, PublishedFile
from peer.store.inventory import Inventory
from peer.store.layout import ContentDirectory, StoreLayout, read, write
from peer.store.local.directory import Readers, top_of
from peer.store.local.links import VERSIONS
from tracker_raft.protocol.commands import parse_content_hex
from tracker_raft.system.own_files import make_directories

LINKED: Final = "linked"
_DAMAGED: Final = b"damaged"
_NEW: Final = ".new"


class VersionPaths:
    """Those of one store. Any thread and process. The methods raise :class:`LocalError`."""

    def __init__(self, store: ContentStore) -> None:
        self._store = store
        self._layout = StoreLayout(store.directory)

    def _place(self, content: bytes) -> Path:
        return top_of(self._store.directory) / VERSIONS / content.hex()

    def all(self) -> set[bytes]:
        """The contents that have a path, or the beginning of one."""
        names = (one.stem for one in self._place(b"").glob("*"))
        return set(filter(None, map(parse_content_hex, names)))

    def use(self, content: bytes) -> Path:
        """As :meth:`provide`, and the content counts as used now."""
        place = self.provide(content)
        with suppress(OSError):  # evicted a moment ago, or the disk is read-only
            os.utime(self._layout.stored(content).manifest)
        return place

    def provide(self, content: bytes, *, recheck: bool = False) -> Path:
        """The path of a stored content, which is made or repaired if need be. ``recheck``: look at
        each of its files in any case. Raises :class:`NotFound`."""
        entry, place = self._layout.stored(content), self._place(content)
        with explained(f"make the path {place}"):
            if not recheck and self._is_current(entry, place):
                return place
            used_s = entry.used_s() if entry.exists() else None
            with self._store.hold(content) as stored, entry.alone():
                if used_s is not None:  # keeping a path is no use of it
                    os.utime(entry.manifest, (used_s, used_s))
                if recheck or not self._is_current(entry, place):
                    stamp = _stamp(entry)
                    make_directories(place.parent)
                    _link_all(stored, place, Readers.of(place.parent.parent))
                    with suppress(OSError):  # on a full disk it is checked again next time
                        write(entry.path / LINKED, stamp)
        return place

    def _is_current(self, entry: ContentDirectory, place: Path) -> bool:
        return read(entry.path / LINKED) == _stamp(entry) and entry.is_trusted() and place.exists()

    def tend(self, content: bytes, *, recheck: bool = False) -> None:
        """Bring an existing path in line with the store. Raises also :class:`NotFound`."""
        place, incoming = self._place(content), self._layout.incoming(content)
        with explained(f"keep the path {place}"):
            if self._layout.stored(content).exists():
                self.provide(content, recheck=recheck)
            elif incoming.exists():
                self._drop_damaged(incoming, place)
            else:
                with self._layout.locked():  # so that it is not between the two
                    if not incoming.exists() and not self._layout.stored(content).exists():
                        remove(place)
                        remove(f"{place}{_NEW}")

    def _drop_damaged(self, entry: ContentDirectory, place: Path) -> None:
        """Until it is fetched again, a file is better missing than wrong."""
        inventory = Inventory(self._layout)
        with suppress(FileNotFoundError), entry.alone():  # it may be whole again by now
            if read(entry.path / LINKED) == _DAMAGED or not (found := inventory.manifest(entry)):
                return
            manifest = found[0]
            for file, source in zip(manifest.files, inventory.sources(manifest), strict=True):
                target = _inside(place, file.path)
                if source is None and _is_damaged(target, file, manifest.piece_bytes):
                    with _writable(target):
                        os.unlink(target)
            write(entry.path / LINKED, _DAMAGED)


def _stamp(entry: ContentDirectory) -> bytes:
    return repr(entry.verified_s()).encode()


def _inside(place: Path, path: str) -> str:
    return f"{place}/{os.fsdecode(path.encode())}" if path else str(place)


def _link_all(stored: Scanned, place: Path, readers: Readers) -> None:
    manifest, is_tree = stored.manifest, stored.manifest.kind is Kind.TREE
    beside = Path(f"{place}{_NEW}")
    remove(beside)
    is_new = not place.exists()
    root = beside if is_new else place
    directories = [_inside(root, one) for one in _directories(manifest)] if is_tree else []
    for directory in directories:
        if not os.path.lexists(directory):
            with _writable(directory):
                os.mkdir(directory)
    for file, source in zip(manifest.files, stored.sources, strict=True):
        target = _inside(root, file.path)
        if is_new:
            _link(source.path, target, file)
        elif not _is_link(target, source.path, file):
            _link(source.path, str(beside), file)
            with _writable(target):
                os.replace(beside, target)
        readers.admit(target)
    for link in manifest.links:
        if not os.path.lexists(target := _inside(root, link.path)):
            with _writable(target):
                Path(target).symlink_to(os.fsdecode(link.target.encode()))
    for directory in directories:
        os.chmod(directory, 0o555)
    if is_new:
        os.replace(beside, place)


def _directories(manifest: Manifest) -> list[str]:
    """All of a tree, each after those above it."""
    paths = [one.path for one in manifest.files] + [one.path for one in manifest.links]
    return sorted({"", *manifest.directories, *parents_of([*paths, *manifest.directories])})


def _link(source: str, target: str, file: FileEntry) -> None:
    """A copy if the file has too many links. Empty files, of which there may be any number, too."""
    if file.size:
        try:
            os.link(source, target)
            return
        except OSError as error:
            if error.errno != errno.EMLINK:
                raise
    shutil.copy2(source, target)


def _is_link(target: str, source: str, file: FileEntry) -> bool:
    try:
        found = os.lstat(target)
    except FileNotFoundError:
        return False
    return os.path.samestat(found, os.lstat(source)) if file.size else not found.st_size


def _is_damaged(target: str, file: FileEntry, piece_bytes: int) -> bool:
    try:
        with Path(target).open("rb") as opened:
            PublishedFile(file, piece_bytes).read_all(opened.fileno())
    except FileNotFoundError:
        return False
    except DamagedFile:
        return True
    return False


@contextmanager
def _writable(target: str) -> Iterator[None]:
    """The directory of ``target`` may be changed meanwhile."""
    directory = Path(target).parent
    mode = directory.stat().st_mode
    if mode & 0o200:
        yield
        return
    directory.chmod(mode | 0o200)
    try:
        yield
    finally:
        directory.chmod(mode)
