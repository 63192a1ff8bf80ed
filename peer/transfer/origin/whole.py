"""Reads an origin piece by piece on one machine, without the swarm."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass, replace

from peer.content.manifest import Manifest
from peer.support.throttle import Throttle
from peer.transfer.origin.checking import new_hashes
from peer.transfer.origin.draft import draft_of
from peer.transfer.origin.files import Origin, OriginError, OriginFile, Pause, read_all

Sink = Callable[[OriginFile, bytes], object]
"""A callback that gets each piece, in the order of the manifest."""


@dataclass(frozen=True, slots=True)
class LoneReader:
    """Reads ``origin`` within all ``limits``. ``pause`` waits, and raises to end the read."""

    origin: Origin
    pause: Pause
    limits: Sequence[Throttle] = ()

    def pieces(self, file: OriginFile, start: int, end: int, piece_bytes: int) -> Generator[bytes]:
        data = bytearray()
        for chunk in read_all(self.origin, file, start, end, self.pause):
            self.pause(0)
            for limit in self.limits:
                limit.wait(len(chunk), self.pause)
            data += chunk
            while len(data) >= piece_bytes:
                yield bytes(data[:piece_bytes])
                del data[:piece_bytes]
        if data:
            yield bytes(data)

    def manifest(self, files: Sequence[OriginFile], sink: Sink = lambda *_: None) -> Manifest:
        """Hash ``files``. Raises :class:`OriginError` if one lacks the hash that it should have."""
        draft, by_path = draft_of(files), {one.path: one for one in files}
        entries = (
            replace(one, hashes=self._hashes(by_path[one.path], draft.piece_bytes, sink))
            for one in draft.files
        )
        return replace(draft, files=tuple(entries))

    def _hashes(self, file: OriginFile, piece_bytes: int, sink: Sink) -> bytes:
        expected, hashes = file.sha256 or file.git_blob, bytearray()
        wholes = new_hashes(len(expected), file.size)[: 1 if file.sha256 else 2] if expected else []
        for piece in self.pieces(file, 0, file.size, piece_bytes):
            hashes += hashlib.sha256(piece).digest()
            for whole in wholes:
                whole.update(piece)
            sink(file, piece)
        if wholes and all(whole.digest() != expected for whole in wholes):
            raise OriginError(
                f"{file.path or 'the file'} differs from the digest {expected.hex()}: it has "
                f"{wholes[0].hexdigest()}; nothing was published. Correct the digest, or upload "
                f"the file again"
            )
        return bytes(hashes)
