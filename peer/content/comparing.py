"""Compares two manifests, and writes their difference (:mod:`.difference`). Pure.

The difference refers to the old manifest for all that it finds there: files that stay, files and
directories that were renamed or copied, and the unchanged pieces of a changed file. Where the two
manifests share their other entries (:mod:`.editing`), only the changes take steps in Python.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence

import msgpack

from peer.content.difference import Entries
from peer.content.manifest import FileEntry, path_of
from peer.content.paths import files_with_pieces
from peer.content.pieces import HASH_BYTES

COPIES_MIN = 32
"""If at least this many more files come than go, all old files are searched for their originals."""
ANCHORS_MAX = 65_536
"""The most old pieces that are indexed by their hash. A match continues from each, so a huge
file needs only some."""
RUN_ENTRIES = 128
"""This many entries are compared at once."""


def difference(old: Entries, new: Entries) -> bytes:
    """Return the encoded difference that makes ``new`` of ``old``. Both must be of one kind."""
    files = _Compared(old.files, new.files, path_of)
    directories = _Compared(old.directories, new.directories, str)
    links = _Compared(old.links, new.links, path_of)
    values = (
        new.piece_bytes,
        _counts(files.removed),
        _rows(old.files, files),
        _counts(directories.removed),
        directories.added,
        _counts(links.gone),
        [(link.path, link.target) for link in links.added],
    )
    return b"".join(msgpack.packb(value, use_bin_type=True) for value in values)


def changed_paths(old: Entries, new: Entries) -> set[str]:
    """Return the files, symlinks and empty directories that only one manifest lists, or that the
    two list differently."""
    if old.piece_bytes == new.piece_bytes:
        paths = _Compared(old.files, new.files, path_of).paths
    else:
        paths = {*map(path_of, old.files), *map(path_of, new.files)}
    paths |= _Compared(old.directories, new.directories, str).paths
    return paths | _Compared(old.links, new.links, path_of).paths


class _Compared[T]:
    """The changes between two lists that are sorted by ``path_of``."""

    def __init__(self, old: Sequence[T], new: Sequence[T], path_of: Callable[[T], str]) -> None:
        self.added: list[T] = []
        """The entries of ``new`` that ``old`` lacks, or has in another form."""
        self.removed: list[int] = []
        """The indexes of the old entries whose paths are not in ``new``."""
        self.replaced: dict[str, int] = {}
        """The indexes of the other old entries that have changed, by path."""
        self._old, self._path_of, self._at = old, path_of, 0
        for first in () if old is new else range(0, len(new), RUN_ENTRIES):
            run = new[first : first + RUN_ENTRIES]
            if tuple(old[self._at : self._at + len(run)]) == tuple(run):
                self._at += len(run)
            else:
                self._compare(run)
        if old is not new:
            self.removed += range(self._at, len(old))
        self.gone = sorted([*self.removed, *self.replaced.values()])

    def _compare(self, run: Sequence[T]) -> None:
        old, path_of, at, end = self._old, self._path_of, self._at, len(self._old)
        for entry in run:
            if at < end and old[at] is entry:
                at += 1
                continue
            path = path_of(entry)
            while at < end and path_of(old[at]) < path:
                self.removed.append(at)
                at += 1
            if at == end or path_of(old[at]) != path:
                self.added.append(entry)
                continue
            if old[at] != entry:
                self.added.append(entry)
                self.replaced[path] = at
            at += 1
        self._at = at

    @property
    def paths(self) -> set[str]:
        return set(map(self._path_of, (*self.added, *map(self._old.__getitem__, self.removed))))


def _counts(indexes: Iterable[int]) -> list[int]:
    """Return how many entries are kept and how many are removed, in turns."""
    counts: list[int] = []
    end = 0
    for index in indexes:
        if counts and index == end:
            counts[-1] += 1
        else:
            counts += (index - end, 1)
        end = index + 1
    return counts


def _rows(old: Sequence[FileEntry], files: _Compared[FileEntry]) -> list[object]:
    sources = files.gone
    if len(files.added) >= len(sources) + COPIES_MIN or any(
        len(entry.hashes) >= COPIES_MIN * HASH_BYTES and entry.path not in files.replaced
        for entry in files.added
    ):
        sources = [*dict.fromkeys([*sources, *files_with_pieces(old, files.added)])]
    originals, pieces = _Originals(old, sources), _Pieces(old, sources)
    rows: list[object] = []
    done = 0
    while done < len(files.added):
        entry, count = files.added[done], 1
        if (first := originals.take(entry)) is None:
            parts = [*pieces.parts(entry.hashes, files.replaced.get(entry.path))]
            rows.append((entry.path, entry.size, entry.executable, parts))
        else:
            before = old[first].path
            common = _common_end(before, entry.path)
            cut, prefix = len(before) - common, entry.path[: len(entry.path) - common]
            while first + count < len(old) and done + count < len(files.added):
                source, copy = old[first + count], files.added[done + count]
                if copy.path != prefix + source.path[cut:] or _data(copy) != _data(source):
                    break
                count += 1
            originals.taken.update(range(first, first + count))
            rows.append((first, count, cut, prefix))
        done += count
    return rows


def _common_end(one: str, other: str) -> int:
    """Return the number of characters with which both paths end."""
    pairs = enumerate(zip(reversed(one), reversed(other), strict=False))
    return next((count for count, (a, b) in pairs if a != b), min(len(one), len(other)))


def _data(entry: FileEntry) -> tuple[object, ...]:
    return entry.hashes, entry.size, entry.executable


class _Originals:
    """Finds an old file with the same data as a new one. Among equal files it prefers the same
    name, and then the first one that is unused, so a renamed directory makes one run."""

    def __init__(self, old: Sequence[FileEntry], sources: Iterable[int]) -> None:
        self.taken: set[int] = set()
        self._old = old
        self._by_data: dict[object, list[int]] = {}
        self._by_name: dict[object, dict[str, deque[int]]] = {}
        for index in sources:
            self._by_data.setdefault(_data(old[index]), []).append(index)

    def take(self, entry: FileEntry) -> int | None:
        equal = self._by_data.get(data := _data(entry))
        if equal is None or len(equal) == 1:
            return None if equal is None else equal[0]
        if (by_name := self._by_name.get(data)) is None:
            by_name = self._by_name[data] = {}
            for index in equal:
                by_name.setdefault(_name(self._old[index]), deque()).append(index)
        if (namesakes := by_name.get(_name(entry))) is None:
            return equal[0]
        while len(namesakes) > 1 and namesakes[0] in self.taken:
            namesakes.popleft()
        return namesakes[0]


def _name(entry: FileEntry) -> str:
    return entry.path.rpartition("/")[2]


class _Pieces:
    """Finds the hashes of a new file in the old files ``sources``."""

    def __init__(self, old: Sequence[FileEntry], sources: Sequence[int]) -> None:
        self._old = old
        total = sum(len(old[file].hashes) for file in sources) // HASH_BYTES
        step = HASH_BYTES * (total // ANCHORS_MAX + 1)
        self._anchors = {
            old[file].hashes[at : at + HASH_BYTES]: (file, at)
            for file in reversed(sources)
            for at in reversed(range(0, len(old[file].hashes), step))
        }

    def parts(self, hashes: bytes, file: int | None) -> Iterator[bytes | tuple[int, int, int]]:
        """Yield the parts of ``hashes``. ``file`` is the old file with the same path, if any."""
        at = done = shift = 0
        while at < len(hashes):
            if not (size := self._equal(hashes, at, file, at + shift)):
                if (anchor := self._anchors.get(hashes[at : at + HASH_BYTES])) is None:
                    at += HASH_BYTES
                    continue
                file, shift = anchor[0], anchor[1] - at
                size = self._equal(hashes, at, file, at + shift)
            assert file is not None
            if done < at:
                yield hashes[done:at]
            yield file, (at + shift) // HASH_BYTES, size // HASH_BYTES
            at = done = at + size
        if done < at:
            yield hashes[done:]

    def _equal(self, hashes: bytes, at: int, file: int | None, old_at: int) -> int:
        """Return the size of the hashes from ``at`` on that equal those of ``file`` at
        ``old_at``."""
        old, end = b"" if file is None else self._old[file].hashes, at
        while end < len(hashes) and old.startswith(
            hashes[end : end + HASH_BYTES], old_at + end - at
        ):
            end += HASH_BYTES
        return end - at
