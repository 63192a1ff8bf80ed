"""An open file of a content. No byte leaves it before the hash of its piece is compared."""

from __future__ import annotations

import threading
from typing import Final, Protocol, Self

from peer.reading.checked_file import HEALS_MAX
from peer.reading.pieces import PieceReader, Pieces
from peer.tasks import Cancel
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.support.system.cancel import interrupting

GRACE_S: Final = 10.0
"""A transfer outlasts its last reader by this time: clients read a file as a series of ranges."""
REPLACEMENTS_MAX: Final = 2 * HEALS_MAX
"""The most times that one read changes its source. A repair takes two changes: from the store to a
fetch, and back."""


def linger_s(is_likely: bool) -> float:
    """Return how long a transfer goes on after its reader has left. ``is_likely`` says whether
    another reader is expected."""
    return GRACE_S if is_likely else 0.0


class FileSource(Protocol):
    """A source of the pieces of one open file, such as the store or a download. Subclasses inherit
    methods that do nothing."""

    size: int
    piece_bytes: int
    is_complete: bool = False
    """Whether all pieces are there, so that one read may take several."""
    replacements_max: int = REPLACEMENTS_MAX
    """How often one read of a file that was opened in this source may change its source."""

    def pieces(self, position: int, wanted: int, cancel: Cancel) -> Pieces:
        """Wait for the piece at ``position``. The read asks for up to ``wanted`` bytes."""
        ...

    def replacement(self, error: P2PError, cancel: Cancel) -> FileSource:
        """Return the source in which to go on after a read has failed with ``error``, or raise if
        there is none. This source is closed afterwards, unless it returns itself."""
        raise error

    def confirm(self, cancel: Cancel) -> None:
        """Wait for a check of the whole file, if there is one."""
        return

    def rest(self) -> None:
        """Take back the requests for pieces. A later read makes its own."""
        return

    def leave(self, complete: bool) -> None:
        """Give up this reader's claim to the transfer, without waiting. ``complete`` means that the
        reader has what it wanted. Any thread may call it, and only the first call counts."""
        return

    def close(self) -> None:
        """Release the source's resources. This is called once, after :meth:`leave`."""
        return


class VerifiedFile:
    """An open file that returns only verified bytes. It owns ``source``, and replaces that when it
    fails. It is a context manager, and any thread may use it.

    ``cancel`` ends its waits. The calling thread's own cancellation token ends one read, and the
    file stays usable.
    """

    def __init__(self, source: FileSource, cancel: Cancel | None = None) -> None:
        self.size = source.size
        self._source, self._replacements_max = source, source.replacements_max
        self._pieces = PieceReader(source.size, source.piece_bytes)
        self._left = Cancel() if cancel is None else Cancel(cancel)
        self._lock = threading.Lock()
        """The lock that is held while the file is read or closed."""
        self._is_closed = False

    def read(self, position: int, count: int) -> memoryview:
        """Wait for up to ``count`` bytes; none at the end of the file. Raises what a fetch raises,
        and :class:`~tracker_raft.errors.Damaged`."""
        if position >= self.size or count <= 0:
            return memoryview(b"")
        with self._lock:
            ambient = interrupting()
            cancel = self._left if ambient is None else Cancel(self._left, ambient)
            replacements = 0
            while True:
                try:
                    self._check_open()
                    source = self._source
                    read = self._pieces.read_run if source.is_complete else self._pieces.read
                    return read(source.pieces(position, count, cancel), position, count)
                except P2PError as error:
                    if (replacements := replacements + 1) > self._replacements_max:
                        raise
                    self._replace(cancel, error)

    def _replace(self, cancel: Cancel, error: P2PError) -> None:
        self._check_open()
        before, self._source = self._source, self._source.replacement(error, cancel)
        if before is not self._source:
            before.leave(complete=False)
            before.close()

    def _check_open(self) -> None:
        if self._left.is_set():
            raise LocalError("the file is closed")

    def confirm(self) -> None:
        """Wait for the source's check of the whole file, if it has one. Raises the errors of
        :meth:`read`."""
        self._source.confirm(self._left)

    def rest(self) -> None:
        """Fetch nothing more until a read needs it."""
        self._source.rest()

    def leave(self, complete: bool) -> None:
        """End the reads, without waiting. ``complete`` means that the caller has what it wanted, so
        a fetch goes on for the next reader."""
        self._source.leave(complete)
        self._left.set()

    def close(self) -> None:
        """Close the file, after waiting for a running read. A second call does nothing."""
        self._left.set()
        with self._lock:
            if not self._is_closed:
                self._is_closed = True
                self._pieces.close()
                self._source.leave(complete=True)
                self._source.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()
