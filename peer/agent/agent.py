"""The agent of a host: its composition root.

::

    store = ContentStore(Path("/srv/store"), limit_bytes=200 * 10**9)
    with (
        owned(store.directory) as peer_id,
        Peer(trackers, peer_id=peer_id, agent=False) as peer,
        listening(None) as (_, listener),
        HostAgent(store, peer, peer.client, listener, labels={"gpu": "h200"}),
    ):
        ...                                                     # until the end of the block
"""

from __future__ import annotations

import logging
import math
import socket
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn, Protocol, Self

from peer.agent.bound import BoundNames
from peer.agent.fetches import Fetches
from peer.agent.guard import FORMER_S, TrackerGuard, forget_former, note_holder
from peer.agent.heartbeat import Cloned
from peer.agent.ownership import forget_peer_id
from peer.agent.paths import PlacedPaths
from peer.agent.placements import Placements
from peer.agent.serving import StoreServing
from peer.agent.trackers import AgentTrackers
from peer.agent.watchdog import Watchdog
from peer.boundary import BOUNDARY
from peer.gateways.http.interface import Interface
from peer.gateways.hub.options import MirrorOptions
from peer.node import Peer
from peer.store import ContentStore, Upkeep
from peer.store.local.directory import Readers
from peer.store.local.location import advertised
from peer.transfer.announce.trackers import FileRegistry
from tracker_raft.errors import LocalError
from tracker_raft.http.port import DATA
from tracker_raft.http.thread import HttpThread

if TYPE_CHECKING:
    from peer.gateways.hub.mirror import Mirror

WATCH_S: Final = 1.0
"""Between two looks at what the agent needs."""

_log = logging.getLogger(__name__)


class AgentClient(FileRegistry, AgentTrackers, Protocol):
    """:class:`~tracker_raft.client.TrackerClient` implements it."""


class HostAgent:
    """Serves, fetches and keeps, from its creation until :meth:`close`. A context manager.

    ``store`` and ``peer`` are its own (:func:`~peer.agent.ownership.owned`), and the caller closes
    ``peer`` after it. ``listener``: where programs of this user ask it. With the HTTP port of
    ``peer`` they can do so there too. ``labels``: for placements. ``on_event`` gets lines for
    people. ``paths``: the directory of the placed names; None: in the store. ``readers``: who else
    may read it. ``mirror``: also mirror the Hugging Face Hub.
    """

    mirror: Mirror | None = None

    def __init__(
        self,
        store: ContentStore,
        peer: Peer,
        trackers: AgentClient,
        listener: socket.socket,
        *,
        labels: Mapping[str, str] | None = None,
        on_event: Callable[[str], object] = _log.info,
        paths: Path | None = None,
        readers: Readers | None = None,
        mirror: MirrorOptions | None = None,
    ) -> None:
        with ExitStack() as ends:
            place = Path(listener.getsockname().removesuffix(".new"))  # it was renamed since
            identity = getattr(trackers, "identity", None)
            self._store, self._watchdog = store, Watchdog(store.directory, place, identity)
            peer.own_store(store)
            self.paths = PlacedPaths(store, peer, paths, readers or Readers())
            ends.callback(self.paths.close)
            ends.enter_context(advertised(store.directory, place))
            note_holder(store.directory, peer.id)
            store.guard_by(TrackerGuard(store.directory, trackers))
            peer.listen()
            self._serving = StoreServing(store, peer)
            ends.callback(self._serving.close)
            upkeep = Upkeep(store)
            ends.callback(upkeep.close)
            fetches = Fetches(store, peer, trackers, self._serving, on_event)
            bound = BoundNames(store, peer, on_event)
            self._interface = interface = Interface(peer, store, fetches, trackers, bound)
            self.responder, self.files = interface.responder, interface.files
            ends.callback(interface.close)
            ends.callback(bound.close)
            ends.callback(fetches.close)
            port = HttpThread(listener, interface.answer, BOUNDARY, limits=DATA)
            ends.callback(port.close)
            peer.add_pages(interface.answer_web)
            if mirror is not None:
                # Imported here: it loads urllib3, which other agents may never need.
                from peer.gateways.hub.mirror import Mirror

                parts = peer, store, self._serving, fetches, self.files, self.responder
                self.mirror = Mirror(mirror, *parts, on_event)
                ends.callback(self.mirror.close)
            self._placements = Placements(
                *(peer, store, fetches, trackers, labels or {}, bound),
                None if self.mirror is None else self.mirror.preheat,
                on_assigned=self.paths.assign,
            )
            ends.callback(self._placements.close)
            self._serving.on_gone = self._placements.changed
            store.on_removed = self._removed
            self._watchdog.started()
            self._ends = ends.pop_all()

    def wait(self) -> NoReturn:
        """Block until the agent has lost something that it cannot repair. Raises
        :class:`LocalError`, :class:`Forbidden`, or :class:`Cloned`; after that the store has no
        peer id, and the next agent takes a new one."""
        former_until_s = time.monotonic() + FORMER_S
        while (fatal := self._placements.heartbeat.fatal) is None:
            self._watchdog.check()
            if self._placements.heartbeat.is_failing:
                self._watchdog.check_identity()
            if time.monotonic() >= former_until_s:
                former_until_s = math.inf
                with suppress(LocalError):  # on a full disk the store only stays careful
                    forget_former(self._store.directory)
            time.sleep(WATCH_S)
        if isinstance(fatal, Cloned):
            forget_peer_id(self._store.directory)
        raise fatal

    def _removed(self, content: bytes) -> None:
        """The store is locked, so nothing here uses it."""
        self._interface.removed(content)
        self._serving.look([content])

    def close(self) -> None:
        """Stop fetching, and tell the trackers. What has arrived is kept. Idempotent."""
        self._ends.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()
