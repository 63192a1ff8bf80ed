"""Serves a content from its origin, for a publisher that has no room for the files.

The pieces that fit on the disk are set aside while they are hashed. Any other piece is read at the
origin when a peer asks for it, and must have its hash.
"""

from __future__ import annotations

import hashlib
import threading
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from copy import replace
from itertools import groupby
from typing import Final

from peer.content.manifest import Manifest, content_id
from peer.content.pieces import Span
from peer.files.source.shared_files import Unstored
from peer.origins.address import KeptAddress
from peer.origins.files import Origin, OriginChanged, OriginError, OriginFile
from peer.origins.spool import Spool
from peer.origins.whole import LoneReader
from peer.tasks import Cancel, Slots, interrupted_by
from tracker_raft.errors import LocalError

RECENT_BYTES: Final = 64 << 20
"""The size of the last pieces that stay in memory, because a delta needs each more than once."""


class SetAside:
    """Pieces by their hash, in up to ``bytes_max`` of the temporary directory."""

    def __init__(self, bytes_max: float) -> None:
        self._spool, self._spans = Spool(None, 0, bytes_max), dict[bytes, Span]()

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._spans

    def put(self, span: Span, piece: bytes, digest: bytes) -> None:
        self._spool.put(span, piece, digest)
        if span.piece in self._spool.offsets:
            self._spans[digest] = span

    def get(self, digest: bytes) -> bytes:
        piece = self._spool.get(self._spans[digest]) if digest in self else b""
        return piece if hashlib.sha256(piece).digest() == digest else b""


class Relay(Unstored):
    """The :class:`~peer.files.source.shared_files.Content` of ``manifest``, whose ``files`` are at
    the origin of ``reader``. Any thread may use it until :meth:`close`."""

    complete = True

    def __init__(
        self, manifest: Manifest, files: Sequence[OriginFile], reader: LoneReader, aside: SetAside
    ) -> None:
        self.manifest, self.encoded = manifest, manifest.encode()
        self.id = content_id(self.encoded)
        self.failure: OriginError | None = None
        """The first error of the origin."""
        self._files = {one.path: _for_relay(one) for one in files}
        self._reader, self._aside = replace(reader, pause=self._pause), aside
        self._recent = deque[tuple[Span, bytes]](maxlen=RECENT_BYTES // manifest.piece_bytes)
        self._slots, self._closed = Slots(reader.readers), Cancel()
        self._lock, self._idle = threading.Lock(), list[Origin]()

    def has(self, first: int, count: int) -> bool:
        return first + count <= self.manifest.pieces.count

    def check(self, file: int) -> None:
        """Do nothing, because each piece is hashed."""

    def open(self, file: int) -> AbstractContextManager[int]:
        raise LocalError("the files of this content are at its origin")

    def read(self, span: Span, view: memoryview) -> None:
        view[:] = b"".join(self.loaded([span]))

    def loaded(self, parts: Sequence[Span | bytes]) -> Iterator[bytes]:
        for part in parts:
            if isinstance(part, bytes):
                yield part
                continue
            step, pieces = self.manifest.piece_bytes, self.manifest.pieces
            first, start = divmod(part.offset, step)
            end = start + part.length
            run = [*pieces.spans(pieces.pieces_of(part.file).first + first, -(-end // step))]
            for at, piece in enumerate(self._pieces(run)):
                yield piece[max(start - at * step, 0) : end - at * step]

    def _pieces(self, run: Sequence[Span]) -> Iterator[bytes]:
        recent = dict(self._recent.copy())
        here = {one: recent.get(one) or self._aside.get(self._hash(one)) for one in run}
        for is_here, group in groupby(run, lambda one: bool(here[one])):
            spans = [*group]
            yield from (here[one] for one in spans) if is_here else self._from_origin(spans)

    def close(self) -> None:
        self._closed.set()
        with self._lock:
            while self._idle:
                self._idle.pop().close()

    def _hash(self, span: Span) -> bytes:
        return self.manifest.hash_of(span.file, span.piece_of_file)

    def _from_origin(self, run: Sequence[Span]) -> Iterator[bytes]:
        file = self._files[self.manifest.files[run[0].file].path]
        try:
            with self._own_reader() as reader, closing(reader.pieces(file, run)) as pieces:
                for span in run:
                    with interrupted_by(self._closed):
                        _, piece = next(pieces)
                    if hashlib.sha256(piece).digest() != self._hash(span):
                        raise OriginChanged(f"{file.path or 'the file'} changed while it was read")
                    self._recent.append((span, piece))
                    yield piece
        except OriginError as error:
            self.failure = self.failure or error
            raise LocalError("the publisher cannot read its origin") from error

    @contextmanager
    def _own_reader(self) -> Iterator[LoneReader]:
        assert self._reader.another is not None
        while not self._slots.acquire(self._closed):
            self._pause(0)
        with ExitStack() as ends:
            ends.callback(self._slots.release)
            with self._lock:
                origin = self._idle.pop() if self._idle else None
            origin = origin or self._reader.another()
            ends.callback(self._put_back, origin)
            yield replace(self._reader, origin=origin)

    def _put_back(self, origin: Origin) -> None:
        with self._lock:
            self._idle.append(origin)
        if self._closed.is_set():
            self.close()

    def _pause(self, seconds: float) -> None:
        if self._closed.wait(seconds):
            raise LocalError("the publisher has stopped serving this content")


def _for_relay(file: OriginFile) -> OriginFile:
    address = file.address or (KeptAddress() if file.target else None)
    return replace(file, has_piece_hashes=True, address=address)
