"""Gets the manifests for a listing of several names. A name without a source delays it little."""

from __future__ import annotations

from collections.abc import Iterable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Final

from peer.reading.index import Index
from peer.reading.reader import Reader
from peer.tasks import Scope, result_of, wait_for
from peer.trackers import Trackers
from peer.transfer.download.downloader import DownloadOptions, NoSource
from peer.transfer.download.request import FetchRequest
from tracker_raft.errors import Busy
from tracker_raft.protocol.commands import Level

STALL_S: Final = 5.0
"""How long a listing waits for a manifest whose peers send nothing."""
SLOW_S: Final = 0.5
"""If a manifest takes longer than this, the following ones are requested too, so that the waits
overlap."""
AHEAD_MAX: Final = 64
"""The most manifests that are requested ahead when one is slow."""


class Manifests:
    """Fetches the manifests that one listing request needs. Only that request's thread may use
    it."""

    def __init__(self, reader: Reader, trackers: Trackers, scope: Scope) -> None:
        self._reader, self._trackers, self._scope = reader, trackers, scope
        self._probes: dict[bytes, Future[None]] = {}

    def index(self, content: bytes, following: Iterable[bytes]) -> Index:
        """Return the file index of ``content``, or raise :class:`NoSource`. ``following`` has the
        content ids that the listing may need next, which are prefetched if this one is slow."""
        is_new = content not in self._probes
        if is_new:
            self._begin(content)
        probe, cancel = self._probes[content], self._scope.cancel
        if is_new and not wait_for([probe], cancel, SLOW_S):
            with suppress(Busy):  # without further threads, each content waits for its turn
                for one in islice((one for one in following if one not in self._probes), AHEAD_MAX):
                    self._begin(one)
        result_of(probe, cancel)
        return self._index(content)

    def _begin(self, content: bytes) -> None:
        self._probes[content] = self._scope.spawn("s3-manifest", partial(self._probe, content))

    def _probe(self, content: bytes) -> None:
        """Fetch the manifest of ``content`` into the reader's cache, or raise :class:`NoSource`.
        Nothing is returned, because the reader limits how many indexes stay in memory."""
        level = Level.LINEARIZABLE  # a follower may not yet know the peer of a new version
        is_here = self._reader.is_here(content)
        if not is_here and not self._trackers.peers(content, limit=1, level=level).total:
            raise NoSource("the trackers know no peer that has it")
        self._index(content)

    def _index(self, content: bytes) -> Index:
        request = FetchRequest(
            content.hex(), DownloadOptions(), stall_timeout_s=STALL_S, cancel=self._scope.cancel
        )
        return self._reader.index(content, request)
