"""Reads an origin on one machine, without the swarm.

:mod:`.fetching` shares the reading among hosts, which then trust each other's hashes. This is the
one reader for all who cannot: a publisher that signs, a mirror with a private file or without
trackers, and a host that must find a version's content id.
"""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing, contextmanager
from copy import replace
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import Final

from msgspec import Struct

from peer.content.manifest import Manifest, content_id
from peer.content.pieces import Span
from peer.files.deliveries.incoming import IncomingFiles
from peer.origins.checking import new_hashes
from peer.origins.draft import Draft, draft_of
from peer.origins.files import Interrupted, Origin, OriginError, OriginFile, Pause, read_all
from peer.origins.opening import open_origin
from peer.support.throttle import Throttle
from peer.tasks import Cancel, Scope, interrupted_by, wait_for
from tracker_raft.origins.protocol.operations import READERS

LOOK_S: Final = 0.2
Sink = Callable[[Span, bytes, bytes], object]
"""A callback that gets each piece with its SHA-256. Several threads may call it."""


class WrongDigest(OriginError):
    """A file lacks the hash that its publisher or its origin has given. A repeat helps only if the
    bytes were damaged on their way."""

    found = b""


class LoneReader(Struct, frozen=True):
    """Reads ``origin`` within all ``limits``. ``pause`` waits, and raises to end the read. With
    ``another``, which opens the origin again, it reads up to ``readers`` files side by side."""

    origin: Origin
    pause: Pause
    limits: Sequence[Throttle] = ()
    another: Callable[[], Origin] | None = None
    readers: int = 1

    def pieces(self, file: OriginFile, run: Sequence[Span]) -> Generator[tuple[Span, bytes]]:
        """Yield consecutive pieces of one file, from one request."""
        data, end = bytearray(), run[-1].offset + run[-1].length
        with closing(read_all(self.origin, file, run[0].offset, end, self.pause)) as chunks:
            for span in run:
                # The last piece waits for the end of the reply, which may contradict it.
                while (len(data) < span.length or span is run[-1]) and (
                    chunk := next(chunks, None)
                ) is not None:
                    self.pause(0)
                    for limit in self.limits:
                        limit.wait(len(chunk), self.pause)
                    data += chunk
                yield span, bytes(data[: span.length])
                del data[: span.length]

    def manifest(
        self,
        files: Sequence[OriginFile],
        draft: Draft | None = None,
        sink: Sink = lambda *_: None,
        kept: IncomingFiles | None = None,
    ) -> Manifest:
        """Hash ``files``, or those of them that ``draft`` has. The pieces that ``kept`` has are
        read there. Raises :class:`OriginError`."""
        known = Draft.of(draft_of(files)) if draft is None else draft
        by_path, lock = {one.path: one for one in files}, threading.Lock()

        def read(reader: LoneReader, number: int) -> None:
            file, run = by_path[known.files[number].path], known.pieces.pieces_of(number)
            spans = [*known.pieces.spans(run.first, run.count)] if run.count else []
            for span, piece in _checked(file, reader._kept_or_read(file, spans, kept)):
                digest = hashlib.sha256(piece).digest()
                with lock:
                    known.learn(span.piece, digest)
                sink(span, piece, digest)

        self._for_each(len(known.files), read)
        return known.final()

    def copy(
        self,
        files: Sequence[OriginFile],
        draft: Draft,
        place: Path,
        on_piece: Callable[[Span], object] = lambda _: None,
    ) -> Manifest:
        """Write the files of ``draft`` to ``place``, as a download does. An earlier partial gives
        the pieces whose hashes the draft knows. Raises :class:`~tracker_raft.errors.LocalError`."""

        def write(span: Span, piece: bytes, digest: bytes) -> None:
            if not store.has(span.piece):
                store.put([span], memoryview(piece), digest)
            on_piece(span)

        with closing(IncomingFiles(draft, content_id(draft.encode()), place)) as store:
            manifest = self.manifest(files, draft, write, store)
            store.finish(lambda: self.pause(0))
        return manifest

    def _kept_or_read(
        self, file: OriginFile, spans: Sequence[Span], kept: IncomingFiles | None
    ) -> Iterator[tuple[Span, bytes]]:
        for is_kept, run in groupby(spans, lambda one: kept is not None and kept.has(one.piece)):
            if kept is None or not is_kept:
                yield from self.pieces(file, [*run])
                continue
            for span in run:
                self.pause(0)
                kept.read(span, piece := memoryview(bytearray(span.length)))
                yield span, bytes(piece)

    def _for_each(self, count: int, read: Callable[[LoneReader, int], None]) -> None:
        """Call ``read`` for each number. The first lasting failure stops all readers. An origin
        may limit its connections, so a reader that it turns away leaves its file for later."""
        later = list[int]()
        numbers, stop, errors = iter(range(count)), Cancel(), list[Exception]()
        if (another := self.another) is None or min(count, self.readers) < 2:
            for number in numbers:
                read(self, number)
            return

        def pause(seconds: float) -> None:
            if stop.wait(seconds):
                raise OriginError("the read has ended")

        def work() -> None:
            try:
                with interrupted_by(stop), closing(another()) as origin:
                    for number in numbers:
                        pause(0)
                        try:
                            read(replace(self, origin=origin, pause=pause), number)
                        except OriginError as error:
                            if not isinstance(error.__cause__, Interrupted):
                                raise
                            later.append(number)
                            return
            except Exception as error:  # noqa: BLE001 the caller's thread raises it
                errors.append(error)
                stop.set()

        with Scope() as scope:
            try:
                for task in [
                    scope.spawn("origin-read", work) for _ in range(count)[: self.readers]
                ]:
                    while not wait_for([task], scope.cancel, LOOK_S):
                        self.pause(0)
            finally:
                stop.set()
        if errors:
            raise errors[0]
        for number in (*later, *numbers):
            read(self, number)


@contextmanager
def reading_alone(
    url: str,
    allowed: Sequence[str],
    pause: Pause,
    limits: Sequence[Throttle],
    readers: int = READERS,
) -> Iterator[LoneReader]:
    with closing((opened := partial(open_origin, url, allowed))()) as origin:
        yield LoneReader(origin, pause, limits, opened, readers)


def _checked(
    file: OriginFile, pieces: Iterator[tuple[Span, bytes]]
) -> Iterator[tuple[Span, bytes]]:
    expected = b"" if file.has_piece_hashes else file.digest
    wholes = new_hashes(len(expected), file.size)[: 1 if file.sha256 else 2] if expected else []
    for span, piece in pieces:
        for whole in wholes:
            whole.update(piece)
        yield span, piece
    if wholes and all(whole.digest() != expected for whole in wholes):
        error = WrongDigest(
            f"{file.path or 'the file'} differs from the digest {expected.hex()}: it has "
            f"{wholes[0].hexdigest()}; nothing was published. Correct the digest, or upload "
            f"the file again"
        )
        error.found = wholes[0].digest()
        raise error
