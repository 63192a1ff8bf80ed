"""Applies the changes of one push to the manifest of a directory. Pure.

Each file begins its own piece, so an entry fits into any manifest with the same piece length.
"""

from __future__ import annotations

from collections.abc import Sequence

from peer.content.file_filter import compile_patterns
from peer.content.manifest import FileEntry, Kind, Manifest, Symlink, parents_of
from tracker_raft.errors import BadRequest, Conflict

Entry = FileEntry | Symlink | str
"""A file, a link, or the path of an empty directory."""


def entries_of(manifest: Manifest) -> dict[str, Entry]:
    found: dict[str, Entry] = {path: path for path in manifest.directories}
    return found | {o.path: o for o in manifest.files} | {o.path: o for o in manifest.links}


def matching(manifest: Manifest, patterns: Sequence[str]) -> list[str]:
    return [*filter(compile_patterns(patterns).fullmatch, entries_of(manifest))]


class Edits:
    """The paths of ``base`` that a push changes: it removes what matches, and then adds."""

    def __init__(self, base: Manifest, added: Manifest, remove: Sequence[str] = ()) -> None:
        before, self._piece_bytes = entries_of(base), base.piece_bytes
        after = dict.fromkeys(matching(base, remove)) | entries_of(added)
        self._changes = {
            p: (before.get(p), new) for p, new in after.items() if before.get(p) != new
        }
        try:
            self.applied(base)
        except Conflict as error:
            raise BadRequest(f"{error}; nothing was published. Drop it with --remove") from None

    def applied(self, base: Manifest) -> Manifest:
        """Return ``base`` with the changes. Raises :class:`Conflict` if it has changed one of the
        same paths in another way."""
        if (base.kind, base.piece_bytes) != (Kind.TREE, self._piece_bytes):
            raise Conflict("all files were replaced")
        entries = entries_of(base)
        for path, (old, new) in sorted(self._changes.items()):
            if entries.pop(path, None) not in (old, new):
                raise Conflict(f"{path!r} was changed in another way")
            if new is not None:
                entries[path] = new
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
