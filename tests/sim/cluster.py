"""A cluster of simulated nodes: real replicas on virtual clocks, links and disks."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from copy import replace
from pathlib import Path

from tests.sim.disk import FAST_S, SimDisk, SimWriter
from tests.sim.network import Network, SimLinks
from tests.sim.violations import Rule, Violation
from tests.sim.world import Process, World
from tracker_raft.config import (
    Address,
    Member,
    NodeConfig,
    RaftTiming,
    SnapshotPolicy,
    WireLimits,
)
from tracker_raft.errors import Damaged, Internal, P2PError
from tracker_raft.raft.engine.patched_pysyncobj import syncobj
from tracker_raft.raft.log.inline_sync import STALL_S
from tracker_raft.raft.log.journal import SegmentJournal
from tracker_raft.raft.log.segments import Identity
from tracker_raft.raft.membership.identity import NodeHello
from tracker_raft.raft.membership.stored_history import StoredHistory
from tracker_raft.raft.replica import STOPS, Replica
from tracker_raft.raft.startup.load import LoadedState, recover
from tracker_raft.server.leases import Renewals
from tracker_raft.server.watches import Watches
from tracker_raft.support.boundary import Boundary

SEGMENT_BYTES = 16 * 1024
CLUSTER = "sim"
STOPS_FOR_S = 0.05
REPLACED_IN_S = 0.3
RENEW_PERIOD_S = 1.0
SPARES = ("m1", "m2", "m3")
"""Nodes that are no members at first."""
SNAPSHOTS = SnapshotPolicy(
    log_bytes_min=8 * 1024,
    entries_kept=20,
    slice_rows=7,
    slice_pause_s=0.01,
    part_bytes=700,
    offer_period_s=0.1,
)
"""Small, so that every run takes and sends many."""


class SimBoundary(Boundary):
    """Serving that fails is no reason to end a tracker, and a finding all the same."""

    def __init__(self, process: Process, defects: list[tuple[str, Exception]]) -> None:
        super().__init__(process.time)
        self._defects = defects

    def met(self, where: str, error: Exception) -> Internal:
        self._defects.append((where, error))
        return super().met(where, error)


class SimNode:
    """One member: a disk that stays, and now and then a process."""

    def __init__(self, cluster: SimCluster, node: str) -> None:
        self.cluster = cluster
        self.node = node
        self.disk = SimDisk(cluster.world)
        self.rate, self.offset_s = 1.0, 0.0
        self.process: Process | None = None
        self.replica: Replica | None = None
        self.links: SimLinks | None = None
        self.watches: Watches | None = None
        self._renewals = Renewals()
        self.runs = 0
        self.journal: SegmentJournal | None = None
        """That of the newest process, be it dead."""
        self.emptied: SegmentJournal | None = None
        """The journal before its disk was emptied. A leader may still count on what was said then:
        the other voters need each other from now on, and one of them has the entry."""
        self.quarantined: str | None = None
        self.fatal: str | None = None
        self.removed = False
        """Its process stopped because it was removed."""
        self.joining = False
        self.storage_ids = 1
        self.port = 1
        """It never matters where a node is; it matters what is written down of it."""
        self.met: dict[str, str] = {}
        self.history: StoredHistory | None = None
        """Without that file, a node restarts as one whose cluster an older release has founded."""

    @property
    def storage_id(self) -> str:
        return f"birth {self.storage_ids} of {self.node}"

    @property
    def raft(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def up(self) -> bool:
        return self.process is not None and self.process.alive

    @property
    def answers(self) -> bool:
        if self.process is None or not self.process.alive or self.process.paused:
            return False
        return self.process.busy_until_s < self.cluster.world.now_s + STALL_S

    def start(self) -> None:
        """Start a process, unless one runs. A damaged journal keeps the node down for good."""
        if self.up or self.quarantined or self.fatal or self.removed:
            return
        world = self.cluster.world
        self.runs += 1
        process = Process(
            world, self.node, self.rate, self.offset_s, around=self._globals, stops=self._stops
        )
        self.process = process
        process.run(self._build, process)

    def _build(self, process: Process) -> None:
        cluster = self.cluster
        identity = Identity(CLUSTER, self.node, self.storage_id)
        try:
            recovered = recover(self.disk, identity, segment_bytes=SEGMENT_BYTES)
        except Damaged as damage:
            self.quarantined = str(damage)
            cluster.world.counts["damage found at a start"] += 1
            process.kill()
            return
        self._check_durable(recovered.journal)
        self.journal = recovered.journal
        cluster.world.counts["a torn batch cut off"] += recovered.journal.bytes_cut > 0
        config = self._config(recovered)
        storage_id = recovered.journal.identity.storage_id
        me = NodeHello(self.node, f"{self.runs}", "127.0.0.1:1", storage_id, (), raft=self.raft)
        links = self.links = self._links(process, me)
        links.hints = [one.node for one in config.members if one.node != self.node]
        boundary = SimBoundary(process, cluster.defects)
        self.replica = Replica(
            config,
            recovered=replace(recovered, stored_history=self.history),
            storage=self.disk,
            writer=SimWriter(cluster.world, process, self.disk, cluster.at_once),
            links=links,
            scheduler=process,
            on_fatal=self._failed,
            boundary=boundary,
            wall_ms=lambda: 1_700_000_000_000 + round(process.time() * 1000),
        )
        links.owner = self.replica
        self.watches = Watches(process, self.replica, WireLimits(), boundary)
        self._renewals = Renewals()
        process.call_at(process.time() + RENEW_PERIOD_S, self._log_renewals, process)
        if not self.disk.full:
            recovered.journal.sync()
        cluster.network.join(links)
        cluster.started(self)

    def _config(self, recovered: LoadedState) -> NodeConfig:
        return self.cluster.config(self)

    def _links(self, process: Process, me: NodeHello) -> SimLinks:
        return SimLinks(self.cluster.network, process, self.runs, me, self.met)

    def _check_durable(self, journal: SegmentJournal) -> None:
        """Raises :class:`Violation` when the newest entry that was durable when the process before
        this one died is not there."""
        before = self.journal
        if before is None or self.disk.damaged or before.durable_index <= journal.first_index:
            return
        index = before.durable_index
        if journal.term_at(index) != before.term_at(index):
            raise Violation(
                Rule.DURABLE_LOST,
                f"{self.node} had entry {index} of term {before.term_at(index)} on disk, "
                f"now term {journal.term_at(index)}; its log ends at {journal.last_index}",
            )

    def has_on_disk(self, index: int, term: int) -> bool:
        """Whether the entry is durable here, in the log or covered by a snapshot, or was until the
        disk was emptied."""
        return any(
            index < journal.first_index or journal.term_at(index) == term
            for journal in (self.journal, self.emptied)
            if journal is not None and journal.durable_index >= index
        )

    def _globals(self, process: Process) -> None:
        """What the library keeps as globals of its module belongs to whoever runs now."""
        syncobj.monotonicTime = process.time
        syncobj.random = self.cluster.world.random

    def _failed(self, reason: str) -> None:
        if "was removed from the cluster" in reason:
            self.removed = True
            self.cluster.was_removed(self)
        else:
            self.fatal = reason
            error = sys.exc_info()[1]  # it is called where that is caught
            if isinstance(error, Exception) and not isinstance(error, STOPS):
                self.cluster.defects.append((f"{self.node} stopped", error))
        self.cluster.world.after(0.0, None, self.kill)

    def kill(self) -> None:
        """SIGKILL: the process is gone, what it wrote is in the kernel's hands."""
        if self.process is None or not self.process.alive:
            return
        self.process.kill()
        if self.links is not None:
            self.cluster.network.leave(self.links)
        self.replica = self.links = self.watches = None

    def renew(self, peer: str) -> None:
        """A peer says that it is still there, as the server of a tracker takes it."""
        if self.replica is not None and self.replica.machine.lease_left_ms(peer) is not None:
            self._renewals.add(peer)

    def _log_renewals(self, process: Process) -> None:
        """As the server does it, every second."""
        assert self.replica is not None
        for packed in self._renewals.operations():
            self.cluster.world.counts["a lease renewed"] += 1
            with suppress(P2PError):
                deadline_s = process.time() + RENEW_PERIOD_S
                self.replica.submit(packed, deadline_s, lambda reply, at: None, own=True)
        process.call_at(process.time() + RENEW_PERIOD_S, self._log_renewals, process)

    def move(self) -> None:
        """Stopped, and started again elsewhere."""
        self.kill()
        self.port += 1
        self.start()

    def replace(self, stale_s: float) -> None:
        """Started again at a new address, as a pod is. Its name is stale for ``stale_s``."""
        self.kill()
        self.cluster.network.stale_until_s[self.node] = self.cluster.world.now_s + stale_s
        self.cluster.world.after(REPLACED_IN_S, None, self.start)

    def join_anew(self) -> None:
        """An empty directory, and a process that waits to be made a member."""
        self.kill()
        self.disk = SimDisk(self.cluster.world)
        self.storage_ids += 1
        self.met, self.journal = {}, None
        self.joining, self.removed = True, False
        self.start()

    def empty(self) -> None:
        """Its directory is made anew, and it is started as before."""
        self.kill()
        self.disk = SimDisk(self.cluster.world)
        self.storage_ids += 1
        self.met, self.journal, self.emptied = {}, None, self.journal
        self.start()

    def power_loss(self) -> None:
        """The machine stops: what was not synced meets its fate."""
        self.kill()
        self.disk.crash()

    def _stops(self) -> None:
        self.power_loss()
        self.cluster.world.after(STOPS_FOR_S, None, self.start)

    def __repr__(self) -> str:
        state = "up" if self.answers else "paused" if self.up else "down"
        return f"<SimNode {self.node} {state} {self.replica.status() if self.replica else ''}>"


class SimCluster:
    """All nodes of one run."""

    def __init__(
        self,
        world: World,
        ids: list[str],
        timing: RaftTiming | None = None,
        *,
        at_once: float = 0.0,
    ) -> None:
        """``at_once``: the share of syncs that the loop of a node waits for."""
        self.world = world
        self.at_once = at_once
        self.timing = timing or RaftTiming()
        self.ids = ids
        self.network = Network(world)
        self.defects: list[tuple[str, Exception]] = []
        """(where, what was raised) inside of trackers, which no fault excuses."""
        self.handed_over_s = float("-inf")
        """When a leader was last told to hand over."""
        self.nodes = {node: SimNode(self, node) for node in self.ids}
        self.was_removed: Callable[[SimNode], None] = lambda node: None
        self.started: Callable[[SimNode], None] = lambda node: None
        """Called with each new process of a node."""

    def spare(self, node: str) -> SimNode:
        """A machine that is no member, made when it is needed."""
        if node not in self.nodes:
            self.nodes[node] = SimNode(self, node)
        return self.nodes[node]

    def config(self, node: SimNode) -> NodeConfig:
        # As with --join, the settings name the other nodes. A node that waits to join accepts the
        # lists that these show, and nobody else's.
        names = (*self.ids, *SPARES) if node.joining else self.ids
        return replace(self.config_of(node.node, names), joining=node.joining)

    def config_of(self, node: str, names: Iterable[str]) -> NodeConfig:
        members = tuple(Member(name, Address("127.0.0.1", 1)) for name in names)
        here = Address("127.0.0.1", 1)
        return NodeConfig(
            node,
            Path(),
            members,
            here,
            here,
            here,
            cluster=CLUSTER,
            timing=self.timing,
            snapshots=SNAPSHOTS,
        )

    def start(self) -> None:
        for node in self.nodes.values():
            node.start()

    def heal(self) -> None:
        """End every fault: all nodes run, all links may come up, disks have room."""
        self.heal_all_but(set())

    def heal_all_but(self, dead: set[str]) -> None:
        """The same, but that these nodes stay as they are."""
        network = self.network
        for pair in sorted(network.cut):
            network.heal(pair)
        network.stale_until_s.clear()
        network.delay_s = (0.0001, 0.0005)
        for node in self.nodes.values():
            if node.node in dead:
                continue
            node.disk.full = node.disk.hangs = False
            node.disk.latency_s = FAST_S
            if node.process is not None and node.process.paused:
                node.process.resume()
            node.start()
