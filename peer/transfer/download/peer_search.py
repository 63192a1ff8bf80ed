"""The thread of a download that talks to the trackers: it looks for peers and announces this one.

Trackers that are away cost the download nothing but further peers.
"""

from __future__ import annotations

import threading
import time

from peer.boundary import BOUNDARY
from peer.transfer.download.connections import DownloadConnections
from peer.transfer.download.interfaces import FindPeers
from peer.transfer.download.neighbours import Neighbours
from peer.transfer.download.partial_service import PartialService
from peer.transfer.download.task import Task
from tracker_raft.backoff import backoff_s
from tracker_raft.errors import P2PError

ASK_INTERVAL_MIN_S = 0.1
"""First pause between two requests for peers; it doubles up to ``PeerLimits.ask_interval_s``."""


class PeerSearch:
    """From :meth:`start` until the task has stopped."""

    def __init__(
        self,
        task: Task,
        connections: DownloadConnections,
        find_peers: FindPeers,
        service: PartialService,
        neighbours: Neighbours | None,
        ask_interval_s: float,
    ) -> None:
        self._task = task
        self._connections = connections
        self._peers = connections.peers
        self._find_peers = find_peers
        self._service = service
        self._neighbours = neighbours
        self._ask_interval_s = ask_interval_s
        self.trouble = ""
        """Why the last request for peers failed; empty: it did not."""
        self.asked_at_s = -1.0
        """When the last request that was answered began."""
        self._thread = threading.Thread(target=self._run, name="fetch-find", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def join(self, timeout_s: float) -> None:
        """The thread may be waiting for a tracker that is away; it holds nothing."""
        self._thread.join(timeout_s)

    def _run(self) -> None:
        task, retries = self._task, 0
        min_s = task.swarm.former.get("ask_interval_min_s", ASK_INTERVAL_MIN_S)
        while not task.stopped:
            more = self._ask()
            with task.changed:
                wants_network = self._peers.wants_network
            if wants_network:
                self._take_turn()
            with task.changed:
                task.changed.notify_all()
                interval_s = backoff_s(retries, min_s, self._ask_interval_s)
                task.changed.wait_for(self._has_work, interval_s)
                # Each answer names a part of a large swarm, and no known peer has sent anything.
                retries += not more
            if not task.stopped and (self._can_announce() or self._is_among_others()):
                self._service.announce()

    def _ask(self) -> bool:
        """Ask the trackers; whether there may be more peers to find at once."""
        started_s = time.monotonic()
        try:
            records, trouble = list(self._find_peers()), ""
        except P2PError as error:
            records, trouble = [], str(error)
        except Exception as error:  # noqa: BLE001  # what trackers say ends no download
            records, trouble = [], str(BOUNDARY.met("asking trackers for peers", error))
        with self._task.changed:
            self.trouble = trouble
            if not trouble:
                self.asked_at_s = started_s
            return self._peers.add(records) and not self._connections.payload_bytes

    def _take_turn(self) -> None:
        """Use the network, or learn which process of this machine does."""
        holder = self._neighbours.take() if self._neighbours is not None else None
        with self._task.changed:
            if holder is None:
                self._peers.uses_network = True
            else:
                self._peers.learn_from_peer(holder, named_locally=True)

    def _has_work(self) -> bool:
        if self._task.stopped or self._can_announce():
            return True
        neighbours = self._neighbours
        return not self._peers.uses_network and neighbours is not None and neighbours.left_alone

    def _is_among_others(self) -> bool:
        """Whether a download that has nothing yet should be known: then others are connected to it
        when its first piece arrives."""
        with self._task.changed:
            known = self._peers.uses_network and len(self._peers) > 0
        return known and not self._service.is_announced

    def _can_announce(self) -> bool:
        """Whether there is something to serve that the trackers do not know of."""
        task = self._task
        return (
            not self._service.is_announced
            and task.store is not None
            and task.swarm.bytes_verified > 0
        )
