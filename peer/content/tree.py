"""The paths of a manifest as a file system sees them: directories, and links followed. Pure."""

from __future__ import annotations

from typing import Final

from peer.content.manifest import FileEntry, Kind, Manifest, content_id
from peer.content.pieces import HASH_BYTES
from tracker_raft.protocol.records import FileRecord

LINKS_MAX: Final = 40
"""The most symbolic links that are followed for one path, as in Linux."""


class FileTree:
    """The directory structure of a manifest. The path ``""`` is the top directory, or the only file
    of a single-file content."""

    def __init__(self, manifest: Manifest) -> None:
        self.sizes = {entry.path: entry.size for entry in manifest.files}
        """The size of each file, by its path."""
        self.children: dict[str, list[str]] = {"": []} if manifest.kind is Kind.TREE else {}
        """The names in each directory."""
        self.links = {link.path: link.target for link in manifest.links}
        self.children.update((path, []) for path in manifest.directories)
        for path in (*self.sizes, *manifest.directories, *self.links):
            self._add(path)

    def _add(self, path: str) -> None:
        while path:
            path, _, name = path.rpartition("/")
            is_known = path in self.children
            self.children.setdefault(path, []).append(name)
            if is_known:
                return

    def find(self, path: str) -> str | None:
        """Follow the links in ``path``, and return the file or directory that it leads to, or
        None."""
        left, here, followed = path.split("/")[::-1], "", 0
        while left:
            name = left.pop()
            if name in ("", "."):
                continue
            if here not in self.children or (name == ".." and not here):
                return None
            there = here.rpartition("/")[0] if name == ".." else f"{here}/{name}".lstrip("/")
            if there not in self.links:
                here = there
            elif (followed := followed + 1) > LINKS_MAX:
                return None
            else:
                left += self.links[there].split("/")[::-1]
        return here if here in self.sizes or here in self.children else None


def is_one_file(record: FileRecord) -> bool:
    """Return whether a content is a single file, without its manifest. The manifest of a directory
    of the same size is longer: it has at least as many hashes, and a path. One without bytes may
    have no file, but an empty file has only two possible ids."""
    hashes = bytes(-(-record.size // record.piece_bytes) * HASH_BYTES)

    def alone(executable: bool) -> bytes:
        entry = FileEntry("", record.size, executable, hashes)
        return Manifest(Kind.FILE, record.piece_bytes, (entry,)).encode()

    if not record.size:
        return record.content in (content_id(alone(False)), content_id(alone(True)))
    return record.manifest_bytes == len(alone(False))
