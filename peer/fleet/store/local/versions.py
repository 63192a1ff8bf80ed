"""The stable path of a stored content: read-only hard links to its files, ``@versions/ID``.

Rules
-----
* A version gets its name when it is complete. It is removed with its content, by the store.
* A path is checked before it is handed out. The file ``linked`` of a content makes that cheap: it
  has a stamp of the path's directories and largest files, from the last comparison with the
  manifest (:mod:`trees`). A restart of the machine or a verification of the content ends a stamp.
* A path that is right is handed out even if nothing can be written.
"""

from __future__ import annotations

import hashlib
import logging
import os
import stat
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgpack

from peer.content.manifest import parents_of
from peer.files.destination import explained
from peer.fleet.store.file_times import date_after
from peer.fleet.store.inventory import Inventory
from peer.fleet.store.layout import ContentDirectory, StoreLayout
from peer.fleet.store.local.directory import Readers, top_of
from peer.fleet.store.local.links import VERSIONS
from peer.fleet.store.local.trees import (
    NEW,
    Difference,
    VersionTree,
    inside,
    is_damaged,
    is_file_in,
    writable,
)
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import LocalError, NotFound
from tracker_raft.protocol.fields import parse_content_hex

LINKED: Final = "linked"
SYNCED_ENTRIES_MAX: Final = 16
"""A path with up to this many files and directories is synced entry by entry."""
WATCHED_FILES_MAX: Final = 256
"""The most files of a version, the largest ones, that the quick check of its path examines for
writes. The store looks after the others."""
LOOKS_MAX: Final = 4
"""The most times that a path is compared and repaired before it counts as changing all the time."""
_DAMAGED: Final = b"damaged"

_log = logging.getLogger(__name__)


class _Stamp(NamedTuple):
    watched: Sequence[str]
    digest: bytes

    def directories(self) -> list[str]:
        """Return the path itself and the directories in it, though not always the empty ones."""
        return [*{"", *self.watched[:-WATCHED_FILES_MAX], *parents_of(self.watched)}]


class VersionPaths:
    """Creates and repairs the stable paths of the contents in one store. Any thread and process may
    use it. The methods raise :class:`LocalError`."""

    def __init__(self, store: ContentStore) -> None:
        self._store, self._disk = store, store.disk
        self._layout = StoreLayout(store.directory, store.disk)
        self._durable: dict[bytes, _Stamp] = {}
        """How each path looked when this object synced it."""
        self._tended: dict[bytes, Sequence[str]] = {}
        """The directories of each path, as of its last :meth:`tend`."""

    def _place(self, content: bytes) -> Path:
        with explained(f"find the paths of {self._store.directory}"):
            return top_of(self._store.directory, self._disk).joinpath(VERSIONS, content.hex())

    def all(self) -> set[bytes]:
        """The contents that have a path, or the beginning of one."""
        directory = self._place(b"")
        with explained(f"read {directory}"):
            names = self._disk.names(directory) if self._disk.exists(directory) else []
        found = set(filter(None, (parse_content_hex(one.removesuffix(NEW)) for one in names)))
        self._tended = {key: one for key, one in self._tended.copy().items() if key in found}
        return found

    def examined(self, linked: Collection[bytes], *, files: bool) -> dict[bytes, Sequence[str]]:
        """Return the directories of each path that this object has checked. With ``files``, the
        ``linked`` contents have all entries of their quick check. This does not use the disk."""
        found = self._tended.copy()
        for content in linked:
            if (stamp := self._durable.get(content)) is not None:
                found[content] = stamp.watched if files else stamp.directories()
        return found

    def use(self, content: bytes, *, lends: bool = False) -> Path:
        """The path of a stored content, which is made or mended if need be. The content counts as
        used now. ``lends`` is for a caller that holds no lock on it. Raises :class:`NotFound`."""
        place = self._place(content)
        self._provide(content, place)
        if lends:
            self._store.loans.lend(content)
        else:
            self.touch(content)
        return place

    def touch(self, content: bytes) -> None:
        """Record that the content was used now, if the disk allows. This raises nothing."""
        try:
            self._layout.stored(content).set_used()
        except OSError as error:  # evicted a moment ago, or the disk is read-only
            _log.debug("the use of %s is not recorded: %s", content.hex(), error)

    def secure(self, content: bytes) -> int:
        """Create or repair the path of a stored content, and sync both to disk. Return how many
        entries a quick check of the path examines. Raises :class:`NotFound`."""
        place, entry = self._place(content), self._layout.stored(content)
        with explained(f"make the path {place}"):
            self._store.sync(content)
            stamp = self._durable.get(content)
            if stamp is None or not self._holds(stamp, entry, place):
                self._durable.pop(content, None)
                stamp = self._provide(content, place)
                self._sync(place, stamp)
                self._durable[content] = stamp
        return len(stamp.watched)

    def _sync(self, place: Path, stamp: _Stamp) -> None:
        """Sync a path. A sync of the file system would wait for every large file that is arriving,
        so it serves only for many entries, and the first time for the directories above."""
        if not self._durable or len(stamp.watched) > SYNCED_ENTRIES_MAX:
            self._disk.sync_all(place.parent)
            return
        for path in stamp.watched:
            self._disk.sync(inside(place, path))
        for directory in place.parents[:3]:  # the agent creates them again if they are deleted
            self._disk.sync(directory)

    def date_after(self, content: bytes, before: bytes) -> None:
        """Make the files of ``content`` look newer than those of ``before`` that they replace. Call
        it after :meth:`secure`, before a link moves between the two. A disk that refuses this does
        not stop the link."""
        try:
            old, new = self._place(before), self._place(content)
            manifest = self._store.manifest(content)
            paths = [] if manifest is None else [file.path for file in manifest.files]
            if date_after(((inside(old, one), inside(new, one)) for one in paths), self._disk):
                self._durable.pop(content, None)
                self.secure(content)
        except (OSError, LocalError) as error:
            _log.warning("changed files of %s may not look newer: %s", content.hex(), error)

    def tend(self, content: bytes) -> int:
        """Bring an existing path in line with the store, and return how many entries a quick check
        of it examines. Raises :class:`NotFound` if the store does not have all of the content."""
        place, incoming = self._place(content), self._layout.incoming(content)
        stored = self._layout.stored(content)
        self._durable.pop(content, None)
        self._tended.pop(content, None)
        with explained(f"keep the path {place}"):
            if stored.exists():
                with suppress(NotFound):
                    stamp = self._provide(content, place)
                    self._tended[content] = stamp.directories()
                    return len(stamp.watched)
            if incoming.exists():
                self._drop_damaged(incoming, place)
                raise NotFound(f"files of content {content.hex()} are damaged or missing")
            if self._disk.exists(place) or self._disk.exists(f"{place}{NEW}"):
                with self._layout.locked():  # so that it is not between the two
                    if not incoming.exists() and not stored.exists():
                        self._disk.remove(place)
                        self._disk.remove(f"{place}{NEW}")
        raise NotFound(f"content {content.hex()} has left the store")

    def differences(self, content: bytes) -> list[Difference]:
        """How the path of a content differs from what was published. Empty without a path, or if
        the store does not have all of the content."""
        place = self._place(content)
        with explained(f"read the path {place}"), suppress(NotFound):
            if self._disk.exists(place):
                with self._store.hold(content, use=False) as stored:
                    return VersionTree(stored, place, self._disk).look().differences
        return []

    def verify(self, content: bytes) -> list[Difference]:
        """Repair the path of a content, and return how it differed from what was published."""
        if found := self.differences(content):
            with suppress(NotFound):  # it has just left
                self._provide(content, self._place(content), compare=True)
        return found

    def _provide(self, content: bytes, place: Path, *, compare: bool = False) -> _Stamp:
        """Create or repair the path of ``content`` at ``place``, and return its fingerprint. With
        ``compare``, the path is compared with the manifest even if its saved fingerprint
        matches."""
        entry = self._layout.stored(content)
        with explained(f"make the path {place}"):
            if not compare and (stamp := self._current(entry, place)) is not None:
                return stamp
            with self._store.hold(content, use=False) as stored, entry.alone():
                if not compare and (stamp := self._current(entry, place)) is not None:
                    return stamp
                tree = VersionTree(stored, place, self._disk)
                if not self._disk.exists(place):
                    self._disk.make_directories(place.parent, sync=False)
                    tree.create()
                return self._settle(tree, entry, place)

    def _settle(self, tree: VersionTree, entry: ContentDirectory, place: Path) -> _Stamp:
        """Repair the path until it matches the manifest, and then save and return its
        fingerprint."""
        readers = Readers.of(place.parent.parent, self._disk)
        for _ in range(LOOKS_MAX):
            look = tree.look()
            if look.differences:
                self._mend(tree, look.differences, entry, place)
                continue
            for path in tree.files:
                readers.admit(inside(place, path), look.found[path].st_mode, self._disk)
            watched = [*tree.directories, *tree.largest_files(WATCHED_FILES_MAX)]
            stamp = _Stamp(watched, self._digest(entry, place, [look.found[p] for p in watched]))
            try:
                if not tree.is_finished(look):
                    tree.finish()
                    continue
                self._disk.replace(f"{entry.place}/{LINKED}", msgpack.packb(stamp), sync=False)
            except OSError as error:  # the path is right, and the next call compares it again
                _log.info("the path %s is not stamped: %s", place, error)
            return stamp
        raise LocalError(f"the path {place} keeps changing; stop the program that writes to it")

    def _mend(
        self, tree: VersionTree, found: Sequence[Difference], entry: ContentDirectory, place: Path
    ) -> None:
        """Repair the differences ``found`` in a path. Everything that enters it is synced, because
        a link may lead there."""
        more = f", and {len(found) - 1} more differ" if len(found) > 1 else ""
        with explained(f"mend the path {place}, where {found[0]}{more}"):
            if not entry.is_synced():
                self._disk.sync_all(place.parent)
            tree.mend(found)
            self._disk.sync_all(place.parent)
        _log.warning("repaired the path %s: %s%s", place, found[0], more)

    def _current(self, entry: ContentDirectory, place: Path) -> _Stamp | None:
        """Return the saved fingerprint of a path if the path still matches it, and otherwise
        None."""
        try:
            watched, digest = msgpack.unpackb(self._disk.read(f"{entry.place}/{LINKED}") or b"")
            stamp = _Stamp([*map(str, watched)], digest)
            return stamp if self._holds(stamp, entry, place) else None
        except ValueError, TypeError, msgpack.UnpackException:
            return None

    def _holds(self, stamp: _Stamp, entry: ContentDirectory, place: Path) -> bool:
        try:
            found = (self._disk.stat(inside(place, path)) for path in stamp.watched)
            return self._digest(entry, place, found) == stamp.digest and entry.is_trusted()
        except FileNotFoundError, NotADirectoryError:
            return False

    def _digest(
        self, entry: ContentDirectory, place: Path, found: Iterable[os.stat_result]
    ) -> bytes:
        """Hash the status of a path's entries into a fingerprint. A file's change time is left out,
        because each new hard link moves it."""
        marks = [
            (o.st_ino, o.st_mtime_ns, o.st_ctime_ns if stat.S_ISDIR(o.st_mode) else o.st_size)
            for o in found
        ]
        readers = Readers.of(place.parent.parent, self._disk)
        state = self._disk.boot_id(), entry.verified_s(), readers.everybody, readers.group, marks
        return hashlib.sha256(msgpack.packb(state)).digest()

    def _drop_damaged(self, entry: ContentDirectory, place: Path) -> None:
        """Remove the damaged files from a version's path. Until it is fetched again, a file is
        better missing than wrong."""
        disk, inventory = self._disk, Inventory(self._layout)
        with suppress(FileNotFoundError), entry.alone():  # it may be whole again by now
            if disk.read(f"{entry.place}/{LINKED}") == _DAMAGED:
                return
            if (found := inventory.manifest(entry)) is None:
                return
            manifest = found[0]
            for file, source in zip(manifest.files, inventory.sources(manifest), strict=True):
                target = inside(place, file.path)
                is_suspect = source is None and is_file_in(place, file.path, disk)
                if is_suspect and is_damaged(target, file, manifest.piece_bytes, disk):
                    with writable(target, disk):
                        disk.unlink(target)
            disk.replace(f"{entry.place}/{LINKED}", _DAMAGED, sync=False)
