"""Offers origins to the fetches of one peer.

Every peer imports this module. It loads the code that reads an origin only when a name is not
published, or a version may have one.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from peer.fetching.interfaces import Origin
from peer.origins.known import KnownOrigins
from peer.progress import Fetched, with_seeding
from peer.transfer.download.arriving import Demand
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest, Resolved, ResolvedRequest
from tracker_raft.errors import P2PError
from tracker_raft.support.system.cancel import interrupting
from tracker_raft.support.system.late_imports import LATE_IMPORT

if TYPE_CHECKING:
    from peer.fetching.fetcher import Fetcher
    from peer.files.source.scan import Scanned
    from peer.fleet.fetching.source import AgentAndStore
    from peer.origins.fetching import Read
    from peer.origins.last_resort import LastResort
    from peer.origins.lingering import Lingering
    from peer.tasks import Scope
    from peer.trackers import Trackers
    from peer.transfer.announce.service import SharingService
    from peer.transfer.download.interfaces import FindPeers, PieceSource
    from tracker_raft.origins.client import OriginState
    from tracker_raft.protocol.records import FileRecord

ASK_S: Final = 2.0


class OriginSource:
    """Implements :class:`peer.fetching.interfaces.Origins`, which documents its methods.
    ``allowed`` is the setting ``origins``."""

    def __init__(
        self,
        trackers: Trackers,
        allowed: Sequence[str],
        service: SharingService,
        local: AgentAndStore,
        scope: Scope,
    ) -> None:
        self._trackers, self._service, self._local, self._scope = trackers, service, local, scope
        self.known = KnownOrigins(trackers, allowed, scope)
        self._lingering: Lingering | None = None

    def is_bound(self, request: FetchRequest) -> bool:
        return not request.offline and self._state_of(request.name, ASK_S) is not None

    def origin_of(self, name: str) -> Origin | None:
        state = self._state_of(name, None)
        return None if state is None else Origin(state.url, state.draft, state.sha256)

    def _state_of(self, name: str, deadline_s: float | None) -> OriginState | None:
        with LATE_IMPORT:
            from tracker_raft.origins.reading_client import OriginClient
        with suppress(P2PError):
            return OriginClient(self._trackers).origin(name, deadline_s=deadline_s).origin
        return None

    def resolve(
        self, fetcher: Fetcher, request: FetchRequest, *, only_by_agent: bool = False
    ) -> Resolved | None:
        may_be_bound = not request.offline and "@" not in request.name
        state = self._state_of(request.name, ASK_S) if may_be_bound else None
        if state is None or not state.url:
            return None
        with LATE_IMPORT:
            from peer.origins.bound_names import resolve_bound
        return resolve_bound(
            fetcher, self._local, self.known, request, state, only_by_agent=only_by_agent
        )

    def fetch(self, fetcher: Fetcher, request: FetchRequest) -> Fetched | None:
        with LATE_IMPORT:
            from peer.origins.bound_names import read_to_destination

        if (read := read_to_destination(fetcher, request)) is None:
            return None
        if request.seed:
            with fetcher.work.interruptible_call():
                self.publish(request.name, read, read.scanned(), request.on_withdrawn)
        fetched = replace(read.fetched, record=self._published(fetcher, request, read.fetched))
        seeding = fetcher.seeds.of_peer(fetched.content) if request.seed else None
        return with_seeding(fetched, seeding)

    def _published(
        self, fetcher: Fetcher, request: FetchRequest, read: Fetched
    ) -> FileRecord | None:
        """Return the version of what was read at an origin, or None if it is not published."""
        with suppress(P2PError):
            record = self._trackers.lookup(request.name, deadline_s=ASK_S)
            if record.content == read.content:
                return fetcher.resolver.verified(record, request.name, request.signed_by)
        return None

    def last_resort(
        self, request: ResolvedRequest, source: PieceSource | None, find: FindPeers
    ) -> LastResort | None:
        hashed = (one for one in self.known.records() if one.content == request.content)
        record = next(hashed, request.record)
        if not (record.origin if record else isinstance(source, Demand)):
            return None
        with LATE_IMPORT:
            from peer.origins.last_resort import LastResort

        own = self._local.host.own
        store = None if own is None else own.directory
        place = store if request.options.only_manifest else request.destination.parent
        is_unpublished = record is not None and not record.version  # so it has no swarm
        return LastResort(self.known, record, tuple if is_unpublished else find, place)

    def publish(
        self, name: str, read: Read, scanned: Scanned, on_withdrawn: Callable[[str], object] | None
    ) -> None:
        """Serve and publish what was read."""
        with LATE_IMPORT:
            from peer.origins.lingering import Lingering
            from peer.origins.publishing import publish_read
        if self._lingering is None:
            self._lingering = Lingering(self._service, self._trackers, self._scope)
        publish_read(
            self._trackers, self._service, self._lingering, name, read, scanned, on_withdrawn
        )

    def stop_serving(self) -> None:
        """Stop serving the drafts of what was read."""
        if self._lingering is not None:
            self._lingering.close()


def first_bound(fetcher: Fetcher, names: Sequence[str]) -> Resolved | None:
    """Read the first of ``names`` that is bound to an origin, and return what it has."""
    requests = (FetchRequest(one, DownloadOptions(), cancel=interrupting()) for one in names)
    found = (fetcher.bound_names.resolve(fetcher, one) for one in requests)
    return None if fetcher.sources.is_offline else next(filter(None, found), None)
