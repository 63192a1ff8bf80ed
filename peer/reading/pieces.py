"""Hashes what is read, in memory that grows with neither files nor pieces.

No byte is returned before its whole piece is hashed, and a piece may have 16 MiB. A reader
keeps the piece in memory if the budget of the process allows. Otherwise it keeps only the state of
the hash after each chunk. It then reads each chunk a second time, and checks it against that state.
"""

from __future__ import annotations

import hashlib
import threading
from contextlib import suppress
from typing import Final, Protocol

from tracker_raft.errors import P2PError

BUDGET_BYTES: Final = 48 * 1024 * 1024
CHUNK_BYTES: Final = 128 * 1024
RUN_BYTES: Final = 1024 * 1024
"""Small pieces are read together up to this size: each read costs a gateway a change of thread."""
RUNS_SHARE: Final = 0.75
"""The share of the memory budget that reads of several pieces at once may use. The rest stays for
readers that have no whole piece yet."""


class Pieces(Protocol):
    """A file whose pieces have known hashes."""

    def fill(self, view: memoryview, position: int) -> None:
        """Fill ``view`` with the bytes at ``position``, without hashing. A failure raises the error
        of :meth:`changed`."""

    def hash_at(self, position: int) -> bytes: ...

    def changed(self) -> P2PError:
        """Return the error to raise when the file's bytes do not match their hashes."""


def check(file: Pieces, start: int, digest: bytes) -> None:
    """Raise unless ``digest`` is the hash of the piece that begins at ``start``."""
    if digest != file.hash_at(start):
        raise file.changed()


class Budget:
    """The memory that all readers together may use for whole pieces. Any thread."""

    def __init__(self) -> None:
        self._lock = threading.RLock()  # the garbage collector closes files at any moment
        self.used_bytes = 0

    def take(self, count: int, share: float = 1.0) -> int:
        """Reserve ``count`` bytes and return that number, or return 0 if more than this ``share``
        of the budget would be in use."""
        with self._lock:
            taken = count if self.used_bytes + count <= BUDGET_BYTES * share else 0
            self.used_bytes += taken
            return taken

    def give_back(self, count: int) -> None:
        with self._lock:
            self.used_bytes -= count


BUDGET: Final = Budget()


class PieceReader:
    """Reads a file of ``size`` bytes, and verifies each piece. One thread at a time may use it,
    until :meth:`close`."""

    def __init__(self, size: int, piece_bytes: int) -> None:
        self._size, self._piece_bytes = size, piece_bytes
        self._taken = 0
        self._start = -1
        """Where the piece begins that was hashed last."""
        self._piece = memoryview(b"")
        self._states: list[hashlib._Hash] = []
        """The states of the hash before each chunk of the last piece, and after its last chunk.
        They verify later reads if the piece itself is not kept in memory."""
        self._buffers: list[bytearray] = []

    def read(self, file: Pieces, position: int, count: int) -> memoryview:
        """Up to ``count`` verified bytes of the piece at ``position``, which is inside the file."""
        inside = position % self._piece_bytes
        start = position - inside
        length = min(self._piece_bytes, self._size - start)
        if self._piece and 0 <= (kept := position - self._start) < len(self._piece):
            return self._piece[kept : kept + count]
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

    def read_run(self, file: Pieces, position: int, count: int) -> memoryview:
        """Return up to ``count`` verified bytes at ``position``. Unlike :meth:`read`, it may go on
        into the next pieces, which must be there."""
        step, inside = self._piece_bytes, position % self._piece_bytes
        start = position - inside
        length = min((inside + count) // step * step, RUN_BYTES, self._size - start)
        if length > step and self._taken < 2 * RUN_BYTES:
            self._taken += BUDGET.take(2 * RUN_BYTES - self._taken, RUNS_SHARE)
        if length <= step or self._taken < 2 * RUN_BYTES:
            return self.read(file, position, count)
        self._start, self._piece = -1, memoryview(b"")
        run = memoryview(self._free_buffer())[:length]
        file.fill(run, start)
        for offset in range(0, length, step):
            check(file, start + offset, hashlib.sha256(run[offset : offset + step]).digest())
        self._start, self._piece = start, run
        return run[inside : inside + count]

    def _free_buffer(self) -> bytearray:
        """Return a read buffer. One of the last two is reused if no view of it is left, because new
        memory costs page faults."""
        for buffer in self._buffers:
            with suppress(BufferError):  # a bytearray with a view cannot change its size
                buffer.append(buffer.pop())
                return buffer
        self._buffers = [*self._buffers[-1:], bytearray(RUN_BYTES)]
        return self._buffers[-1]

    def _hash(self, file: Pieces, start: int, length: int) -> None:
        self._start, self._piece, self._states, self._buffers = -1, memoryview(b""), [], []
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
        check(file, start, state.digest())
        self._start, self._states = start, states
        if len(buffer) == length:
            self._piece = buffer

    def close(self) -> None:
        """Free the buffers, and return their memory to the budget. A second call does nothing."""
        BUDGET.give_back(self._taken)
        self._buffers = []
        self._taken, self._start, self._piece = 0, -1, memoryview(b"")
