"""Builds the parts of an agent, and starts their loops.

The simulation must run the same code as a real host, on a virtual clock and a disk that fails. So
the core opens no socket, starts no thread and reads no clock itself. It receives a scope, a store,
the trackers and the transfers from its caller.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

from peer.fleet.agent.assignments import AssignmentWatch
from peer.fleet.agent.copy_reports import GAP_S, CopyReports
from peer.fleet.agent.courses import Courses
from peer.fleet.agent.fetches import Fetches
from peer.fleet.agent.guard import FORMER_S, RefusingGuard, TrackerGuard, forget_former, note_holder
from peer.fleet.agent.heartbeat import Heartbeat
from peer.fleet.agent.interfaces import Origins, Transfers
from peer.fleet.agent.paths import PlacedPaths
from peer.fleet.agent.reconciler import Parts, Reconciler
from peer.fleet.agent.serving import StoreServing
from peer.fleet.agent.stalls import Stalls
from peer.fleet.agent.switch_commands import SwitchCommands
from peer.fleet.agent.switch_steps import SwitchSteps
from peer.fleet.agent.switches import Switches
from peer.fleet.agent.switching import Witnesses
from peer.fleet.agent.tending import Tending
from peer.fleet.agent.wakeups import Wakeups
from peer.fleet.store.local.journal import Journal
from peer.fleet.store.store import ContentStore
from peer.fleet.store.watch import StoreWatch
from peer.tasks import Scope
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import LocalError, P2PError

PUT_GAP_S: Final = 0.5
"""The copies of puts count before they are reported, so many can share a report."""

_log = logging.getLogger(__name__)


class AgentCore:
    """Keeps in ``store`` what the trackers assign to ``peer_id``, from :meth:`start` until
    :meth:`close`.

    Placements select hosts by their ``labels``. ``on_event`` receives log lines for people.
    ``host`` defaults to the name of this host, and ``run`` to a new number for this start.
    ``commands`` run when placed names switch, and ``witnesses`` say what the servers do in between.
    With ``instance_of``, the agent takes only the versions of that :class:`peer.Store`, and evicts
    nothing for room.

    Raises :class:`LocalError` if the store cannot record a new peer id, or if its journal cannot be
    read.
    """

    def __init__(
        self,
        scope: Scope,
        store: ContentStore,
        trackers: TrackerClient,
        transfers: Transfers,
        paths: PlacedPaths,
        *,
        peer_id: str,
        labels: Mapping[str, str] | None = None,
        on_event: Callable[[str], object] = _log.info,
        host: str | None = None,
        run: int | None = None,
        commands: SwitchCommands | None = None,
        witnesses: Witnesses | None = None,
        instance_of: str = "",
    ) -> None:
        self._witnesses = witnesses
        self._gap_s = PUT_GAP_S if instance_of else GAP_S
        self.journal, self._commands = Journal(store.directory, store.disk), commands
        note_holder(store.directory, peer_id, store.disk)
        guard: TrackerGuard | RefusingGuard = TrackerGuard(store.directory, trackers, store.disk)
        if instance_of:
            guard = RefusingGuard(store)
        store.guard_by(guard)
        self._store, self._trackers, self._transfers = store, trackers, transfers
        self._paths, self._peer, self._on_event = paths, peer_id, on_event
        self._scope = scope.child()
        self.wakeups = Wakeups()
        """The signals with which the agent's parts wake its loops."""
        self.store_watch = StoreWatch(self._scope, store)
        """Tells its listeners that the store has changed."""
        self.serving = StoreServing(self._scope, store, transfers, self.wakeups)
        self.fetches = Fetches(
            self._scope, store, trackers, transfers, self.serving, guard, on_event
        )
        self.heartbeat = Heartbeat(
            self._scope,
            peer_id,
            trackers,
            labels or {},
            store.limit_bytes,
            host=host,
            run=run,
            instance_of=instance_of,
        )

    @property
    def fatal(self) -> P2PError | None:
        """Return the error that keeps this agent from ever reporting again, if there is one."""
        return self.heartbeat.fatal

    def start(self, bound: Origins | None = None, repos: Origins | None = None) -> None:
        """Build the remaining parts, and start all loops. ``bound`` reads the placed names that are
        still at their origins, and ``repos`` reads the placed repositories of the Hub."""
        scope, store, trackers, heartbeat = self._scope, self._store, self._trackers, self.heartbeat
        transfers, serving = self._transfers, self.serving
        paths, wakeups = self._paths, self.wakeups
        copies = CopyReports(
            scope, self._peer, store, trackers, transfers, serving, wakeups, self._gap_s
        )
        journal, commands, on_event = self.journal, self._commands, self._on_event
        steps = SwitchSteps(
            scope,
            self._peer,
            trackers,
            heartbeat,
            paths,
            journal,
            commands,
            on_event,
            self._witnesses,
        )
        switches = Switches(
            scope, paths, journal, commands, steps, wakeups, on_event, self._witnesses
        )
        parts = Parts(
            store, trackers, paths, self.fetches, serving, heartbeat, copies, switches, bound, repos
        )
        courses = Courses(switches, on_event)
        reconciler = Reconciler(scope, parts, courses, wakeups, on_event)
        watch = AssignmentWatch(
            scope,
            self._peer,
            trackers,
            transfers,
            heartbeat,
            on_assigned=reconciler.assign,
            on_revision=copies.seen,
            runs_none=steps.running.runs_none,
            superseded=lambda: courses.superseded,
        )
        store.watch_removals(self._removed)
        with suppress(LocalError):  # the reconciler reports a store that cannot be read
            heartbeat.store_bytes = store.used_bytes()
        Stalls(scope, self._peer, store, trackers, transfers, heartbeat, copies, wakeups.stalls)
        tending = Tending(scope, paths, wakeups)
        for wake in (wakeups.reconciler.poke, wakeups.copies.poke, serving.compare_soon):
            self.store_watch.listen(wake)
        self.store_watch.listen(tending.notice)
        scope.every("agent-former", self._forget_former, first_s=FORMER_S)
        serving.look()
        wakeups.reconciler.set()
        heartbeat.start(on_heard=watch.loop.wake)

    def _removed(self, content: bytes) -> None:
        """Wake the serving loop and the reconciler after the store has removed ``content``. The
        store calls this while it is locked, so nothing here may use the store."""
        self.serving.look([content])
        self.wakeups.reconciler.set()

    def _forget_former(self, _now_s: float) -> None:
        """Forget the store's earlier peer ids. A failure only keeps evictions cautious."""
        forget_former(self._store.directory, self._store.disk)

    def close(self) -> None:
        """Stop all loops, and notify the trackers. The store keeps what has arrived. A second call
        does nothing."""
        self._scope.close()
        self.heartbeat.stop()
