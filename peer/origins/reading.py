"""Reads one claimed part at an origin: each piece is hashed, written and served, then reported."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Final

from peer.content.pieces import HASH_BYTES, Span
from peer.origins.claims import RENEWALS, ClaimHolder
from peer.origins.draft import Draft
from peer.origins.files import (
    FETCH_AGAIN,
    WITH_HASH,
    Interrupted,
    OnSlow,
    Origin,
    OriginChanged,
    OriginFile,
    back_off,
    read_all,
)
from peer.origins.interfaces import PieceTaker
from peer.support.throttle import Throttle
from peer.tasks import Cancel, interrupted_by
from peer.trackers import Trackers
from tracker_raft.errors import P2PError
from tracker_raft.origins.client import OriginState
from tracker_raft.origins.reading_client import OriginClient, PartClaim
from tracker_raft.support.system import real_time as time

REPORT_S: Final = 0.25
"""Pieces that were read within this time are reported together."""
REPORT_PIECES_MAX: Final = 64
REPORT_SHARE: Final = 4
"""A reader spends at most 1 / ``REPORT_SHARE`` of its time on reports, even with slow trackers."""


class PieceStream:
    """Reads pieces of an origin's files. Pieces that follow each other come from one request.

    With ``to_end``, each request is for the rest of the file, because the origin would begin the
    next reply at the file's start again.
    """

    def __init__(
        self,
        origin: Origin,
        files: Mapping[str, OriginFile],
        draft: Draft,
        holder: ClaimHolder,
        *,
        to_end: bool,
        on_slow: OnSlow | None = None,
    ) -> None:
        self._origin, self._files, self._draft = origin, files, draft
        self._to_end = to_end
        self._between = holder.pause, holder.hold_fleet, on_slow
        """The callbacks that run between two attempts to read: the arguments for
        :func:`back_off`."""
        self._place: tuple[int, int] | None = None
        """The file number and the offset of the next byte that the running request delivers."""
        self._end = 0
        """The offset in the file at which the running request ends."""
        self._chunks: Iterator[bytes] = iter(())
        self._rest = b""

    def piece(self, span: Span, end: int, moved: Callable[[int], None]) -> memoryview:
        """Read the piece ``span`` from the origin. ``end`` is the offset at which the last wanted
        piece of its file ends. ``moved`` gets the size of each chunk. Raises what :func:`read_all`
        raises."""
        file = self._files[self._draft.files[span.file].path]
        if not file.is_pinned:
            return self._unpinned(file, span, moved)
        if self._place != (span.file, span.offset) or span.offset >= self._end:
            self.close()
            self._end = file.size if self._to_end else end
            self._chunks = read_all(self._origin, file, span.offset, self._end, *self._between)
        return self._next(span.file, span.offset, span.length, moved)

    def _unpinned(self, file: OriginFile, span: Span, moved: Callable[[int], None]) -> memoryview:
        """Read a piece of a file that has no version or hash.

        Only the bytes of one reply are then known to belong together. So each request begins at the
        start of the file, and must repeat the pieces that were read before.
        """
        size, failures = self._draft.piece_bytes, 0
        while True:
            if self._place is None or self._place[0] != span.file or self._place[1] > span.offset:
                self.close()
                self._chunks, self._place = self._origin.read(file, 0, file.size), (span.file, 0)
            try:
                for offset in range(self._place[1], span.offset, size):
                    found = hashlib.sha256(self._next(span.file, offset, size, moved)).digest()
                    known = self._draft.hash_of(span.file, offset // size)
                    if not any(known):
                        raise Interrupted("the hashes of earlier pieces have not arrived yet")
                    if found != known:
                        raise OriginChanged(f"{file.path or 'the file'} changed while it was read")
                return self._next(span.file, span.offset, span.length, moved)
            except Interrupted as trouble:
                self.close()
                failures += 1
                cure = f"{FETCH_AGAIN}. {WITH_HASH}" if file.target else FETCH_AGAIN
                back_off(failures, trouble, *self._between, cure)

    def _next(self, file: int, at: int, length: int, moved: Callable[[int], None]) -> memoryview:
        data = bytearray(self._rest)
        while len(data) < length:
            chunk = next(self._chunks, None)
            if chunk is None:
                raise Interrupted("the connection ended early")
            moved(len(chunk))
            data += chunk
        self._rest = bytes(data[length:])
        self._place = file, at + length
        return memoryview(data)[:length]

    def close(self) -> None:
        """End the running request to the origin."""
        chunks, self._chunks, self._rest, self._place = self._chunks, iter(()), b"", None
        if hasattr(chunks, "close"):
            chunks.close()


class PartReader:
    """Reads the parts of an origin that one thread has claimed. ``learn`` stores the hash of a
    piece."""

    def __init__(
        self,
        trackers: Trackers,
        peer: str,
        state: OriginState,
        draft: Draft,
        stream: PieceStream,
        download: PieceTaker,
        learn: Callable[[int, bytes], object],
        holder: ClaimHolder,
    ) -> None:
        self._peer, self._state = peer, state
        self._origin_calls = OriginClient(trackers)
        self._draft, self._stream, self._download = draft, stream, download
        self._learn, self._holder = learn, holder
        self.bytes_read = 0
        self._throttle = Throttle(None)
        self._rate = 0
        self._reported_at_s = 0.0
        self._pause_s = REPORT_S
        self._unreported = b""

    @property
    def _claim(self) -> PartClaim:
        return self._holder.claim

    def read(self, claim: PartClaim, cancel: Cancel, *, lost: bool = False) -> None:
        """Read a claimed part, or less once ``cancel`` is set. With ``lost``, also read the pieces
        that others have reported and that no connected peer has any more.

        Raises :class:`~tracker_raft.errors.Conflict` or :class:`~tracker_raft.errors.NotFound` if
        the claim is over, :class:`~peer.origins.files.OriginError`, and
        :class:`~tracker_raft.errors.LocalError`.
        """
        first = (claim.part - 1) * self._state.part_pieces
        count = min(self._state.part_pieces, self._state.pieces - first)
        self._unreported = b""
        self._holder.hold(claim)
        self._reported_at_s = time.monotonic()
        begin = 0 if lost else claim.done
        gone = self._download.unavailable()
        end = first + count
        for one in self._holder.ahead:  # one request also covers the parts that follow
            if one.done or (one.part - 1) * self._state.part_pieces != end:
                break
            end += self._state.part_pieces
        self._holder.reads((count - begin) * self._draft.piece_bytes)
        try:
            for span in self._draft.pieces.spans(first + begin, count - begin):
                self._holder.end_offer(waits=True)
                if cancel.is_set() or self._holder.offered_s is not None:
                    break
                is_reported = span.piece - first < claim.done
                if not is_reported or span.piece in gone:
                    self._take(span, end, is_reported=is_reported)
        finally:
            self._holder.reads(0)
            with suppress(Interrupted):
                self._holder.end_offer(waits=True)
            # What was read must not be read again, whatever ended this.
            if self._unreported:
                with suppress(P2PError):
                    self._report()
        if self._holder.offered_s is not None:
            return
        if self._claim.done < count or (claim.done == count and not self._state.in_order):
            with interrupted_by(None):
                self._origin_calls.release_part(self._state.name, self._peer, self._claim)

    def _take(self, span: Span, end: int, *, is_reported: bool) -> None:
        store, draft = self._download.store, self._draft
        assert store is not None  # a part is claimed once the manifest is here
        if not store.has(span.piece):
            run = draft.pieces.pieces_of(span.file)
            last = min(end, run.end) - run.first
            entry = draft.files[span.file]
            file_end = min(last * draft.piece_bytes, entry.size)
            data = self._stream.piece(span, file_end, self._moved)
            digest = hashlib.sha256(data).digest()
            self._learn(span.piece, digest)
            self._download.bring(span, data, digest)
        if not is_reported:
            self._unreported += draft.hash_at(span.piece)
        is_late = time.monotonic() - self._reported_at_s >= self._pause_s
        if self._unreported and (
            is_late or len(self._unreported) >= REPORT_PIECES_MAX * HASH_BYTES
        ):
            self._report()

    def _moved(self, size: int) -> None:
        """Count a chunk that has arrived, apply the rate limit, and report to the trackers if that
        is due."""
        self.bytes_read += size
        if self._claim.bytes_s != self._rate:
            self._rate = self._claim.bytes_s
            self._throttle = Throttle(self._rate or None)
        self._holder.got(size)
        self._throttle.wait(size, self._holder.rest)
        self._download.down.wait(size, self._holder.rest)
        is_due = time.monotonic() - self._reported_at_s >= self._claim.lease_s / RENEWALS
        if is_due and (self._unreported or self._holder.stalled_s < 0):
            self._report()

    def _report(self) -> None:
        if self._holder.offered_s is not None:  # they are reported if the claim comes back
            return
        begun_s = time.monotonic()
        with interrupted_by(None):  # a reader that stops still reports what it has read
            claim = self._origin_calls.report_part(
                self._state.name, self._peer, self._claim, self._unreported
            )
        if self._unreported:
            self._holder.alive()
        self._unreported = b""
        self._holder.renewed(claim)
        self._reported_at_s = time.monotonic()
        took_s = self._reported_at_s - begun_s
        self._pause_s = max(REPORT_S, (REPORT_SHARE - 1) * took_s)
