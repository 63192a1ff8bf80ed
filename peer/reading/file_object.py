"""A file of a content as a Python file object."""

from __future__ import annotations

import io
import os
from abc import abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, nullcontext
from typing import TYPE_CHECKING

from peer.support.collector import close_outside_collector
from tracker_raft.errors import LocalError
from tracker_raft.support.system.at_exit import close_at_exit

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

    from peer.reading.file import VerifiedFile
    from tracker_raft.protocol.records import FileRecord

BUFFER_BYTES = 64 * 1024


class SeekableFile(io.RawIOBase):
    """A file of ``size`` bytes with a position. Subclasses read at that position. In a forked
    process reads fail."""

    size = 0

    def __init__(self) -> None:
        super().__init__()
        self._position = 0
        self._process = os.getpid()
        self._ends = ExitStack()
        self._reading: Callable[[], AbstractContextManager[None]] = nullcontext

    def guard(self, reading: Callable[[], AbstractContextManager[None]]) -> None:
        """Run each read in the block ``reading``."""
        self._reading = reading

    def rest(self) -> None:
        """Fetch nothing more until a read needs it. No read may be running."""

    def on_close(self, end: Callable[[], object]) -> None:
        """Call ``end`` last when the file is closed."""
        after, self._ends = self._ends, ExitStack()
        self._ends.callback(end)
        self._ends.push(after)

    def close(self) -> None:
        """Close the file. A second call does nothing, and a forked process ends nothing of its
        parent."""
        if not self.closed:
            super().close()
            if self._process == os.getpid():
                close_outside_collector(self._ends.close)

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def tell(self) -> int:
        self._check_open()
        return self._position

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._check_open()
        start = {os.SEEK_SET: 0, os.SEEK_CUR: self._position, os.SEEK_END: self.size}.get(whence)
        if start is None:
            raise ValueError(f"whence is {whence}, expected 0, 1 or 2")
        if start + offset < 0:
            raise ValueError(f"position {start + offset} is before the start")
        self._position = start + offset
        return self._position

    def read(self, size: int = -1) -> bytes:
        """The inherited method resizes its buffer, which fails while the traceback of a failed try
        keeps a part of it."""
        if size < 0:
            return self.readall()
        view = memoryview(bytearray(size))
        return bytes(view[: self.readinto(view)])

    def readinto(self, buffer: WriteableBuffer) -> int:
        self._check_open()
        # The traceback of a repair may keep the view, and the caller may resize the buffer next.
        with self._reading(), memoryview(buffer) as whole, whole.cast("B") as view:
            count = self._read(view)
        self._position += count
        return count

    @abstractmethod
    def _read(self, view: memoryview) -> int:
        """Read some bytes at the position; 0 at the end."""

    def _check_open(self) -> None:
        if self.closed:
            raise ValueError("read of a closed file")
        if self._process != os.getpid():
            raise LocalError(
                f"this file belongs to process {self._process}; open it again in the forked one"
            )


class FileObject(SeekableFile):
    """A seekable file object that reads from ``file``, and closes it at the end. Only one thread
    may use it at a time."""

    def __init__(self, file: VerifiedFile) -> None:
        super().__init__()
        self._file, self.size = file, file.size
        self._ends.callback(file.close)
        close_at_exit(self)

    def rest(self) -> None:
        self._file.rest()

    def _read(self, view: memoryview) -> int:
        data = self._file.read(self._position, len(view))
        view[: len(data)] = data
        return len(data)

    def __repr__(self) -> str:
        return f"<FileObject {self.size} bytes at {self._position}>"


class VersionFile(io.BufferedReader):
    """A read-only binary file of a version.

    Attributes:
        record: The version that the file belongs to. None means that no name is known for its
            content id.
    """

    record: FileRecord | None = None


def buffered(file: SeekableFile) -> VersionFile:
    """Wrap ``file`` in a buffered reader."""
    return VersionFile(file, BUFFER_BYTES)
