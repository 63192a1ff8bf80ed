"""The SHA-256 of files of the cluster's names, which clients expect in a list of files.

A manifest has the hashes of pieces, so it tells that of a file only if the file is one piece. Any
other is hashed when a response sends all of it, or read from the store. A list fetches no file.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from contextlib import closing, suppress
from typing import Final

from peer.content.manifest import FileEntry
from peer.content.pieces import HASH_BYTES
from peer.gateways.http.responses import PART_BYTES, OpenedFile
from peer.gateways.pull_through.answers import Answers
from peer.reading.reader import Reader
from tracker_raft.config import MIB
from tracker_raft.errors import P2PError
from tracker_raft.support.http.messages import Part
from tracker_raft.support.structs import dataclass

LISTED_BYTES_MAX: Final = 1024 * MIB
"""That one list reads from the store, to hash them."""


@dataclass(frozen=True, slots=True)
class OwnFile:
    content: bytes
    entry: FileEntry
    key: bytes
    """In the store; the same for equal files."""


class Digests:
    """Any thread."""

    def __init__(self, reader: Reader, answers: Answers) -> None:
        self._reader, self._answers = reader, answers

    def of(self, file: OwnFile) -> bytes | None:
        """None: it is not known."""
        if len(file.entry.hashes) <= HASH_BYTES:
            return file.entry.hashes or hashlib.sha256().digest()
        known = self._answers.recall(_key(file))
        return None if known is None else bytes.fromhex(known)

    def learn(self, files: Iterable[OwnFile]) -> None:
        """For a list: hash the unknown ones if they are in the store, and not too large."""
        unknown = {one.key: one for one in files if self.of(one) is None}.values()
        if sum(one.entry.size for one in unknown) <= LISTED_BYTES_MAX:
            for file in unknown:
                with suppress(P2PError):  # a read reports the damage, and a list needs no bytes
                    self.hash_stored(file)

    def hash_stored(self, file: OwnFile) -> None:
        """Unless it is known or not in the store. Raises what a read raises."""
        if self.of(file) is None and self._reader.stored(file.content, file.entry.path):
            with closing(self.open(file)) as body:
                position = 0
                while position < body.size:
                    position += len(body.read(position, PART_BYTES))

    def open(self, file: OwnFile) -> OpenedFile:
        """A single file is fetched into the store. Raises what :meth:`Reader.open` raises."""
        is_known, path = self.of(file) is not None, file.entry.path
        body = self._reader.open(file.content, path, keep=not path)
        return body if is_known else _HashedBody(body, self._answers, _key(file))


class _HashedBody(OpenedFile):
    """Keeps the hash under ``key`` once ``body`` was read in order, from its start to its end."""

    def __init__(self, body: OpenedFile, answers: Answers, key: str) -> None:
        self.size, self._body, self._answers, self._key = body.size, body, answers, key
        self._hash, self._hashed = hashlib.sha256(), 0

    def read(self, position: int, count: int) -> Part:
        part = self._body.read(position, count)
        if position == self._hashed:
            self._hash.update(part)
            self._hashed += len(part)
            if self._hashed == self.size:
                self._answers.keep(self._key, self._hash.hexdigest())
        return part

    def confirm(self) -> None:
        self._body.confirm()

    def leave(self, complete: bool) -> None:
        self._body.leave(complete)

    def close(self) -> None:
        self._body.close()


def _key(file: OwnFile) -> str:
    return f"sha256 {file.key.hex()}"
