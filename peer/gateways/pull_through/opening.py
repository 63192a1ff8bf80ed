"""Chooses where the bytes for one response come from: the store, a fetch, or upstream."""

from __future__ import annotations

import re
import threading
from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Final

from peer.fleet.store.room import NoRoom
from peer.gateways.http.responses import OpenedFile, Unread
from peer.gateways.pull_through import questions
from peer.gateways.pull_through.blob import Blob, WrongBytes, is_of_registry
from peer.gateways.pull_through.bodies import ArrivingBody, PassedBody, read_upstream, stored_file
from peer.gateways.pull_through.fetch import FileFetch
from peer.gateways.pull_through.files import LARGE_BYTES, BlobFiles
from peer.gateways.pull_through.unstored import OrUnstored
from peer.origins.checking import new_hashes
from peer.tasks import Cancel, Scope, interrupted_by, wait_for
from tracker_raft.config import MIB
from tracker_raft.errors import BadRequest, P2PError, Unavailable
from tracker_raft.support.bounded import put_newest
from tracker_raft.support.http.messages import Request, part_of

PASSED_SHARE: Final = 16
"""Ranges of a large file come straight from upstream until they add up to its size divided by this
number. So a reader of headers and footers fetches no whole files."""
OFFERED_BYTES: Final = MIB // 2
"""The most bytes of ranges that come straight from upstream for a file that peers have."""
PASSED_MAX: Final = 10_000
"""The most files for which the mirror counts the bytes that came straight from upstream."""
_RESUMES: Final = re.compile(r"bytes=0*[1-9][0-9]*-")


class Opener:
    """Opens the response body for a blob, from the store, a fetch or upstream. Any thread may use
    it."""

    def __init__(self, files: BlobFiles, scope: Scope) -> None:
        self._files, self._scope, self.meter = files, scope, files.meter
        self._lock = threading.Lock()
        self._passed: dict[bytes, int] = {}
        self._wrong = questions.Recent(PASSED_MAX, scope.now_s)
        """Why a blob that was not stored has failed, by title."""

    def for_request(self, request: Request, blob: Blob, tag: str) -> tuple[OpenedFile, bool]:
        """Open the range of ``blob`` that ``request`` asks for, and return the same pair as
        :meth:`open`. ``tag`` is the blob's ETag."""
        if request.headers.get("if-range", tag) != tag:
            return self.open(blob, 0, blob.size, resumes=False)
        try:
            start, end = part_of(request.range, blob.size) or (0, blob.size)
        except BadRequest:
            return Unread(blob.size), False  # 416
        resumes = _RESUMES.fullmatch(request.range.strip()) is not None
        return self.open(blob, start, end, resumes=resumes)

    def open(self, blob: Blob, start: int, end: int, *, resumes: bool) -> tuple[OpenedFile, bool]:
        """Return the body for a range of ``blob``, and whether the caller must get the whole file
        instead. ``resumes`` says that the caller has earlier bytes from another response."""
        files = self._files
        with ExitStack() as ends:
            stored = files.hold(blob, ends)
            if stored is None and not resumes and self._passes(blob, end - start):
                with suppress(P2PError):  # then peers may have it
                    chunks = self._read_soon(blob, start, end)
                    return PassedBody(blob.size, chunks), False
            if stored is None and (why := self._wrong.recall(blob.title, "")):
                raise WrongBytes(why)
            found, kept = stored or files.obtain(blob, ends), ExitStack()
            if isinstance(found, FileFetch):
                is_whole = False
                # Without room it passes through, because podman and the Hub's clients do not fall
                # back. Only a whole blob can be checked, or replace bytes that may be wrong.
                is_doubted = resumes and blob.passes_ranges and files.sent_wrong(blob)
                may_pass = end - start == blob.size or (blob.passes_ranges and not is_doubted)
                try:
                    body: OpenedFile = ArrivingBody(
                        found,
                        blob,
                        start,
                        end,
                        kept,
                        resumes=resumes,
                        hold=files.hold,
                        is_crowded=partial(files.wants_other_layers, blob),
                    )
                except NoRoom:
                    if is_doubted:
                        return self._unstored(blob, 0, blob.size), True
                    if not may_pass:
                        raise
                    return self._unstored(blob, start, end), False
                if may_pass:
                    body = OrUnstored(body, start, partial(self._unstored, blob, start, end))
            else:
                files.meter.counters.mirrored.add("store", end - start)
                is_whole = resumes and files.sent_wrong(blob)
                body = stored_file(files.store_of(blob), found, kept.close)
            kept.push(ends.pop_all())
        return body, is_whole

    def _unstored(self, blob: Blob, start: int, end: int) -> OpenedFile:
        """Return the body for a range of a blob that does not fit into the store."""
        try:
            if end - start == blob.size:
                return PassedBody(blob.size, self._read_checked(blob))
            return PassedBody(blob.size, self._read_soon(blob, start, end))
        except P2PError as error:
            raise blob.upstream.refusal(error) from None

    def _read_checked(self, blob: Blob) -> Iterator[bytes]:
        """Yield the blob from upstream. Verify the hash of the
        whole blob before the last chunk."""
        wholes = new_hashes(len(blob.digest), blob.size)[: 2 if blob.may_be_git_id else 1]
        left, last = blob.size, b""
        with closing(self._read_soon(blob, 0, blob.size)) as chunks:
            for chunk in chunks:
                for whole in wholes:
                    whole.update(chunk)
                if (left := left - len(chunk)) > 0:
                    yield chunk
                else:
                    last += chunk
        if all(whole.digest() != blob.digest for whole in wholes):
            why = (
                f"{blob.upstream.name} sent bytes with the hash {wholes[0].hexdigest()} for "
                f"{blob.title}. Try again"
            )
            if is_of_registry(blob.repository):
                why += ", and push the image again if that fails"
            else:
                self._files.note_sent_wrong(blob)
            self._wrong.keep(blob.title, "", why, blob.failed_s)
            raise WrongBytes(why)
        yield last

    def _passes(self, blob: Blob, count: int) -> bool:
        if not blob.passes_ranges or blob.size <= LARGE_BYTES or self._files.is_fetched(blob):
            return False
        with self._lock:
            total = self._passed.get(blob.digest, 0) + count
            put_newest(self._passed, blob.digest, total, PASSED_MAX)
        if total > blob.size // PASSED_SHARE:
            return False
        return total <= OFFERED_BYTES or not self._files.is_offered(blob)

    def _read_soon(self, blob: Blob, start: int, end: int) -> Generator[bytes]:
        """Yield a range of the blob from upstream. Raise :class:`Unavailable` if the first chunk
        does not arrive in time."""
        chunks, late = (
            read_upstream(blob, start, end, self._files.meter),
            Cancel(self._scope.cancel),
        )

        def begin() -> bytes:
            with interrupted_by(late):
                return next(chunks, b"")

        first = self._scope.spawn("mirror-range", begin, abandon=True)
        is_silent = blob.upstream.is_silent()
        if not wait_for([first], late, questions.BRIEF_S if is_silent else questions.PATIENCE_S):
            late.set()
            raise Unavailable(f"{blob.upstream.name} does not answer in time; try again later")
        if chunk := first.result():
            try:
                yield chunk
                yield from chunks
            finally:
                if hasattr(chunks, "close"):
                    chunks.close()
