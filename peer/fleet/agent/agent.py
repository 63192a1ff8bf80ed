"""An agent on a real host: the core with a peer, the paths, the store's upkeep and a watchdog.

:class:`peer.gateways.host.HostAgent` adds the ports at which programs ask it.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final, NoReturn, Self

from peer.assembly import preloading
from peer.assembly.fetching_peer import FetchingPeer, parts_of
from peer.assembly.parts import PeerParts
from peer.fleet.agent.core import AgentCore
from peer.fleet.agent.drafts import UnfinishedReads
from peer.fleet.agent.dropped import DroppedVersions
from peer.fleet.agent.heartbeat import Cloned
from peer.fleet.agent.interfaces import Origins
from peer.fleet.agent.labels_file import LabelsFile
from peer.fleet.agent.ownership import forget_peer_id
from peer.fleet.agent.paths import ASK_S, PlacedPaths
from peer.fleet.agent.reports import with_zone
from peer.fleet.agent.shell_commands import LOCKS
from peer.fleet.agent.signers import SignersLabel
from peer.fleet.agent.silences import follow_silences
from peer.fleet.agent.switch_commands import SwitchCommands
from peer.fleet.agent.transfers import PeerTransfers
from peer.fleet.agent.watchdog import Watchdog
from peer.fleet.agent.workers import Workers
from peer.fleet.store.founding import tie_to_founding
from peer.fleet.store.layout import StoreLayout
from peer.fleet.store.local.directory import Readers
from peer.fleet.store.local.location import advertised
from peer.fleet.store.reserve_watch import watch_reserve
from peer.fleet.store.store import ContentStore
from peer.fleet.store.upkeep import Upkeep
from peer.tasks.path_watch import PathWatch
from peer.transfer.upload.borrowers import RETURN_S
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import LocalError
from tracker_raft.fleet.protocol.agents import ZONE_LABEL
from tracker_raft.support.system.bell import Bell
from tracker_raft.support.system.user_dirs import user_state

WATCH_S: Final = 1.0
"""The agent notices within this time that it has lost its store, its socket or a thread."""

_log = logging.getLogger(__name__)


def _share_zone(peer: PeerParts, labels: Mapping[str, str]) -> dict[str, str]:
    """Let the zone of ``peer`` and the label ``zone`` default to each other. Return all labels."""
    peer.default_zone(labels.get(ZONE_LABEL, ""))
    return with_zone(labels, peer.zone)


class Agent:
    """An agent that serves, fetches and keeps versions from :meth:`start` until :meth:`close`. It
    is a context manager.

    The agent must own ``store`` and ``peer`` (:func:`~peer.fleet.agent.ownership.owned`), and the
    caller closes ``peer`` after the agent. ``fetcher`` runs the fetches of that peer. Programs of
    this user ask the agent at ``socket``. Placements select the agent by its ``labels``.
    ``on_event`` receives log lines for people.

    The placed names appear in the directory ``paths``, by default in the store, and ``readers`` may
    read it too. ``commands`` run when placed names switch. ``labels_file`` has more labels, which
    may change. ``switch_limit_s`` gives the time that the workers of a reference have to load.
    """

    def __init__(
        self,
        store: ContentStore,
        peer: FetchingPeer,
        trackers: TrackerClient,
        socket: Path,
        *,
        labels: Mapping[str, str] | None = None,
        on_event: Callable[[str], object] = _log.info,
        paths: Path | None = None,
        readers: Readers | None = None,
        commands: SwitchCommands | None = None,
        labels_file: Path | None = None,
        switch_limit_s: Callable[[str], float] = lambda reference: math.inf,
    ) -> None:
        preloading.for_subscriber()
        parts = parts_of(peer)
        fetcher, host = parts.fetcher, parts.host
        file = None if labels_file is None else LabelsFile(labels_file, labels or {}, on_event)
        with ExitStack() as ends:
            self._store, self._all_tasks = store, parts.scope
            self.watchdog = Watchdog(store.directory, socket, trackers.identity, parts.scope)
            tie_to_founding(store.directory, trackers)
            host.own = store  # the peer then ignores the setting ``offline``
            with suppress(OSError):  # a new store has no files, and nobody writes a read-only one
                StoreLayout(store.directory, store.disk).protect_files()
            self.paths = PlacedPaths(
                store,
                host.cluster,
                paths,
                readers or Readers(),
                ask=lambda name: peer.resolve(name, fresh=True, deadline_s=ASK_S),
            )
            ends.enter_context(advertised(store.directory, socket))
            parts.service.start()
            self.scope = ends.enter_context(parts.scope.child())
            labels = _share_zone(parts, file.labels if file else labels or {})
            self.workers = Workers(self.paths, store.directory / LOCKS, commands, switch_limit_s)
            self.unfinished = UnfinishedReads(store)
            self.core = AgentCore(
                self.scope,
                store,
                trackers,
                PeerTransfers(fetcher, store, self.unfinished, self.paths.current),
                self.paths,
                peer_id=peer.id,
                labels=labels,
                on_event=on_event,
                commands=self.workers,
                witnesses=self.workers,
            )
            ends.callback(self.core.close)
            relabel = self.core.heartbeat.relabel
            if trackers.identity is not None:
                signers = SignersLabel(labels, trackers.identity, user_state(), relabel)
                signers.follow(self.scope)
                relabel = signers.relabel
            if file is not None:
                file.follow(self.scope, lambda found: relabel(_share_zone(parts, found)))
            ends.callback(Upkeep(store, self.scope).close)
            # The store measures the disk before the content is withdrawn, and an open file frees
            # nothing.
            store.watch_removals(lambda _: fetcher.sources.service.close_idle_files())
            watch_reserve(store, self.scope, on_event)
            store.loans.is_downloaded = fetcher.sources.service.is_downloaded
            heartbeat = self.core.heartbeat
            host.silence = follow_silences(self.scope, socket, host.cluster, heartbeat)
            if (lease := fetcher.sources.service.start().lease) is not None:
                heartbeat.on_renewed = lease.renewed
            dropped = DroppedVersions(store, trackers, RETURN_S, lambda: heartbeat.drops)
            ends.callback(store.loans.close)
            ends.callback((freeing := self.scope.child()).close)
            freeing.every("agent-dropped", dropped.step)
            self._ends = ends.pop_all()

    def start(self, bound: Origins | None = None, repos: Origins | None = None) -> None:
        """Start the agent's loops. :meth:`AgentCore.start` describes the arguments."""
        self.workers.start(self.core.journal, self.core.wakeups.reconciler.set)
        self.workers.look_in(self.scope)
        self.core.start(bound, repos)

    def wait(self) -> NoReturn:
        """Block until the agent has lost something that it cannot repair. Raises
        :class:`LocalError`, :class:`Forbidden`, or :class:`Cloned`; after that the store has no
        peer id, and the next agent takes a new one."""
        core, is_failing = self.core, False

        def after_step(has_ended: bool) -> None:
            if (
                has_ended
                or core.fatal is not None
                or (core.heartbeat.is_failing and not is_failing)
            ):
                bell.ring()

        with (
            Bell() as bell,
            PathWatch(bell.ring) as watch,
            self._all_tasks.observed_by(after_step),
            self.scope.cancel.waking(bell.ring),
        ):
            while (fatal := core.fatal) is None:
                if self.scope.cancel.is_set():
                    raise LocalError("the agent is closed")
                watch.cover(places=self.watchdog.places)
                self.watchdog.check()
                if is_failing := core.heartbeat.is_failing:
                    self.watchdog.check_identity()
                bell.wait(WATCH_S if is_failing else watch.pause_s(WATCH_S))
        if isinstance(fatal, Cloned):
            forget_peer_id(self._store.directory)
        raise fatal

    def close(self) -> None:
        """Stop fetching, and notify the trackers. The store keeps what has arrived. A second call
        does nothing."""
        self._ends.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()
