"""A training step without start-up, tracker or network: the yardstick of :mod:`training`.

Two threads each take one file at a time, and do the work of both hosts for each piece.
"""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from bench.report.bare import PIECE_BYTES

Words = NDArray[np.uint64]


class _Patch(NamedTuple):
    digest: bytes
    changed: NDArray[np.intp]
    words: Words


def rebuild(old: Path, new: Path, target: Path) -> None:
    """Create ``target`` with the files of ``new``, by patching those of ``old``. Each file must
    have the same size in both, which is a multiple of eight bytes."""
    target.mkdir()
    with ThreadPoolExecutor(2) as pool:
        files = [(old / one.name, one, target / one.name) for one in new.iterdir()]
        for job in [pool.submit(_rebuild_file, *paths) for paths in files]:
            job.result()


def _rebuild_file(old: Path, new: Path, target: Path) -> None:
    first, second = np.empty((2, PIECE_BYTES // 8), np.uint64)
    with old.open("rb") as base, new.open("rb") as source, target.open("wb") as copy:
        for start in range(0, new.stat().st_size, PIECE_BYTES):
            patch = _compare(
                _read(base.fileno(), start, first), _read(source.fileno(), start, second)
            )
            # The receiver is another host, so it reads the base itself.
            copy.write(_apply(patch, _read(base.fileno(), start, first)))
        copy.flush()
        os.fsync(copy.fileno())


def _read(fd: int, start: int, buffer: Words) -> Words:
    return buffer[: os.preadv(fd, [buffer.data], start) // buffer.itemsize]


def _compare(old: Words, new: Words) -> _Patch:
    changed = np.flatnonzero(old != new)
    return _Patch(sha256(new.data).digest(), changed, new[changed])


def _apply(patch: _Patch, piece: Words) -> memoryview:
    piece[patch.changed] = patch.words
    if sha256(piece.data).digest() != patch.digest:
        raise RuntimeError("a patched piece does not match its hash")
    return piece.data
