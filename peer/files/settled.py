"""Says which entries of a live version a follower has brought up to date. Pure.

A follower keeps its user's edit until the owner changes the same file. So it must know the entry
with which it last dealt at each path. That is the entry of the last version that it has delivered,
except for the files that nobody served.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple, Self

import msgpack

from peer.content.manifest import Manifest, parents_of


class Settled(NamedTuple):
    """The last finished delivery. The default says that there was none."""

    content: bytes = b""
    behind: frozenset[str] = frozenset()
    """The files of that version which the owner has changed, and which have not arrived."""

    def encode(self) -> bytes:
        encoded: bytes = msgpack.packb({"content": self.content, "behind": sorted(self.behind)})
        return encoded

    @classmethod
    def decode(cls, encoded: bytes) -> Self:
        """A damaged record says that nothing was delivered."""
        try:
            row = msgpack.unpackb(encoded)
            return cls(bytes(row["content"]), frozenset(row["behind"]))
        except (ValueError, TypeError, KeyError, msgpack.UnpackException):
            return cls()


def remnant(old: Manifest, paths: Collection[str]) -> Manifest | None:
    """Return the entries of ``old`` at and below ``paths``, or None if it has none."""
    above = parents_of(paths)

    def stays(path: str) -> bool:
        while path not in paths:
            if not (path := path.rpartition("/")[0]) or path in above:
                return False
        return True

    files = tuple(one for one in old.files if stays(one.path))
    links = tuple(one for one in old.links if stays(one.path))
    directories = tuple(filter(stays, old.directories))
    if not (files or links or directories):
        return None
    return Manifest(old.kind, old.piece_bytes, files, directories, links)
