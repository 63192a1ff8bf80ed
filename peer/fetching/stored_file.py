"""A file in the store of the agent as a file object, which hashes what is read."""

from __future__ import annotations

import io
import logging
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

from peer.reading.pieces import PieceReader
from peer.reading.sources import StoredPieces
from peer.store import ContentStore
from peer.store.checked_file import HEALS_MAX, DamagedFile, PublishedFile
from peer.support.agent_socket import events
from peer.support.agent_socket.connection import AgentFailed, LocalAgent
from peer.transfer.download.arriving import file_number
from tracker_raft.errors import Damaged, LocalError

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

T = TypeVar("T")

_FLAGS = os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC

_log = logging.getLogger(__name__)


class StoredFileReader(io.FileIO):
    """It stays readable when the store removes it, and in a forked process.

    The agent fetches a damaged file again, and reads go on in the new one. They raise
    :class:`Damaged` if that fails.
    """

    def __init__(self, agent: LocalAgent | ContentStore, content: bytes, path: str) -> None:
        """``agent``: a store if none runs. Raises :class:`AgentFailed` or :class:`OSError` if the
        store does not have it; without an agent, :class:`NotFound`."""
        self._agent, self._content, self._path = agent, content, path
        if isinstance(agent, ContentStore):
            place, self._file = _file_in(agent, content, path)
        else:
            found = agent.stored_file(content, path)
            place, self._file = found.place, PublishedFile(found.entry, found.piece_bytes)
        self._pieces = PieceReader(self._file.entry.size, self._file.piece_bytes)
        super().__init__(os.open(place, _FLAGS), "rb")
        self._fd = super().fileno()
        self._all_hashed = False

    def fileno(self) -> int:
        """The descriptor, for example to map it. What is read through it cannot be checked, so the
        first call hashes the whole file."""
        fd, position = super().fileno(), self.tell()
        if not self._all_hashed:
            try:
                self._healing(lambda: self._file.read_all(fd))
            finally:
                self.seek(position)  # the search for holes moves it
            self._all_hashed = True
        return fd

    def readinto(self, buffer: WriteableBuffer) -> int:
        view, position = memoryview(buffer).cast("B"), self.tell()
        if position >= self._file.entry.size:
            return 0
        stored = StoredPieces(self._fd, self._file)
        data = self._healing(lambda: self._pieces.read(stored, position, len(view)))
        view[: len(data)] = data
        self.seek(position + len(data))
        return len(data)

    def read(self, size: int | None = -1) -> bytes:
        left = max(self._file.entry.size - self.tell(), 0)
        view = memoryview(bytearray(left if size is None or size < 0 else min(size, left)))
        done = 0
        while done < len(view):
            done += self.readinto(view[done:])
        return bytes(view)

    def readall(self) -> bytes:
        return self.read()

    def close(self) -> None:
        if not self.closed:
            self._pieces.close()
        super().close()

    def _healing(self, read: Callable[[], T]) -> T:
        for _ in range(HEALS_MAX):
            try:
                return read()
            except DamagedFile as damage:
                if isinstance(self._agent, ContentStore):
                    self._agent.check([self._file])
                    raise Damaged(f"{damage}, and no agent runs to fetch it again") from damage
                _log.warning("%s; the agent fetches it again", damage)
                try:
                    self._replace(self._agent)
                except (AgentFailed, OSError, LocalError) as error:
                    raise Damaged(f"{damage}, and was not fetched again: {error}") from error
        return read()

    def _replace(self, agent: LocalAgent) -> None:
        """Put an intact file behind the descriptor."""
        store = Path(str(agent.about().get("store")))
        ContentStore(store).check([self._file])
        with agent.fetch(self._content) as told:
            next(event for event in told if event.get("event") == events.DONE)
        with suppress(AgentFailed, FileNotFoundError):  # it has left again: the next read tells
            fd = os.open(agent.stored_file(self._content, self._path).place, _FLAGS)
            try:
                os.lseek(fd, self.tell(), os.SEEK_SET)
                os.dup2(fd, self._fd, inheritable=False)
            finally:
                os.close(fd)


def _file_in(store: ContentStore, content: bytes, path: str) -> tuple[Path, PublishedFile]:
    with store.hold(content) as stored:
        manifest = stored.manifest
        number = file_number(manifest, path)
        file = PublishedFile(manifest.files[number], manifest.piece_bytes)
        return Path(stored.sources[number].path), file
