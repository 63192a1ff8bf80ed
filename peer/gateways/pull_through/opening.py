"""Chooses where the bytes for one response come from: the store, a fetch, or upstream."""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from typing import Final

from peer.gateways.http.responses import OpenedFile, Unread
from peer.gateways.pull_through import questions
from peer.gateways.pull_through.blob import Blob
from peer.gateways.pull_through.bodies import ArrivingBody, PassedBody, read_upstream, stored_file
from peer.gateways.pull_through.fetch import FileFetch
from peer.gateways.pull_through.files import LARGE_BYTES, BlobFiles
from peer.tasks import Cancel, Scope, interrupted_by, wait_for
from tracker_raft.config import MIB
from tracker_raft.errors import BadRequest, P2PError, Unavailable
from tracker_raft.support.http.messages import Request, part_of

PASSED_SHARE: Final = 16
"""Ranges of a large file come straight from upstream, until they add up to one part in so many. So
a reader of headers and footers fetches no whole files."""
OFFERED_BYTES: Final = MIB // 2
"""The same limit for a file that peers have."""
PASSED_MAX: Final = 10_000
"""Files for which that is counted."""
_RESUMES: Final = re.compile(r"bytes=0*[1-9][0-9]*-")


class Opener:
    """Any thread."""

    def __init__(self, files: BlobFiles, scope: Scope) -> None:
        self._files, self._scope = files, scope
        self._lock = threading.Lock()
        self._passed: dict[bytes, int] = {}

    def for_request(self, request: Request, blob: Blob, tag: str) -> tuple[OpenedFile, bool]:
        """Return what :meth:`open` does for the range of ``request``. ``tag``: the blob's ETag."""
        if request.headers.get("if-range", tag) != tag:
            return self.open(blob, 0, blob.size, resumes=False)
        try:
            start, end = part_of(request.range, blob.size) or (0, blob.size)
        except BadRequest:
            return Unread(blob.size), False  # 416
        resumes = _RESUMES.fullmatch(request.range.strip()) is not None
        return self.open(blob, start, end, resumes=resumes)

    def open(self, blob: Blob, start: int, end: int, *, resumes: bool) -> tuple[OpenedFile, bool]:
        """The body for this range, and whether the caller must get the whole file instead.
        ``resumes``: it has earlier bytes from another response."""
        files = self._files
        with ExitStack() as ends:
            stored = files.hold(blob, ends)
            if stored is None and not resumes and self._passes(blob, end - start):
                with suppress(P2PError):  # then peers may have it
                    chunks = self._read_soon(blob, start, end)
                    return PassedBody(blob.size, chunks), False
            found, kept = stored or files.obtain(blob, ends), ExitStack()
            if isinstance(found, FileFetch):
                is_whole = False
                body: OpenedFile = ArrivingBody(
                    found, blob, start, end, kept, resumes=resumes, hold=files.hold
                )
            else:
                is_whole = resumes and files.sent_wrong(blob)
                body = stored_file(files.store_of(blob), found, kept.close)
            kept.push(ends.pop_all())
        return body, is_whole

    def _passes(self, blob: Blob, count: int) -> bool:
        if not blob.passes_ranges or blob.size <= LARGE_BYTES or self._files.is_fetched(blob):
            return False
        with self._lock:
            total = self._passed[blob.digest] = self._passed.pop(blob.digest, 0) + count
            if len(self._passed) > PASSED_MAX:
                del self._passed[next(iter(self._passed))]
        if total > blob.size // PASSED_SHARE:
            return False
        return total <= OFFERED_BYTES or not self._files.is_offered(blob)

    def _read_soon(self, blob: Blob, start: int, end: int) -> Iterator[bytes]:
        """The first chunk raises :class:`Unavailable` if the upstream is silent."""
        chunks, late = read_upstream(blob, start, end), Cancel(self._scope.cancel)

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
