"""Reads what is in a store. Changes nothing."""

from __future__ import annotations

import os
import stat
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass

from peer.content.manifest import FileEntry, Manifest, content_id, decode
from peer.content.pieces import HASH_BYTES
from peer.files.hash_cache import same_but_change_time, stamps_of
from peer.files.resume import LocalPieces, PossiblePiece
from peer.files.scan import Scanned, SourceFile
from peer.store.eviction import bytes_of
from peer.store.files import ContentFiles, file_key, file_keys, files_of
from peer.store.layout import STORED_NS, ContentDirectory, StoreLayout, read


@dataclass(frozen=True, slots=True)
class StoredContent:
    """One content of the store."""

    content: bytes
    size: int
    """Bytes of its files. Other contents may have some of them too."""
    names: tuple[str, ...]
    """It was asked for by these names."""
    used_s: float
    """When it was used last, on the wall clock."""
    verified_s: float
    """When all of it was verified last; 0: never."""
    pinned: bool
    placed: bool


class StoredFile(SourceFile):
    """A file of the store. A hard link to it changes its change time, and only that."""

    __slots__ = ()

    def check(self, found: os.stat_result) -> None:
        if self.stamps is None or not same_but_change_time(stamps_of(found), self.stamps):
            super().check(found)


class Inventory:
    """What is in a store. Its methods raise :class:`OSError`."""

    def __init__(self, layout: StoreLayout) -> None:
        self._layout = layout
        self._known: dict[bytes, ContentFiles] = {}
        """The files of each content whose manifest was read. They never change."""
        self._last: tuple[bytes, Manifest, Sequence[bytes]] | None = None
        """The manifest that was used last, with its content id and the keys of its files. A fetch
        needs them many times, and decoding takes a second for 100,000 files."""
        self._used: tuple[list[ContentDirectory], int] = [], 0
        """What :meth:`used_bytes` returned, and for which contents."""

    def entries(self) -> list[ContentDirectory]:
        """All contents, stored and incoming."""
        return [*self._layout.all_stored(), *self._layout.all_incoming()]

    def describe(self, entry: ContentDirectory, placed: Container[bytes]) -> StoredContent:
        return StoredContent(
            entry.content,
            self.files(entry).size,
            entry.names(),
            entry.used_s(),
            entry.verified_s(),
            entry.pinned.exists(),
            entry.content in placed,
        )

    def manifest(self, entry: ContentDirectory) -> tuple[Manifest, bytes] | None:
        """The manifest of a content, and its encoding; None if it is missing or damaged."""
        encoded = read(entry.manifest)
        if encoded is None or content_id(encoded) != entry.content:
            return None
        if (last := self._last) is not None and last[0] == entry.content:
            return last[1], encoded
        manifest = decode(encoded)
        self.remember(entry.content, manifest)
        return manifest, encoded

    def remember(self, content: bytes, manifest: Manifest) -> None:
        """``manifest`` is that of ``content``, and is needed next."""
        self._last = content, manifest, file_keys(manifest)

    def keys(self, manifest: Manifest) -> Sequence[bytes]:
        """The key of each file, in the order of the manifest."""
        last = self._last
        return last[2] if last is not None and last[1] is manifest else file_keys(manifest)

    def files(self, entry: ContentDirectory) -> ContentFiles:
        """The files of a content; none if its manifest is missing or damaged."""
        known = self._known.get(entry.content)
        if known is None:
            found = self.manifest(entry)
            if found is None:
                return ContentFiles(0, {})
            known = self._known[entry.content] = files_of(found[0], self.keys(found[0]))
        return known

    def forget(self, content: bytes) -> None:
        """Free the memory for a content that was removed."""
        self._known.pop(content, None)
        self._last = None

    def find(self, entry: ContentDirectory) -> Scanned | None:
        """A content with all of its files; None if one is missing."""
        found = self.manifest(entry)
        if found is None:
            return None
        manifest, encoded = found
        sources = []
        for source in self.sources(manifest):
            if source is None:
                return None
            sources.append(source)
        return Scanned(manifest, tuple(sources), encoded)

    def sources(self, manifest: Manifest) -> Iterator[StoredFile | None]:
        """Each :meth:`file` of a content."""
        for file, key in zip(manifest.files, self.keys(manifest), strict=True):
            yield self.file(key, file.size)

    def file(self, key: bytes, size: int) -> StoredFile | None:
        """A file, as it was stored; None if it is missing, or may have been written to."""
        found = self.candidate(key, size)
        return found if found is not None and found.mtime_ns == STORED_NS else None

    def candidate(self, key: bytes, size: int) -> StoredFile | None:
        """A file of the right size, whatever its time."""
        path = self._layout.file(key)
        try:
            found = os.lstat(path)
        except FileNotFoundError:
            return None
        if found.st_size != size or not stat.S_ISREG(found.st_mode):
            return None
        return StoredFile(path, size, found.st_mtime_ns, stamps_of(found))

    def has(self, key: bytes, size: int) -> bool:
        """Whether there is such a :meth:`file`."""
        return is_whole(self._layout.file(key), size, STORED_NS)

    def missing_bytes(self, files: ContentFiles) -> int:
        """Bytes of the files that are not here."""
        return sum(files.by_key.values()) - sum(self.present(files.by_key).values())

    def present(self, sizes: Mapping[bytes, int]) -> dict[bytes, int]:
        """Those of these files that are here."""
        absent = self._layout.absent(sizes)
        return {
            key: size for key, size in sizes.items() if key not in absent and self.has(key, size)
        }

    def used_bytes(self) -> int:
        """Bytes of all different files, with those that are to arrive."""
        entries = self.entries()
        if entries != self._used[0]:
            self._used = entries, bytes_of(self.files(entry).by_key for entry in entries)
        return self._used[1]


class StoredPieces(LocalPieces):
    """What a fetch into the store need not fetch."""

    def __init__(self, layout: StoreLayout, inventory: Inventory) -> None:
        self._layout = layout
        self._inventory = inventory

    def has_file(self, file: FileEntry, piece_bytes: int) -> bool:
        return self._inventory.has(file_key(file, piece_bytes), file.size)

    def find_file(self, file: FileEntry, piece_bytes: int) -> StoredFile | None:
        """This very file, if any content of the store has it."""
        return self._inventory.file(file_key(file, piece_bytes), file.size)

    def places(self, hashes: Container[bytes]) -> Iterator[PossiblePiece]:
        seen = set[bytes]()
        for entry in sorted(self._layout.all_stored(), key=ContentDirectory.used_s, reverse=True):
            files = self._inventory.files(entry)
            for file in files.large:
                yield from self._pieces_of(file, files.piece_bytes, hashes, seen)

    def _pieces_of(
        self, file: FileEntry, piece_bytes: int, hashes: Container[bytes], seen: set[bytes]
    ) -> Iterator[PossiblePiece]:
        for start in range(0, len(file.hashes), HASH_BYTES):
            digest = file.hashes[start : start + HASH_BYTES]
            if digest in hashes and digest not in seen:
                seen.add(digest)
                offset = start // HASH_BYTES * piece_bytes
                path = self._layout.file(file_key(file, piece_bytes))
                yield PossiblePiece(path, offset, min(piece_bytes, file.size - offset))


def is_whole(path: str, size: int, mtime_ns: int | None = None) -> bool:
    """Whether there is a file of this size, and with this time."""
    try:
        found = os.lstat(path)
    except (FileNotFoundError, NotADirectoryError):
        return False
    same = mtime_ns is None or found.st_mtime_ns == mtime_ns
    return same and found.st_size == size and stat.S_ISREG(found.st_mode)
