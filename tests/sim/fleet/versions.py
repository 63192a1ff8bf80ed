"""What is pushed: small trees that follow from a number, and share one file."""

from __future__ import annotations

import hashlib
import os
from dataclasses import dataclass
from functools import cache
from random import Random

from peer.content.manifest import FileEntry, Kind, Manifest, content_id

PIECE = 16 * 1024
LARGE = "weights"
"""The file of several pieces."""
SIZE = 3 * PIECE
"""A bound for the bytes of a version."""


@dataclass(frozen=True)
class Version:
    files: dict[str, bytes]
    manifest: Manifest
    content: bytes

    def piece(self, span):
        data = self.files[self.manifest.files[span.file].path]
        return data[span.offset : span.offset + span.length]

    def spans(self):
        return self.manifest.pieces.spans(0, self.manifest.pieces.count)


@cache
def version(number):
    files = {"etc/config": b"the same in all", LARGE: Random(number).randbytes(SIZE - 100)}
    entries = tuple(
        FileEntry(path, len(data), False, _hashes(data)) for path, data in files.items()
    )
    manifest = Manifest(Kind.TREE, PIECE, entries)
    return Version(files, manifest, content_id(manifest.encode()))


def _hashes(data):
    pieces = (data[start : start + PIECE] for start in range(0, len(data), PIECE))
    return b"".join(hashlib.sha256(piece).digest() for piece in pieces)


def read(place):
    """None: it cannot be read."""
    try:
        with open(place, "rb", buffering=0) as file:
            return file.readall()
    except OSError:
        return None


def read_tree(top):
    """The files below ``top``, as a job reads them."""
    places = (f"{above}/{name}" for above, _, names in os.walk(top) for name in names)
    return {place[len(str(top)) + 1 :]: read(place) for place in places}
