"""Hashes the files of a live share in short steps, so that a large file holds up no other.

A growing file has no stamps that prove anything. So its new bytes are read first, and then all its
bytes. If both readings and the reference agree, the file has held them all at one time.
Without a reference, all its bytes are new.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Generator, Iterator
from typing import Final

from msgspec import Struct

from peer.content.pieces import HASH_BYTES
from peer.files.holes import is_hole, zero_hash
from peer.files.source.changing_files import Hashed
from peer.files.source.hash_cache import is_settled, stamps_of
from peer.files.source.piecewise import Piecewise
from peer.files.source.writers import Writers
from peer.sharing.live.pending_changes import Order, Reading
from peer.support.file_buffer import file_buffer
from tracker_raft.errors import LocalError
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.native import stamps as stats

FILE_COST_BYTES: Final = 32 * 1024
"""Opening a file takes as long as hashing this many bytes."""

Steps = Generator[int, None, Reading]
"""Yields the number of bytes of each step."""


class _Job(Struct):
    order: Order
    steps: Steps
    left: int
    spent_s: float = 0.0


class Reader:
    """Carries out orders, at most one for each path. One thread uses it."""

    def __init__(self, piece_bytes: int) -> None:
        self._piece_bytes = piece_bytes
        self._jobs: dict[str, _Job] = {}

    def orders(self) -> list[Order]:
        return [job.order for job in self._jobs.values()]

    def __contains__(self, path: str) -> bool:
        return path in self._jobs

    def __len__(self) -> int:
        return len(self._jobs)

    def add(self, order: Order) -> None:
        self.drop(order.path)
        steps = _steps(order, self._piece_bytes)
        self._jobs[order.path] = _Job(order, steps, order.file.source.size)

    def drop(self, path: str) -> None:
        if (job := self._jobs.pop(path, None)) is not None:
            job.steps.close()

    def close(self) -> None:
        for path in [*self._jobs]:
            self.drop(path)

    def work(self, stopped: Callable[[], bool]) -> Iterator[tuple[Order, Reading]]:
        """Yield results until all are done or ``stopped``. The shortest order goes first, and of
        equal ones the latest, so that a save overtakes a copied tree."""
        jobs = reversed(self._jobs.values())
        for job in sorted(jobs, key=lambda one: one.left // FILE_COST_BYTES):
            began_s, reading = time.monotonic(), None
            try:
                job.left -= next(job.steps)
                while not stopped():
                    job.left -= next(job.steps)
            except StopIteration as end:
                reading = end.value
            job.spent_s += time.monotonic() - began_s
            if reading is not None:
                del self._jobs[job.order.path]
                yield job.order, reading._replace(spent_s=job.spent_s)
            if stopped():
                return


def _steps(order: Order, piece_bytes: int) -> Steps:
    source, began_ns = order.file.source, time.time_ns()
    if not source.size:  # as in a scan, it does no harm if it is unreadable
        return Reading(Hashed(0, piece_bytes, b""), is_unchanged=True)
    reference = order.reference
    if reference is not None and not 0 < reference.size < source.size:
        reference = None
    whole, rest = divmod(reference.size, piece_bytes) if reference else (0, 0)
    buffer, early, hashes, cut = file_buffer(min(source.size, piece_bytes)), b"", b"", b""
    try:
        with Piecewise(source) as file:
            Writers().note(source, file.fd)
            if order.is_growing:
                early, _ = yield from _hashes(file, buffer, whole * piece_bytes, source.size, 0)
            end = reference.size if reference and rest else 0
            hashes, cut = yield from _hashes(file, buffer, 0, source.size, end)
            stamps = stamps_of(file.status())
    except LocalError, FileNotFoundError, NotADirectoryError:  # the next look finds out why
        return Reading()
    except OSError as error:
        return Reading(error=f"cannot read {source.path}: {error.strerror}")
    is_unchanged, at = stamps == source.stamps, whole * HASH_BYTES
    begins = reference is None or hashes[:at] + cut == reference.hashes
    has_grown = order.is_growing and begins and early == hashes[at:]
    hashed = Hashed(source.size, piece_bytes, hashes)
    return Reading(hashed, is_unchanged, has_grown, not is_settled(stamps, began_ns))


def _hashes(
    file: Piecewise, buffer: memoryview, start: int, end: int, cut: int
) -> Generator[int, None, tuple[bytes, bytes]]:
    """Return the joined hashes of the pieces from ``start`` to ``end``, and the hash of the piece
    that would end at ``cut``."""
    digests, cut_hash, status = [], b"", file.status()
    is_sparse = stats.used_bytes(status) < status.st_size
    for offset in range(start, end, len(buffer)):
        piece = buffer[: end - offset]
        is_cut = offset < cut < offset + len(piece)
        if is_sparse and not is_cut and is_hole(file.fd, offset, len(piece)):
            file.rest()
            digests.append(zero_hash(len(piece)))
        else:
            file.fill(piece, offset)
            digests.append(hashlib.sha256(piece).digest())
        if is_cut:
            cut_hash = hashlib.sha256(piece[: cut - offset]).digest()
        if offset + len(piece) < end:
            yield len(piece)
    return b"".join(digests), cut_hash
