"""The core of an agent: loops of one scope, without a socket, a thread or a clock of their own.

The simulation runs it as it is, on a virtual clock and a disk that fails.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress

from peer.agent.assignments import AssignmentWatch
from peer.agent.copy_reports import CopyReports
from peer.agent.fetches import Fetches
from peer.agent.guard import FORMER_S, TrackerGuard, forget_former, note_holder
from peer.agent.heartbeat import Heartbeat
from peer.agent.interfaces import Origins, Transfers
from peer.agent.paths import PlacedPaths
from peer.agent.reconciler import Parts, Reconciler
from peer.agent.serving import StoreServing
from peer.agent.stalls import Stalls
from peer.agent.switch_commands import SwitchCommands
from peer.agent.switch_steps import SwitchSteps
from peer.agent.switches import Switches
from peer.store import ContentStore
from peer.store.local.journal import Journal
from peer.tasks import Scope
from peer.trackers import Trackers
from tracker_raft.errors import LocalError, P2PError

_log = logging.getLogger(__name__)


class AgentCore:
    """Has in ``store`` what the trackers assign to ``peer_id``, from :meth:`start` until
    :meth:`close`. Raises :class:`LocalError` if the store cannot take note of a new peer id, or
    its journal cannot be read.

    ``labels``: for placements. ``on_event`` gets lines for people. ``host`` and ``run`` default to
    the name of this host and a random number. ``commands`` run when placed names switch.
    """

    def __init__(
        self,
        scope: Scope,
        store: ContentStore,
        trackers: Trackers,
        transfers: Transfers,
        paths: PlacedPaths,
        *,
        peer_id: str,
        labels: Mapping[str, str] | None = None,
        on_event: Callable[[str], object] = _log.info,
        host: str | None = None,
        run: int | None = None,
        commands: SwitchCommands | None = None,
    ) -> None:
        self._journal, self._commands = Journal(store.directory, store.disk), commands
        note_holder(store.directory, peer_id, store.disk)
        store.guard_by(TrackerGuard(store.directory, trackers, store.disk))
        self.on_removed: Callable[[bytes], object] = lambda content: None
        """Called with each content that leaves the store, while that is locked."""
        self._store, self._trackers, self._transfers = store, trackers, transfers
        self._paths, self._peer, self._on_event = paths, peer_id, on_event
        self._scope = scope.child()
        self.serving = StoreServing(self._scope, store, transfers)
        self.fetches = Fetches(self._scope, store, trackers, transfers, self.serving, on_event)
        self.heartbeat = Heartbeat(
            self._scope, peer_id, trackers, labels or {}, store.limit_bytes, host=host, run=run
        )

    @property
    def fatal(self) -> P2PError | None:
        """Why it can never report again."""
        return self.heartbeat.fatal

    def start(self, bound: Origins | None = None, repos: Origins | None = None) -> None:
        """``bound`` reads the placed names that are at their origins, ``repos`` the placed
        repositories of the Hub."""
        scope, store, trackers, heartbeat = self._scope, self._store, self._trackers, self.heartbeat
        transfers, serving, paths = self._transfers, self.serving, self._paths
        copies = CopyReports(scope, self._peer, store, trackers, transfers, serving)
        journal, commands, on_event = self._journal, self._commands, self._on_event
        steps = SwitchSteps(
            scope, self._peer, trackers, heartbeat, paths, journal, commands, on_event
        )
        switches = Switches(scope, paths, journal, commands, steps, on_event)
        parts = Parts(
            store, trackers, paths, self.fetches, serving, heartbeat, copies, switches, bound, repos
        )
        reconciler = Reconciler(scope, parts, on_event)
        watch = AssignmentWatch(
            scope,
            self._peer,
            trackers,
            transfers,
            heartbeat,
            on_assigned=reconciler.assign,
            on_revision=copies.seen,
            runs_none=steps.running.runs_none,
        )

        def removed(content: bytes) -> None:
            self.on_removed(content)
            serving.look([content])
            reconciler.changed()

        store.on_removed = removed
        serving.on_served = copies.changed
        serving.on_obstacle = copies.on_obstacle = paths.on_change = reconciler.changed
        switches.on_change = reconciler.changed
        for origins in filter(None, (bound, repos)):
            origins.on_change = reconciler.changed
        with suppress(LocalError):  # the reconciler reports a store that cannot be read
            heartbeat.store_bytes = store.used_bytes()
        Stalls(scope, self._peer, store, trackers, transfers, heartbeat, copies)
        scope.every("agent-paths", paths.tend)
        scope.every("agent-former", self._forget_former, first_s=FORMER_S)
        serving.look()
        reconciler.changed()
        heartbeat.start(on_heard=watch.loop.wake)

    def _forget_former(self, _now_s: float) -> None:
        """Until this succeeds, the store only stays careful."""
        forget_former(self._store.directory, self._store.disk)

    def close(self) -> None:
        """Stop, and tell the trackers. What has arrived is kept. Idempotent."""
        self._scope.close()
        self.heartbeat.stop()
