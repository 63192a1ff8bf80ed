"""Gets the manifests for a listing of several names. A name without a source fails it soon."""

from __future__ import annotations

from typing import Final

from peer.gateways.reader import AgentReader
from peer.reading.index import Index
from peer.tasks import Scope
from peer.trackers import Trackers
from peer.transfer.download.errors import NoSource
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest
from tracker_raft.protocol.operation import Level

STALL_S: Final = 5.0
"""How long a listing waits for a manifest whose peers send nothing."""


class Manifests:
    def __init__(self, reader: AgentReader, trackers: Trackers, scope: Scope) -> None:
        self._reader, self._trackers, self._scope = reader, trackers, scope

    def index(self, content: bytes) -> Index:
        """Return the file index of ``content``, or raise :class:`NoSource`."""
        level = Level.LINEARIZABLE  # a follower may not yet know the peer of a new version
        is_here = self._reader.is_here(content)
        if not is_here and not self._trackers.peers(content, limit=1, level=level).total:
            raise NoSource("the trackers know no peer that has it")
        request = FetchRequest(
            content.hex(), DownloadOptions(), stall_timeout_s=STALL_S, cancel=self._scope.cancel
        )
        return self._reader.index(content, request)
