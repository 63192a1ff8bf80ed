"""One simulated run: a cluster, its clients, its faults, and everything that must hold."""

from __future__ import annotations

import hashlib
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field
from functools import partial

from tests.sim.admissions import Admissions
from tests.sim.authorities import CertifiedTrackers
from tests.sim.certified import CertifiedClient
from tests.sim.cluster import SimCluster
from tests.sim.faults import Applier, Fault, draw
from tests.sim.invariants import Watch
from tests.sim.members import Operator
from tests.sim.operations import CLIENTS
from tests.sim.sometimes import counting
from tests.sim.violations import Rule, Violation
from tests.sim.watchers import SimWatcher
from tests.sim.workload import SimClient
from tests.sim.world import World
from tracker_raft.config import RaftTiming
from tracker_raft.raft.engine.patched_pysyncobj import syncobj
from tracker_raft.versions import NEWEST

FAULTY_S = 8.0
HEALING_S = 20.0
SETTLING_S = 8.0
"""An address is written down after two of them."""
SMALL_BATCHES = RaftTiming(entry_bytes_max=1024, append_batch_bytes=2048)
"""Half of the seeds send a backlog in many small messages."""


@dataclass(slots=True)
class Outcome:
    """What came of one run."""

    seed: int
    faults: list[Fault]
    violation: str | None = None
    rule: Rule | None = None
    """What the violation broke."""
    trace: str = ""
    """Hash of everything that was committed, when and where: equal for equal runs."""
    events: int = 0
    virtual_s: float = 0.0
    elections: int = 0
    acknowledged: int = 0
    unknown: int = 0
    changes: int = 0
    """Of the members."""
    counts: Counter[str] = field(default_factory=Counter)
    """:mod:`tests.sim.sometimes`."""
    details: str = field(default="", repr=False)


def nodes_of(seed: int) -> int:
    return (3, 3, 3, 5, 1)[seed % 5]


def at_once_of(seed: int) -> float:
    """The share of syncs that the loop of a node waits for: none, all while the disk is fast, or
    any."""
    return (0.0, 1.0, 0.5)[seed % 3]


def has_identity(seed: int) -> bool:
    """Whether clients have certificates."""
    return seed % 7 in (5, 6)


def ids_of(seed: int) -> list[str]:
    return [f"n{number}" for number in range(1, nodes_of(seed) + 1)]


@contextmanager
def library_globals() -> Iterator[None]:
    """The simulation sets what the library keeps as globals; put them back afterwards."""
    before = syncobj.monotonicTime, syncobj.random
    try:
        yield
    finally:
        syncobj.monotonicTime, syncobj.random = before


def run(
    seed: int,
    faults: list[Fault] | None = None,
    *,
    damage: bool = False,
    members: bool = False,
    identity: bool = False,
    mutated: AbstractContextManager[None] | None = None,
) -> Outcome:
    """Run ``seed`` with its own faults, or with those given. Never raises for a violation.

    ``members``: nodes are added and removed meanwhile. ``identity``: all clients have certificates,
    which are issued and revoked meanwhile. ``mutated``: changes the code while the run
    lasts; its history is judged by the genuine one.
    """
    world = World(seed)
    timing = SMALL_BATCHES if seed % 2 else None
    cluster = SimCluster(world, ids_of(seed), timing, at_once=at_once_of(seed))
    if members or identity or seed % 4:
        cluster.network.version = NEWEST  # entries of members, tags and batches need it
    if faults is None:
        faults = draw(seed, cluster.ids, FAULTY_S, damage=damage, members=members)
    outcome = Outcome(seed, faults)
    with library_globals():
        watch = Watch(cluster)
        watch.admissions = Admissions() if identity else None
        try:
            with counting(world.counts), mutated or nullcontext():
                _play(world, cluster, watch, faults, outcome, damage)
            watch.check_history()
        except Violation as violation:
            outcome.rule, outcome.violation = violation.rule, str(violation)
            outcome.details = traceback.format_exc()
        except Exception:  # noqa: BLE001 a defect in the code under test is a finding like any other
            outcome.rule = Rule.EXCEPTION
            outcome.violation = traceback.format_exc().strip().splitlines()[-1]
            outcome.details = traceback.format_exc()
    outcome.trace = _trace(watch, world)
    outcome.events, outcome.virtual_s = world.events, world.now_s
    outcome.counts = world.counts
    outcome.elections = watch.elections
    outcome.acknowledged = len(watch.acknowledged)
    return outcome


def _play(
    world: World,
    cluster: SimCluster,
    watch: Watch,
    faults: list[Fault],
    outcome: Outcome,
    damage: bool,
) -> None:
    world.after_event = watch.look
    new_client = partial(SimClient, identified=has_identity(outcome.seed))
    new_last = SimClient
    if watch.admissions is not None:
        CertifiedTrackers(cluster, watch.admissions)
        new_client = new_last = partial(CertifiedClient, admissions=watch.admissions)
    clients = [new_client(cluster, watch, name, stop_s=FAULTY_S + 1.0) for name in CLIENTS]
    watcher = SimWatcher(cluster, "watcher")
    watch.history.watchers.append(watcher)
    operator = Operator(cluster, watch.changes)
    applier = Applier(cluster, operator)
    applier.schedule(faults)
    cluster.start()
    world.run_until(FAULTY_S)
    applier.heal()
    end_s = FAULTY_S + HEALING_S
    last = new_last(cluster, watch, "last", stop_s=end_s)
    world.run_until(end_s, stop=lambda: last.outcomes["ok"] >= 5 or _majority_lost(cluster, watch))
    outcome.unknown = sum(client.outcomes["unknown"] for client in clients)
    outcome.changes = operator.done
    if operator.problem:
        raise Violation(Rule.STOPPED_AS_REMOVED, operator.problem)
    for node in cluster.nodes.values():
        if node.quarantined and not damage:
            raise Violation(Rule.DAMAGE, f"{node.node} found damage: {node.quarantined}")
        if node.fatal:
            raise Violation(Rule.STOPPED, f"{node.node} stopped: {node.fatal}")
    if _majority_lost(cluster, watch):
        return
    if last.outcomes["ok"] < 5:
        raise Violation(
            Rule.NO_PROGRESS, f"none {HEALING_S:g} s after everything was healed: {cluster.nodes}"
        )
    last.stop_s = world.now_s
    _settle(world, cluster, watch)
    end = max(watch.committed), 0
    world.run_until(world.now_s + SETTLING_S, stop=lambda: watcher.place >= end)
    if watcher.place < end:
        raise Violation(Rule.WATCH, f"{watcher.name} is at {watcher.place}, the log at {end}")


def _majority_lost(cluster: SimCluster, watch: Watch) -> bool:
    """Half of the voters are damaged or emptied for good: the cluster must stand still rather than
    lose anything."""
    voters = watch.changes.voters
    nodes = [cluster.nodes[node] for node in voters]
    lost = [node for node in nodes if node.quarantined or not watch.changes.is_member(node)]
    return len(lost) * 2 >= len(voters)


def _settle(world: World, cluster: SimCluster, watch: Watch) -> None:
    """All members that run reach the same index with the same state; who was added votes, who was
    removed stops."""

    def equal() -> bool:
        members = [node for node in cluster.nodes.values() if watch.changes.is_member(node)]
        up = [node.replica for node in members if node.replica is not None]
        states = {(replica.machine.applied, replica.machine.state_hash) for replica in up}
        return len(states) == 1 and not watch.unfinished()

    world.run_until(world.now_s + SETTLING_S, stop=equal)
    if not equal():
        if problem := watch.unfinished():
            rule, text = problem
            raise Violation(rule, f"{SETTLING_S:g} s after the end: {text}: {cluster.nodes}")
        raise Violation(
            Rule.OTHER_STATE, f"replicas differ {SETTLING_S:g} s after the end: {cluster.nodes}"
        )


def _trace(watch: Watch, world: World) -> str:
    digest = hashlib.sha256()
    for index in sorted(watch.committed):
        term, command = watch.committed[index]
        digest.update(f"{index} {term} {len(command)}".encode() + command)
    digest.update(f"{sorted(watch.leaders.items())} {world.events} {world.now_s:.9f}".encode())
    for done in watch.acknowledged:
        digest.update(f"{done.told_s:.9f} {done.at} {done.reply}".encode())
    return digest.hexdigest()[:16]


def shrink(faults: list[Fault], fails: Callable[[list[Fault]], bool]) -> list[Fault]:
    """The smallest list of faults, found by leaving out ever smaller parts, that still fails."""
    size = max(1, len(faults) // 2)
    while faults:
        for start in range(0, len(faults), size):
            fewer = faults[:start] + faults[start + size :]
            if fails(fewer):
                faults = fewer
                break
        else:
            if size == 1:
                return faults
            size = max(1, size // 2)
    return faults
