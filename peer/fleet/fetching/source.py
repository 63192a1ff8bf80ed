"""Offers the agent and the store of this host to fetches and to open files.

Every peer imports this module. It loads the code that talks to an agent or reads a store only once
it has found one.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from peer.fleet.agent_socket.location import find_socket
from peer.fleet.fetching.bad_releases import has_halted, warn_of_bad_release
from peer.tasks.foreign import cancelled_after
from peer.transfer.download.downloader import TICK_S
from peer.transfer.download.request import FetchRequest
from peer.transfer.download.time_limits import for_agent
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system.late_imports import LATE_IMPORT

if TYPE_CHECKING:
    from peer.content.manifest import Manifest
    from peer.files.deliveries.local_copy import LocalCopy
    from peer.files.source.scan import Scanned
    from peer.fleet.agent_socket.connection import LocalAgent
    from peer.fleet.fetching.host import Host
    from peer.fleet.fetching.through_agent import AgentFetch
    from peer.fleet.store.store import ContentStore
    from peer.progress import Fetched
    from peer.reading.file_object import SeekableFile, VersionFile
    from peer.trackers import Trackers
    from peer.transfer.download.downloader import Download
    from peer.transfer.download.request import ResolvedRequest

ASK_S: Final = 1.0


class AgentAndStore:
    """Implements :class:`peer.fetching.interfaces.HostSource` and
    :class:`peer.reading.interfaces.HostFiles`, which document the methods.

    ``agent`` is the setting of that name. ``is_limited`` says that the peer has a rate limit, which
    applies only to this process, so the agent must not fetch for it.
    """

    def __init__(self, host: Host, agent: str | None, trackers: Trackers, is_limited: bool) -> None:
        self.host, self._agent = host, agent
        self._trackers, self._is_limited = trackers, is_limited

    def agent(self, answer_s: float = math.inf) -> LocalAgent | None:
        """Return a client of this machine's agent, or None if there is none for this peer."""
        if self._is_limited or (place := find_socket(self._agent)) is None:
            return None
        with LATE_IMPORT:
            from peer.fleet.agent_socket.connection import OptionalAgent
        return OptionalAgent(place, self._trackers.endpoints, answer_s)

    def store_with(self, content: bytes) -> ContentStore | None:
        return self.host.store_with(content)

    # -- whole contents ---------------------------------------------------------------------------

    def transfer(
        self, request: ResolvedRequest, timeout_s: float, direct: Callable[[float], Download]
    ) -> AgentFetch | None:
        """A running agent fetches, unless this process wants to seed, select files, read in order
        or limit its rate. A content that the store has needs no agent. Without trackers, it comes
        from the store in those cases too."""
        options, patience_s = request.options, for_agent(timeout_s)
        by_itself = request.seed or options.include or options.sequential or self._is_limited
        agent = None if by_itself or request.offline else self.agent(patience_s)
        store = None if by_itself and not request.is_local else self.store_with(request.content)
        if agent is None and store is None:
            return None
        with LATE_IMPORT:
            from peer.fleet.agent_socket.health import Sickness
            from peer.fleet.fetching.through_agent import AgentFetch

        answer_s = max(request.left_s or math.inf, TICK_S) / 2
        sickness = None if store is None or request.is_local else self.host.sickness(answer_s)
        if sickness is Sickness.HANGS:
            store = None  # its reads may hang too
        if agent is None and store is None:
            return None
        return AgentFetch(
            agent, request, patience_s, store, direct=direct, records_use=not sickness
        )

    def manifest(self, content: bytes) -> Manifest | None:
        if (store := self.store_with(content)) and (stored := store.find(content)):
            return stored.manifest
        return None

    def find_linked(
        self, request: ResolvedRequest, copy: LocalCopy
    ) -> tuple[Scanned, Fetched] | None:
        with LATE_IMPORT:
            from peer.fleet.store.local.linked import already_linked, looks_linked

        store = self.store_with(request.content)
        if store and (there := already_linked(store, request.content, request.destination)):
            return there
        if request.options.update and looks_linked(request.destination):
            return None  # linking again is cheaper than comparing
        return copy.find()

    def is_stored_time(self, mtime_ns: int) -> bool:
        with LATE_IMPORT:
            from peer.fleet.store.file_times import is_marked
        return is_marked(mtime_ns)

    def path(self, request: ResolvedRequest, timeout_s: float) -> Path:
        with LATE_IMPORT:
            from peer.fleet.fetching.stored_path import stored_path
        return stored_path(self.host, lambda: self.agent(timeout_s), request, timeout_s)

    # -- single files -----------------------------------------------------------------------------

    def open(
        self,
        request: ResolvedRequest,
        path: str,
        timeout_s: float,
        direct: Callable[[float], SeekableFile],
        *,
        on_demand: bool,
    ) -> VersionFile | None:
        content = request.content
        if not request.offline and (agent := self.agent(for_agent(timeout_s))) is not None:
            if request.awaits_edits and self._is_served_in_part(request):
                return None  # only a download of this process shows whether the file is missing
            with LATE_IMPORT:
                from peer.fleet.fetching.agent_file import open_through
            with cancelled_after(request.left_s) as late:
                return open_through(agent, content, path, direct, on_demand=on_demand, late=late)
        store = self.store_with(content) if request.is_local else None
        return None if store is None else _open_stored(store, content, path)

    def _is_served_in_part(self, request: ResolvedRequest) -> bool:
        if not self.host.has(request.content):
            with suppress(P2PError):
                limit_s = min(ASK_S, max(request.left_s or math.inf, TICK_S))
                peers = self._trackers.peers(request.content, deadline_s=limit_s).peers
                return bool(peers) and not any(one.complete for one in peers)
        return False

    def open_for_stream(
        self,
        request: ResolvedRequest,
        path: str,
        timeout_s: float,
        direct: Callable[[float], SeekableFile],
    ) -> VersionFile | None:
        if not request.offline and (agent := self.agent(for_agent(timeout_s))) is not None:
            with LATE_IMPORT:
                from peer.fleet.fetching.agent_file import open_through
            return open_through(agent, request.content, path, direct)
        if (store := self.store_with(request.content)) is not None:
            with suppress(NotFound, OSError):  # it has just left
                return _open_stored(store, request.content, path)
        return None

    def has_halted(self, reference: str, record: FileRecord, deadline: Deadline) -> bool:
        return has_halted(self._trackers, reference, record, deadline)

    def warn_of_bad_release(self, request: FetchRequest, record: FileRecord | None) -> None:
        warn_of_bad_release(self._trackers, request, record)


def _open_stored(store: ContentStore, content: bytes, path: str) -> VersionFile:
    with LATE_IMPORT:
        from peer.fleet.fetching.stored_file import StoredFileReader
        from peer.reading.file_object import VersionFile
    return VersionFile(StoredFileReader(store, content, path))
