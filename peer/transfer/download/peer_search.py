"""The loop of a download that talks to the trackers: it looks for peers and announces this one.

Trackers that are away cost the download nothing but further peers. A download asks once, and again
only while it lacks peers, or after a long pause. If it seems to be the first of its zone, it joins
the swarm and asks again before it dials (:mod:`peer.transfer.swarm.zone_order`).
"""

from __future__ import annotations

import math
from concurrent.futures import wait

from peer.limits import PeerLimits
from peer.support.boundary import BOUNDARY
from peer.tasks import Loop, Scope, interrupted_by
from peer.tasks.foreign import call_aside
from peer.transfer.download.connection_owner import ConnectionOwner
from peer.transfer.download.connections import DownloadConnections
from peer.transfer.download.interfaces import FindPeers, SomePeers
from peer.transfer.download.neighbours import Neighbours
from peer.transfer.download.partial_service import PartialService
from peer.transfer.download.peer_table import Outlook
from peer.transfer.swarm.budget import ANSWER_S
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import PeerRecord
from tracker_raft.support.backoff import backoff_s

SERVED_INTERVALS = 4
"""A download that has enough peers asks for more after this many of its longest intervals."""
REPEATS_PER_STALL = 3
"""However many downloads share the budget, each may ask this often within its stall time-out."""
SERVED_PER_S, SHORT_PER_S = 100, 500
"""How often a second all downloads of one swarm ask together, if they have enough peers, and if
they have too few. A tracker answers about a thousand such requests a second."""
SERVED_PAUSE_MAX_S = 120.0


def served_pause_s(interval_s: float, swarm_size: int) -> float:
    """Return the time after which a download that has enough peers asks for more."""
    return max(SERVED_INTERVALS * interval_s, min(swarm_size / SERVED_PER_S, SERVED_PAUSE_MAX_S))


class PeerSearch:
    """Asks the trackers for peers and announces the download, from :meth:`start` until ``scope`` is
    cancelled."""

    def __init__(
        self,
        scope: Scope,
        task: ConnectionOwner,
        connections: DownloadConnections,
        find_peers: FindPeers,
        service: PartialService,
        neighbours: Neighbours | None,
        limits: PeerLimits,
    ) -> None:
        self._scope = scope
        self._task = task
        self._connections = connections
        self._peers = connections.peers
        self._find_peers = find_peers
        self._service = service
        self._neighbours = neighbours
        self._limits = limits
        self.trouble = ""
        """The reason why the last request for peers failed, or "" if it succeeded."""
        self.asked_at_s = -1.0
        """The start time of the last request for peers that the trackers answered."""
        self._idle: Loop | None = None
        """The search loop while it sleeps, and otherwise None. The lock of the download guards
        it."""
        self._loop: Loop
        self.has_asked = False
        """Whether the first request for peers has ended."""
        self.is_held_back = False
        """Whether the first request for peers waits for those of other downloads."""
        self._retries = self._swarm_size = 0
        self._repeat_at_s: float | None = None
        """The time that the budget has reserved for the next request."""
        self._announce_at_s = 0.0
        """The earliest time at which a new piece causes another attempt after a failed
        announcement."""

    def start(self) -> None:
        """Start looking for peers in the background. Raises what :meth:`Scope.every` raises."""
        self._loop = self._scope.every("fetch-find", self._step, first_s=None)
        self._loop.wake()

    def wake(self) -> None:
        """Wake the search loop if it has work to do. The caller holds the download's lock."""
        if self._idle is not None and self._has_work(self._scope.now_s()):
            self._idle.wake()
            self._idle = None

    def _step(self, now_s: float) -> float:
        task = self._task
        with task.changed:
            self._idle = None
        min_s = task.swarm.tuning.ask_interval_min_s
        interval_s = backoff_s(self._retries, min_s, self._limits.ask_interval_s)
        if self.has_asked and (self._can_announce() or self._is_among_others()):
            self._announce_at_s = now_s + interval_s
            call_aside(self._scope, "fetch-announce", self._service.announce)
        # Each answer names a part of a large swarm, and no known peer has sent anything.
        self._retries += not (self._is_due(now_s) and self._ask(now_s))
        with task.changed:
            wants_network = self._peers.wants_network
        if wants_network and not task.stopped:
            self._take_turn()
        with task.changed:
            wants_place = self._peers.wants_place = self._peers.may_be_importer(self._scope.now_s())
        if wants_place and not task.stopped:
            self._find_place()
        with task.changed:
            task.changed.notify_all()
            self._idle = self._loop
            self.wake()
        return min(interval_s, (self._repeat_at_s or math.inf) - now_s)

    def _is_due(self, now_s: float) -> bool:
        """Return whether to ask for peers now."""
        if not self.has_asked:
            return True
        if self._repeat_at_s is None and self._wants_answer(now_s):
            wait_max_s = self._limits.stall_timeout_s / REPEATS_PER_STALL
            self._repeat_at_s = now_s + self._task.pool.repeat_in_s(wait_max_s)
        if self._repeat_at_s is None or now_s < self._repeat_at_s:
            return False
        self._repeat_at_s = None
        return True

    def _wants_answer(self, now_s: float) -> bool:
        task, since_s = self._task, now_s - self.asked_at_s
        if task.tls is not None and task.tls.tickets.is_due(task.content):
            return True
        if since_s >= served_pause_s(self._limits.ask_interval_s, self._swarm_size):
            return True
        with task.changed:
            if self._peers.is_idle:
                return False
            outlook = self._peers.outlook(now_s)
            is_short = self._peers.lacks_peers or outlook is Outlook.BUSY
        # An answer is worth no more than the dials that it allows, so a slow host asks less often.
        pause_s = task.pool.budget.patience_s(now_s) - ANSWER_S
        if self._swarm_size > SHORT_PER_S:
            pause_s = max(pause_s, self._swarm_size / SHORT_PER_S)
        return outlook is Outlook.NOTHING or (is_short and since_s >= pause_s)

    def _ask(self, started_s: float) -> bool:
        """Ask the trackers for peers. Return whether asking again soon may find more."""
        try:
            self.is_held_back = not self.has_asked
            with self._task.pool.asking(self._scope.cancel):
                self.is_held_back = False
                records = call_aside(self._scope, "fetch-ask", self._find)
            trouble = ""
        except P2PError as error:
            records, trouble = [], str(error)
        with self._task.changed:
            if self._task.stopped:
                return False  # the interruption is no trouble of the trackers
            self.trouble, self.has_asked = trouble, True
            self._peers.listed, self._peers.hears_trackers = self._swarm_size, not trouble
            if not trouble:
                self.asked_at_s = started_s
            return self._peers.add(records) and not self._connections.payload_bytes

    def _find_place(self) -> None:
        """Join the swarm, and learn who has joined before. Trackers without a leader cost one
        patience."""

        def join() -> None:
            with interrupted_by(self._scope.cancel):
                self._service.announce()

        try:
            if self._service.can_be_reached:
                patience_s = self._task.pool.budget.patience_s(self._scope.now_s())
                wait([self._scope.spawn("fetch-announce", join, abandon=True)], patience_s)
                self._ask(self._scope.now_s())
        finally:
            with self._task.changed:
                self._peers.order.has_tried, self._peers.wants_place = True, False

    def _find(self) -> list[PeerRecord]:
        try:
            found = self._find_peers()
            self._swarm_size = found.total if isinstance(found, SomePeers) else 0
            return list(found)
        except P2PError:
            raise
        except Exception as error:  # what trackers say ends no download
            raise BOUNDARY.met("asking trackers for peers", error) from error

    def _take_turn(self) -> None:
        """Use the network, or learn which process of this machine does."""
        holder = self._neighbours.take() if self._neighbours is not None else None
        with self._task.changed:
            if holder is None:
                self._peers.uses_network = True
            else:
                self._peers.learn_from_peer(holder, named_locally=True)
            self._peers.relies_on_zone = holder is None

    def _has_work(self, now_s: float) -> bool:
        if self._peers.wants_place or (self._can_announce() and now_s >= self._announce_at_s):
            return True
        neighbours = self._neighbours
        return not self._peers.uses_network and neighbours is not None and neighbours.left_alone

    def _is_among_others(self) -> bool:
        """Return whether to announce a download that has no piece yet, so that other peers are
        already connected when its first piece arrives."""
        with self._task.changed:
            known = self._peers.uses_network and len(self._peers) > 0
        return known and self._is_worth_announcing()

    def _can_announce(self) -> bool:
        """Return whether there is something to serve that the trackers do not know of."""
        task = self._task
        return (
            self._is_worth_announcing()
            and task.store is not None
            and (task.swarm.bytes_verified > 0 or task.store.served.count > 0)
        )

    def _is_worth_announcing(self) -> bool:
        return not self._service.is_announced and self._task.is_worth_announcing
