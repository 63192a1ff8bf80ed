"""Names the files that a download lacks, for its reports and its errors. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from peer.content.manifest import Kind, Manifest
from peer.content.ranges import Ranges

NAMED_MAX: Final = 3
FETCH_AGAIN: Final = "Fetch again once they are shared"


def named(manifest: Manifest, pieces: Ranges) -> str:
    """Return the first few files that have some of ``pieces``, as the object of a sentence."""
    if manifest.kind is Kind.FILE:
        return "the rest of the file"
    paths = [
        repr(manifest.files[one].path) for one in islice(_files(manifest, pieces), NAMED_MAX + 1)
    ]
    return ", ".join(paths[:NAMED_MAX]) + (" and other files" if paths[NAMED_MAX:] else "")


def remedy(manifest: Manifest) -> str:
    """Return what to do about pieces that no peer has, as two sentences."""
    other = ", or leave those files out with --exclude" if manifest.kind is Kind.TREE else ""
    return f"Their sharer has edited them, or has left. {FETCH_AGAIN}{other}"


def _files(manifest: Manifest, pieces: Ranges) -> Iterator[int]:
    piece = 0
    for start, end in pieces:
        while (piece := max(piece, start)) < end:
            yield (file := manifest.pieces.file_of(piece))
            piece = manifest.pieces.pieces_of(file).end
