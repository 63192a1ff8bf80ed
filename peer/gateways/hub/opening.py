"""Chooses where the bytes for one response come from: the store, a fetch, or the Hub."""

from __future__ import annotations

import threading
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final

from peer.gateways.http.responses import OpenedFile
from peer.gateways.hub.bodies import ArrivingBody, PassedBody, stored_file
from peer.gateways.hub.fetch import FileFetch
from peer.gateways.hub.files import LARGE_BYTES, HubFiles
from peer.gateways.hub.listing import HubFile, Revision
from peer.gateways.hub.upstream import Hub
from tracker_raft.config import MIB
from tracker_raft.errors import P2PError

PASSED_SHARE: Final = 16
"""Ranges of a large file come straight from the Hub, until they add up to one part in so many. So a
reader of headers and footers fetches no whole files."""
OFFERED_BYTES: Final = MIB // 2
"""The same limit for a file that peers have."""
PASSED_MAX: Final = 10_000
"""Files for which that is counted."""


class Opener:
    """Any thread."""

    def __init__(self, hub: Hub, files: HubFiles) -> None:
        self._hub, self._files = hub, files
        self._lock = threading.Lock()
        self._passed: dict[bytes, int] = {}

    def open(
        self, revision: Revision, file: HubFile, start: int, end: int, *, resumes: bool
    ) -> tuple[OpenedFile, bool]:
        """The body for this range, and whether the caller must get the whole file instead.
        ``resumes``: it has earlier bytes from another response."""
        files = self._files
        with ExitStack() as ends:
            stored = files.hold(revision, file, ends)
            if stored is None and not resumes and self._passes(revision, file, end - start):
                with suppress(P2PError):  # then peers may have it
                    chunks = self._hub.read_soon(revision, file, start, end)
                    return PassedBody(file.size, chunks), False
            found, kept = stored or files.obtain(revision, file, ends), ExitStack()
            if isinstance(found, FileFetch):
                at_hub, is_whole = partial(self._hub.read, revision, file), False
                body: OpenedFile = ArrivingBody(found, start, end, at_hub, kept, resumes=resumes)
            else:
                is_whole = resumes and files.sent_wrong(file)
                body = stored_file(files.store_of(revision), found, kept.close)
            kept.push(ends.pop_all())
        return body, is_whole

    def _passes(self, revision: Revision, file: HubFile, count: int) -> bool:
        if file.size <= LARGE_BYTES or self._files.is_fetched(revision, file):
            return False
        with self._lock:
            total = self._passed[file.digest] = self._passed.pop(file.digest, 0) + count
            if len(self._passed) > PASSED_MAX:
                del self._passed[next(iter(self._passed))]
        if total > file.size // PASSED_SHARE:
            return False
        return total <= OFFERED_BYTES or not self._files.is_offered(revision, file)
