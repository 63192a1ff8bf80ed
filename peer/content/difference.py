"""Reads the difference between two manifests, and applies it. Pure.

A difference is a sequence of msgpack values (``docs/internals/peer-protocol.md``)::

    piece_bytes
    removed files         [kept, removed, kept, removed...]: counts along the old list
    added files           [row...]; each replaces any file with its path
    removed directories
    added directories     [path...]
    removed links
    added links           [[path, target]...]

    row:  [path, size, executable, [part...]]
          [first, count, cut, prefix]     old files, with prefix for their first cut characters
    part: hashes, or [file, first, count]: the hashes of pieces of an old file

A difference comes from another peer. Its few bytes can describe a huge manifest, so the reader
counts what it builds, and stops at the size that the manifest may have.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Protocol, TypeVar

import msgpack
from msgspec import Struct

from peer.content.editing import edited, spliced
from peer.content.manifest import LIMITS, FileEntry, Manifest, Symlink, path_of, scalar_unpacker
from peer.content.pieces import HASH_BYTES
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import check_int

T = TypeVar("T")

ROW_BYTES_MIN = 6
"""The bytes that a file takes in an encoded manifest at least, besides its path and its hashes."""


class Entries(Protocol):
    """The parts of a manifest that a difference may change."""

    @property
    def piece_bytes(self) -> int: ...
    @property
    def files(self) -> Sequence[FileEntry]: ...
    @property
    def directories(self) -> Sequence[str]: ...
    @property
    def links(self) -> Sequence[Symlink]: ...


class Changes(Struct, frozen=True):
    """What a difference does. The values have the right types, and are not checked otherwise."""

    piece_bytes: int
    files: list[FileEntry]
    removed: list[str]
    directories: Sequence[str]
    """All directories of the new manifest. ``links`` has all its links."""
    links: Sequence[Symlink]

    def by_path(self) -> dict[str, FileEntry | None]:
        return {**dict.fromkeys(self.removed), **{entry.path: entry for entry in self.files}}


def applied(old: Manifest, difference: bytes, bytes_max: int) -> Manifest:
    """Return the manifest that ``difference`` makes of ``old``. The caller must compare its id.

    Raises :class:`BadRequest` if the difference or its result is invalid, or if it adds more than
    a manifest of ``bytes_max`` bytes can hold.
    """
    new = read_changes(old, difference, bytes_max)
    if new.piece_bytes == old.piece_bytes:
        return edited(old, new.files, new.removed, new.directories, new.links)
    files = spliced(old.files, new.by_path(), path_of)
    return Manifest(old.kind, new.piece_bytes, files, tuple(new.directories), tuple(new.links))


def read_changes(old: Entries, difference: bytes, bytes_max: int) -> Changes:
    """Decode a difference from ``old``, by the rules of :func:`applied`."""
    try:
        return _Reader(old, difference, bytes_max).changes()
    except (ValueError, msgpack.exceptions.UnpackException, RecursionError) as error:
        raise BadRequest(f"difference is not msgpack: {type(error).__name__}: {error}") from None


class _Reader:
    def __init__(self, old: Entries, data: bytes, bytes_max: int) -> None:
        self._old, self._data = old, data
        self._unpacker = scalar_unpacker(data)
        self._bytes_left, self._entries_left = bytes_max, LIMITS.entries_max

    def changes(self) -> Changes:
        old, piece_bytes = self._old, self._value(int)
        removed = [entry.path for run in self._removed(old.files) for entry in old.files[run]]
        files = [entry for _ in self._array() for entry in self._row()]
        directories = self._kept(old.directories)
        if added_directories := [self._text(entries=1) for _ in self._array()]:
            directories = sorted([*directories, *added_directories])
        links = self._kept(old.links)
        if added_links := [self._link() for _ in self._array()]:
            links = sorted([*links, *added_links], key=lambda link: link.path)
        if self._unpacker.tell() != len(self._data):
            raise BadRequest("difference has bytes after its end")
        return Changes(piece_bytes, files, removed, directories, links)

    def _removed(self, old: Sequence[object]) -> Iterator[slice]:
        if (counts := len(self._array())) % 2:
            raise BadRequest("difference has an odd number of counts")
        end = 0
        for _ in range(counts // 2):
            first = end + self._number(0, len(old) - end)
            end = first + self._number(1, len(old) - first)
            yield slice(first, end)

    def _kept(self, old: Sequence[T]) -> Sequence[T]:
        kept: list[T] = []
        done = 0
        for run in self._removed(old):
            kept += old[done : run.start]
            done = run.stop
        return [*kept, *old[done:]] if done else old

    def _row(self) -> Iterator[FileEntry]:
        self._items(4)
        if type(first := self._unpacker.unpack()) is str:
            self._spend(ROW_BYTES_MIN + len(first), entries=1)
            size, executable, hashes = self._value(int), self._value(bool), bytearray()
            for _ in self._array():
                hashes += self._part()
            yield FileEntry(first, size, executable, bytes(hashes))
            return
        files = self._old.files
        check_int("file", first, 0, len(files) - 1)
        count = self._number(1, len(files) - first)
        cut, prefix = self._number(0, LIMITS.path_bytes_max), self._value(str)
        for entry in files[first : first + count]:
            path = prefix + entry.path[cut:]
            self._spend(ROW_BYTES_MIN + len(path) + len(entry.hashes), entries=1)
            yield FileEntry(path, entry.size, entry.executable, entry.hashes)

    def _part(self) -> bytes:
        at = self._unpacker.tell()
        if self._data[at : at + 1] == b"\x93":  # the header of an array of three
            self._items(3)
            old = self._old.files[self._number(0, len(self._old.files) - 1)].hashes
            first = self._number(0, len(old) // HASH_BYTES - 1)
            count = self._number(1, len(old) // HASH_BYTES - first)
            hashes = old[first * HASH_BYTES : (first + count) * HASH_BYTES]
        elif not (hashes := self._value(bytes)) or len(hashes) % HASH_BYTES:
            raise BadRequest(f"difference has {len(hashes)} bytes of hashes")
        self._spend(len(hashes))
        return hashes

    def _link(self) -> Symlink:
        self._items(2)
        return Symlink(self._text(entries=1), self._text())

    def _text(self, entries: int = 0) -> str:
        text: str = self._value(str)
        self._spend(1 + len(text), entries)
        return text

    def _spend(self, size: int, entries: int = 0) -> None:
        self._bytes_left -= size
        self._entries_left -= entries
        if self._bytes_left < 0 or self._entries_left < 0:
            raise BadRequest("difference describes more than the manifest can hold")

    def _array(self) -> range:
        return range(self._unpacker.read_array_header())

    def _items(self, count: int) -> None:
        if len(self._array()) != count:
            raise BadRequest(f"row of a difference does not have {count} items")

    def _number(self, least: int, most: int) -> int:
        return check_int("number in a difference", self._unpacker.unpack(), least, most)

    def _value(self, kind: type) -> Any:
        if type(value := self._unpacker.unpack()) is not kind:
            raise BadRequest(f"difference has {type(value).__name__}, expected {kind.__name__}")
        return value
