"""The SHA-256 of files of the cluster's names, which clients expect in a list of files.

A manifest has the hashes of pieces, so it tells that of a file only if the file is one piece. Any
other is hashed when a response sends all of it, or read from the store. A list waits for the files
that a client has read up to their end, because it may now verify them. It fetches no other file.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from concurrent.futures import Future
from contextlib import closing, suppress
from typing import Final

from msgspec import Struct

from peer.content.manifest import FileEntry
from peer.content.pieces import HASH_BYTES
from peer.gateways.http.responses import PART_BYTES, OpenedFile
from peer.gateways.pull_through.answers import Answers
from peer.gateways.reader import AgentReader
from peer.tasks.scope import Scope
from tracker_raft.config import MIB
from tracker_raft.errors import P2PError
from tracker_raft.support.http.messages import Part

FOOTER_BYTES_MAX: Final = 256 * 1024
"""A client that reads only this much of a file's end has not downloaded it."""
LISTED_BYTES_MAX: Final = 1024 * MIB
"""A listing waits for this many bytes of other stored files. More are hashed in the background."""


class OwnFile(Struct, frozen=True):
    content: bytes
    entry: FileEntry
    key: bytes
    """The file's key in the store. Equal files have the same key."""


class Digests:
    """Computes and caches the SHA-256 of the cluster's files. Any thread may use it."""

    def __init__(self, reader: AgentReader, answers: Answers, scope: Scope) -> None:
        self._reader, self._answers, self._scope = reader, answers, scope
        self._background: Future[None] | None = None

    def of(self, file: OwnFile) -> bytes | None:
        """Return the SHA-256 of ``file``, or None if it is not known yet."""
        if len(file.entry.hashes) <= HASH_BYTES:
            return file.entry.hashes or hashlib.sha256().digest()
        known = self._answers.recall(_key(file))
        return None if known is None else bytes.fromhex(known)

    def learn(self, files: Iterable[OwnFile]) -> None:
        """Hash the ``files`` whose SHA-256 is unknown, to prepare a listing."""
        unknown = [*{one.key: one for one in files if self.of(one) is None}.values()]
        for file in unknown:
            if self._answers.has(f"{_key(file)} is due"):
                with suppress(P2PError):  # a read reports the damage, and a list needs no bytes
                    self._hash(file)
        if sum(one.entry.size for one in unknown) <= LISTED_BYTES_MAX:
            self._hash_all_stored(unknown)
        elif self._background is None or self._background.done():
            self._background = self._scope.spawn("hub-hash", lambda: self._hash_all_stored(unknown))

    def _hash_all_stored(self, files: Iterable[OwnFile]) -> None:
        for file in files:
            with suppress(P2PError):
                self.hash_stored(file)

    def hash_stored(self, file: OwnFile) -> None:
        """Compute and cache the SHA-256 of ``file``, unless it is known or the file is not in the
        store. Read errors are passed on."""
        if self.of(file) is None and self._reader.stored(file.content, file.entry.path):
            self._hash(file)

    def _hash(self, file: OwnFile) -> None:
        with closing(self.open(file)) as body:
            position = 0
            while position < body.size and not self._scope.cancel.is_set():
                position += len(body.read(position, PART_BYTES))

    def open(self, file: OwnFile) -> OpenedFile:
        """Open ``file`` so that reading all of it caches its SHA-256. A version that is a single
        file is fetched into the store. The errors are those of :meth:`AgentReader.open`."""
        is_known, path = self.of(file) is not None, file.entry.path
        body = self._reader.open(file.content, path, keep=not path)
        return body if is_known else _HashedBody(body, self._answers, _key(file))


class _HashedBody(OpenedFile):
    """A wrapper that hashes ``body`` as it is read. It caches the SHA-256 under ``key`` once all
    bytes were read in order."""

    def __init__(self, body: OpenedFile, answers: Answers, key: str) -> None:
        self.size, self._body, self._answers, self._key = body.size, body, answers, key
        self._hash, self._hashed, self._other_bytes = hashlib.sha256(), 0, 0

    def read(self, position: int, count: int) -> Part:
        part = self._body.read(position, count)
        if position == self._hashed:
            self._hash.update(part)
            self._hashed += len(part)
            if self._hashed == self.size:
                self._answers.keep(self._key, self._hash.hexdigest())
        else:
            self._other_bytes += len(part)
            if position + len(part) == self.size and self._other_bytes > FOOTER_BYTES_MAX:
                self._answers.keep(f"{self._key} is due", True)  # as after a resumed download
        return part

    def confirm(self) -> None:
        self._body.confirm()

    def leave(self, complete: bool) -> None:
        self._body.leave(complete)

    def close(self) -> None:
        self._body.close()


def _key(file: OwnFile) -> str:
    return f"sha256 {file.key.hex()}"
