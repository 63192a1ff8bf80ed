"""Keeps the *marks* of servers: small files that tell the next run of the agent what this one has
learnt about them."""

from __future__ import annotations

import hashlib
import logging
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from peer.fleet.store.disk import Disk
from tracker_raft.client.transport.outages import Trouble

_log = logging.getLogger(__name__)


class Marks:
    """Maps a text that names a command to its mark. One thread at a time may change it."""

    def __init__(self, directory: Path, disk: Disk) -> None:
        self._directory, self._disk = directory, disk
        self._texts: dict[str, bytes] = {}
        self._unsaved: dict[str, bytes] = {}
        self._trouble = Trouble(_log, "cannot record a server")

    def load(self) -> None:
        with suppress(FileNotFoundError):
            names = self._disk.names(self._directory)
            self._texts = {one: self._disk.read(self._directory / one) or b"" for one in names}

    @property
    def are_saved(self) -> bool:
        return not self._unsaved

    def get(self, command: str) -> bytes | None:
        return self._unsaved.get(command, self._texts.get(_file_name(command)))

    def put(self, command: str, text: bytes) -> None:
        """Raises :class:`OSError`, and then nothing has changed."""
        if self._texts.get(name := _file_name(command)) != text:
            self._disk.make_directories(self._directory, 0o700, sync=True)
            self._disk.replace(self._directory / name, text, sync=True, mode=0o600)
            self._texts[name] = text
            self._trouble.ended("that works again")
        self._unsaved.pop(command, None)

    def note(self, command: str, text: bytes, reference: str) -> None:
        """Change a mark, if only in memory. The next call tries the disk again."""
        try:
            self.put(command, text)
        except OSError as error:
            self._unsaved[command] = text
            self._trouble.began(f"a restart would forget that of {reference}: {error}", error.errno)


@lru_cache(maxsize=1024)
def _file_name(command: str) -> str:
    return hashlib.sha256(command.encode(errors="surrogateescape")).hexdigest()
