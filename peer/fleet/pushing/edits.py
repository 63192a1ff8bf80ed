"""Applies what a job asks for to the manifest of a directory. Pure.

Each file begins its own piece, so an entry fits into any manifest with the same piece length.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence

import msgpack

from peer.content.file_filter import as_written
from peer.content.manifest import FileEntry, Kind, Manifest, Symlink, parents_of
from tracker_raft.errors import Conflict

Entry = FileEntry | Symlink | str
"""A file, a link, or the path of an empty directory."""
Files = Mapping[str, FileEntry | Symlink]


def files_of(manifest: Manifest) -> Files:
    """Return the files and links by path. Empty directories hold no data, and never conflict."""
    return {one.path: one for one in manifest.files} | {one.path: one for one in manifest.links}


def entries_of(manifest: Manifest) -> dict[str, Entry]:
    return {**{path: path for path in manifest.directories}, **files_of(manifest)}


def matching(manifest: Manifest, patterns: Sequence[str]) -> list[str]:
    return [*filter(as_written(patterns), entries_of(manifest))]


def first_difference(one: Files, other: Files) -> str | None:
    return min((path for path in {*one, *other} if one.get(path) != other.get(path)), default=None)


class Edits:
    """A job: what matches ``remove`` goes, and then the paths of ``added`` get its entries. It
    means the same for every version."""

    def __init__(self, added: Manifest, remove: Sequence[str] = ()) -> None:
        self._added, self._own = added, files_of(added)
        self._matches = as_written(remove)

    def _goes(self, path: str) -> bool:
        return bool(self._matches(path))

    def wants(self, path: str, entry: Entry | None) -> bool:
        """Whether this job puts ``entry`` at ``path``. None means that it removes the path."""
        return (path in self._own or self._goes(path)) and self._own.get(path) == entry

    def after(self, files: Files) -> Files:
        return {**{path: one for path, one in files.items() if not self._goes(path)}, **self._own}

    def paths_hash(self, files: Files) -> bytes:
        """Return a hash of what ``files`` has at this job's paths."""
        found = sorted(
            (path, one) for path, one in files.items() if path in self._own or self._goes(path)
        )
        about = (
            (path, one.target)
            if isinstance(one, Symlink)
            else (path, one.size, one.executable, one.hashes)
            for path, one in found
        )
        return hashlib.sha256(msgpack.packb([*about])).digest()

    def clash(self, seen: Files | None, now: Files) -> str | None:
        """Return a path of this job that is neither as it was ``seen`` nor as the job wants it.
        With None, every path must be as the job wants it."""
        for path in sorted({*self._own, *filter(self._goes, now)}):
            wanted = self._own.get(path)
            if now.get(path) not in (wanted, wanted if seen is None else seen.get(path)):
                return path
        return None

    def applied(self, base: Manifest) -> Manifest:
        """Return ``base`` after this job. Raises :class:`Conflict` if that is no directory."""
        if (base.kind, base.piece_bytes) != (Kind.TREE, self._added.piece_bytes):
            raise Conflict("all files were replaced")
        entries = {path: one for path, one in entries_of(base).items() if not self._goes(path)}
        entries |= entries_of(self._added)
        for parent in sorted(entries.keys() & parents_of([*entries])):
            if not isinstance(entries.pop(parent), str):
                raise Conflict(f"{parent!r} would be both a file and a directory")
        ordered = [entries[path] for path in sorted(entries, key=str.encode)]
        return Manifest(
            Kind.TREE,
            base.piece_bytes,
            tuple(one for one in ordered if isinstance(one, FileEntry)),
            tuple(one for one in ordered if isinstance(one, str)),
            tuple(one for one in ordered if isinstance(one, Symlink)),
        )
