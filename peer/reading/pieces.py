"""Hashes what is read, in memory that grows with neither files nor pieces.

No byte is returned before its whole piece is hashed, and a piece may have 16 MiB. A reader
keeps the piece in memory if the budget of the process allows. Otherwise it keeps only the state of
the hash after each chunk. It then reads each chunk a second time, and checks it against that state.
"""

from __future__ import annotations

import hashlib
import threading
from typing import Final, Protocol

from tracker_raft.errors import P2PError

BUDGET_BYTES: Final = 48 * 1024 * 1024
CHUNK_BYTES: Final = 128 * 1024


class Pieces(Protocol):
    """A file whose pieces have known hashes."""

    def fill(self, view: memoryview, position: int) -> None:
        """Read without hashing. Raises :meth:`changed`."""

    def hash_at(self, position: int) -> bytes: ...

    def changed(self) -> P2PError:
        """The error for wrong bytes."""


class Budget:
    """The memory that all readers together may use for whole pieces. Any thread."""

    def __init__(self) -> None:
        self._lock = threading.RLock()  # the garbage collector closes files at any moment
        self.used_bytes = 0

    def take(self, count: int) -> int:
        """``count``, or 0 if that is too much."""
        with self._lock:
            taken = count if self.used_bytes + count <= BUDGET_BYTES else 0
            self.used_bytes += taken
            return taken

    def give_back(self, count: int) -> None:
        with self._lock:
            self.used_bytes -= count


BUDGET: Final = Budget()


class PieceReader:
    """Reads a file of ``size`` bytes. One thread at a time, until :meth:`close`."""

    def __init__(self, size: int, piece_bytes: int) -> None:
        self._size, self._piece_bytes = size, piece_bytes
        self._taken = 0
        self._start = -1
        """Where the piece begins that was hashed last."""
        self._piece = memoryview(b"")
        self._states: list[hashlib._Hash] = []
        """In place of ``_piece``: its hash before each chunk, and after the last."""

    def read(self, file: Pieces, position: int, count: int) -> memoryview:
        """Up to ``count`` verified bytes of the piece at ``position``, which is inside the file."""
        inside = position % self._piece_bytes
        start = position - inside
        length = min(self._piece_bytes, self._size - start)
        if start != self._start:
            self._hash(file, start, length)
        if self._piece:
            return self._piece[inside : inside + count]
        number, skipped = divmod(inside, CHUNK_BYTES)
        chunk = memoryview(bytearray(min(CHUNK_BYTES, length - inside + skipped)))
        file.fill(chunk, position - skipped)
        state = self._states[number].copy()
        state.update(chunk)
        if state.digest() != self._states[number + 1].digest():
            raise file.changed()
        return chunk[skipped : skipped + count]

    def _hash(self, file: Pieces, start: int, length: int) -> None:
        self._start, self._piece, self._states = -1, memoryview(b""), []
        if length > CHUNK_BYTES and not self._taken:
            # The piece before may still be on its way to the client.
            self._taken = BUDGET.take(2 * min(self._piece_bytes, self._size))
        buffer = memoryview(bytearray(length if self._taken else min(length, CHUNK_BYTES)))
        state = hashlib.sha256()
        states = [state.copy()]
        for offset in range(0, length, len(buffer)):
            chunk = buffer[: length - offset]
            file.fill(chunk, start + offset)
            state.update(chunk)
            states.append(state.copy())
        if state.digest() != file.hash_at(start):
            raise file.changed()
        self._start, self._states = start, states
        if len(buffer) == length:
            self._piece = buffer

    def close(self) -> None:
        """Idempotent."""
        BUDGET.give_back(self._taken)
        self._taken, self._start, self._piece = 0, -1, memoryview(b"")
