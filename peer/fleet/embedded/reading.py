"""Opens the files of a store. No byte leaves before the hash of its piece is compared.

A local copy is read in place. A piece that it lacks comes from another instance, and the store
hashes that file again, so that the instance fetches what is damaged.
"""

from __future__ import annotations

import io
import logging
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final

from peer.content.manifest import Kind, Manifest
from peer.files.missing import NoSuchFile, NoSuchVersion
from peer.fleet.embedded.instance import Instance
from peer.fleet.embedded.others import Others
from peer.fleet.embedded.time_limit import TimeLimit
from peer.reading.checked_file import DamagedFile, PublishedFile
from peer.reading.file_object import SeekableFile
from peer.reading.index import Index
from peer.reading.sources import open_stored
from tracker_raft.client.references import Reference, check_same
from tracker_raft.errors import LocalError, NotFound, Unavailable
from tracker_raft.protocol.fields import parse_content_hex
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.bounded import put_newest
from tracker_raft.support.system.at_exit import close_at_exit

AHEAD_BYTES: Final = 4 << 20
"""The most that one request to another instance reads ahead."""
INDEXES_MAX: Final = 16
"""The most folders whose lists of files are cached."""

_log = logging.getLogger(__name__)


class _Moved(Exception):
    """The version has no source, and its name has moved to another."""


class Version:
    """A resolved version, for one thread at a time."""

    def __init__(self, content: bytes, record: FileRecord | None, others: Others | None) -> None:
        self.content, self.record, self._others = content, record, others

    @property
    def what(self) -> str:
        return self.content.hex() if self.record is None else self.record.versioned

    @property
    def others(self) -> Others:
        """The other sources. Raises :class:`Unavailable` offline."""
        if self._others is None:
            raise Unavailable(
                f"this instance has no intact copy of {self.what}, and offline it asks no other"
            )
        return self._others

    def settle(self) -> None:
        """Stay at this version from now on, because the caller may have seen some of it."""
        if self._others is not None:
            self._others.on_wait = self._others.require_listed


class StoreFile(SeekableFile):
    """One file of a version. ``limit`` returns the time limit of a read."""

    def __init__(
        self,
        instance: Instance,
        version: Version,
        manifest: Manifest,
        number: int,
        limit: Callable[[], TimeLimit],
    ) -> None:
        super().__init__()
        self._instance, self._version, self._manifest = instance, version, manifest
        self._file = PublishedFile(manifest.files[number], manifest.piece_bytes)
        self._run, self.size = manifest.pieces.pieces_of(number), self._file.entry.size
        self.limit, self._is_reported = limit, False
        self._pieces: dict[int, memoryview] = {}
        self._fd = self._open_local()
        if self._fd is not None:
            self._ends.callback(os.close, self._fd)
        close_at_exit(self)

    def _open_local(self) -> int | None:
        store, content = self._instance.store, self._version.content
        with suppress(LocalError):  # the others have it too
            found = store.find_file(self._file)
            if found is None and store.has(content) and store.find(content):  # hashes a changed one
                found = store.find_file(self._file)
            return None if found is None else open_stored(found)
        return None

    def prepare(self, *, is_whole: bool) -> None:
        """Get the first piece, so that a version without a source fails here."""
        if self.size and self._fd is None:
            self._piece(0, self.size if is_whole else 1)

    def _piece(self, number: int, wanted: int) -> memoryview:
        """Return a piece of the file. ``wanted`` bytes from its start will be read."""
        step = self._file.piece_bytes
        if (found := self._pieces.get(number)) is not None:
            return found
        if self._fd is not None:
            try:
                self._pieces = {number: self._file.read(self._fd, number * step)}
                return self._pieces[number]
            except DamagedFile as damage:
                self._report(damage)
            wanted = 1
        elif number - 1 in self._pieces:
            wanted = max(wanted, 2 * step * len(self._pieces))
        count = min(-(-min(wanted, AHEAD_BYTES) // step), self._run.count - number)
        self._pieces = {}
        pieces = self._version.others.pieces(
            self._manifest, self._run.first + number, count, self.limit()
        )
        self._pieces = dict(enumerate(pieces, number))
        return pieces[0]

    def _report(self, damage: DamagedFile) -> None:
        if not self._is_reported:
            self._is_reported = True
            _log.warning("%s: %s; taking it from another instance", self._version.what, damage)
            with suppress(LocalError):
                self._instance.store.check([self._file])

    def _next(self, position: int, wanted: int) -> memoryview:
        """Return up to ``wanted`` bytes at ``position``, which is inside the file."""
        number, inside = divmod(position, self._file.piece_bytes)
        return self._piece(number, inside + wanted)[inside : inside + wanted]

    def _read(self, view: memoryview) -> int:
        if self._position >= self.size or not view:
            return 0
        data = self._next(self._position, len(view))
        view[: len(data)] = data
        return len(data)

    def pieces(self) -> Iterator[memoryview]:
        """Yield all pieces of the file."""
        return (self._piece(number, self.size) for number in range(self._run.count))

    def readall(self) -> bytes:
        self._check_open()
        position, whole = self._position, io.BytesIO()
        while position < self.size:
            position += whole.write(self._next(position, self.size - position))
        self._position = position
        return whole.getvalue()


class Reading:
    """Finds and opens versions for any thread."""

    def __init__(self, instance: Instance) -> None:
        self._instance, self._lock = instance, threading.Lock()
        self._indexes: dict[bytes, Index] = {}

    def using[T](
        self,
        given: Reference | bytes,
        asked: str,
        use: Callable[[Version], T],
        limit: TimeLimit,
        *,
        offline: bool,
    ) -> T:
        """Resolve ``given``, whose text is ``asked``, and call ``use`` with its version. If that
        has no source and the name has moved meanwhile, begin again."""
        instance, names = self._instance, self._instance.names
        while True:
            record = None
            if (content := parse_content_hex(asked)) is None:
                record = (
                    names.last_known(asked) if offline else names.resolve(asked, limit.for_trackers)
                )
                check_same(given, record, NoSuchVersion)
                content = record.content
                limit.progressed()

            def on_wait(record: FileRecord | None = record, content: bytes = content) -> None:
                if record is None:
                    instance.client.lookup(content, deadline_s=limit.for_trackers)
                elif names.resolve(asked, limit.for_trackers).content != content:
                    raise _Moved

            what = asked if record is None else record.versioned
            others = None if offline else Others(instance, content, what, on_wait)
            with suppress(_Moved):
                return use(Version(content, record, others))

    def index(self, version: Version, limit: TimeLimit) -> Index:
        """Return the files of a version."""
        if (index := self._indexes.get(content := version.content)) is not None:
            return index
        manifest, store = None, self._instance.store
        with suppress(LocalError):
            if (manifest := store.manifest(content)) is None and store.has(content):
                store.find(content)  # which notices the damage
        index = Index(manifest or version.others.manifest(limit))
        if index.manifest.kind is Kind.TREE:
            with self._lock:
                put_newest(self._indexes, content, index, INDEXES_MAX)
        return index

    def open(self, version: Version, path: str, limit: TimeLimit, *, is_whole: bool) -> StoreFile:
        """Open a file of a version. ``is_whole`` says that all of it will be read within
        ``limit``."""
        index = self.index(version, limit)
        try:
            number = index.number(path)
        except NotFound:
            raise _no_such_file(version.what, path, index.manifest) from None
        file = StoreFile(self._instance, version, index.manifest, number, limit.again)
        try:
            file.prepare(is_whole=is_whole)
        except BaseException:
            file.close()
            raise
        return file


def _no_such_file(what: str, path: str, manifest: Manifest) -> NoSuchFile:
    if manifest.kind is Kind.FILE:
        return NoSuchFile(
            f"{what} is one file, and has no {path!r}. Omit the second argument: it is a path "
            f"inside a folder, and the file is always binary and read-only"
        )
    found = f"has no file {path!r}" if path else "is a folder"
    return NoSuchFile(f"{what} {found}; pass one of the paths that list_files gives")
