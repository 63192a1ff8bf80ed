"""States the promises of ``docs/fleet/safety.md`` as checks of one state, or of one event.

Each check yields a name and a sentence for each violation. The trackers do not decide three things,
which the simulation of agents checks instead: what ``get`` and the gateways answer, the way back on
a full disk, and that a preheated host runs no command.
"""

from __future__ import annotations

from collections.abc import Iterator

from tests.sim.fleet.model.invariants import broken_invariants
from tests.sim.fleet.model.trackers import Trackers, content
from tests.sim.fleet.model.world import Event, Process, Service, World, has_turn, outcome
from tracker_raft.fleet.machine.rollouts.releases import COMPLETE, HALTED, IN_PROGRESS, UNDONE
from tracker_raft.fleet.machine.rollouts.rows import QUEUED, SWITCHING
from tracker_raft.versions import SERVICE_SINCE

Broken = Iterator[tuple[str, str]]
INTERRUPTIONS = 3


def of_trackers(trackers: Trackers) -> Broken:
    """Check what depends on the trackers alone."""
    rollout, good = trackers.rollout, trackers.rollout.last_good
    for row in trackers.hosts.values():
        for invariant in broken_invariants(row):
            yield "the invariants of a row", f"{invariant}: {row}"
    if trackers.releases:
        yield from _of_releases(trackers)
    if not rollout.at_once:
        return
    running = {row.runs for row in trackers.hosts.values() if not row.replaced_ms}
    needed = {good, *running} - {0, trackers.target}  # the tag keeps it
    if not needed <= trackers.spared:
        yield "what runs stays", f"retention may take {sorted(needed - trackers.spared)}"
    for peer, assignment in trackers.assignments.items():
        offered = assignment.fallback.version if assignment.fallback else 0
        if rollout.halted and not assignment.turn.runs and offered != good:
            yield "one answer", f"{peer} runs nothing in a halt, and is not offered v{good}"


def _of_releases(trackers: Trackers) -> Broken:
    rollout, (*earlier, last) = trackers.rollout, trackers.releases
    is_right = last.version == trackers.target and (last.state == HALTED) == bool(rollout.halted)
    if last.state == COMPLETE and last.is_proven:
        is_right &= last.version == rollout.last_good
    if not is_right or any(one.state == IN_PROGRESS for one in earlier):
        states = ", ".join(f"v{one.version} {one.state}" for one in trackers.releases)
        yield "a release is a record", f"the history is {states}"
    if rollout.last_good not in (0, trackers.target):
        for peer, assignment in trackers.assignments.items():
            if assignment.turn.good != content(rollout.last_good):
                yield "the way back stays", f"{peer} is not told to keep v{rollout.last_good}"


def of_state(world: World) -> Broken:
    trackers, truth = world.trackers, world.truth
    rollout = trackers.rollout
    if rollout.last_good and rollout.last_good not in truth.proven:
        yield "only servers prove", f"v{rollout.last_good} is good, and no server has loaded it"
    if rollout.halted and trackers.target in truth.complete - truth.undone:
        yield "a sick host condemns nothing", f"v{trackers.target} was good, and has halted"
    ways_back = {
        one for one in truth.complete - truth.undone - truth.halted if one < trackers.target
    }
    if trackers.version >= SERVICE_SINCE and not truth.undone & truth.complete:
        for lost in {max(ways_back, default=0)} - {0, *trackers.kept}:
            yield "an undo exists", f"retention has dropped v{lost}"
    ways_back &= trackers.kept if trackers.version >= SERVICE_SINCE else set()
    if ways_back and not (rollout.undo >= max(ways_back) and rollout.undo in trackers.spared):
        yield "an undo exists", f"v{max(ways_back)} was good, and the undo is v{rollout.undo}"
    latest = {one.version: one.state for one in trackers.releases}
    for version in sorted(truth.undone & latest.keys()):
        if latest[version] != UNDONE:
            yield "a release is a record", f"v{version} was undone, and is {latest[version]}"
    for host in world.hosts:
        if host.interruptions >= INTERRUPTIONS and rollout.at_once and host.process is Process.UP:
            yield "silence is failure", f"{host.peer} keeps its turn after three interruptions"


def of_event(before: World, event: Event) -> Broken:
    after = event.world
    if before.trackers.rollout.at_once:
        yield from _of_limit(before, after)
        if after.trackers is not before.trackers:
            yield from _of_halts(before, event)
    yield from _of_progress(before, event)
    if event.what == "undoes":
        yield from _of_undo(before, *event.detail)
    if event.what == "succeeds":
        for host in after.hosts:
            link = host.agent.link.version if host.agent.link else 0
            runs = host.serves if host.agent.is_server else link
            if host.process is Process.UP and (link, runs) != (event.detail, event.detail):
                yield "a wait tells the truth", f"{host.peer} runs v{runs}, and links v{link}"


def _of_limit(before: World, after: World) -> Broken:
    """Servers that are down leave no room, except on the way back to a version that was good."""
    rollout = before.trackers.rollout
    for was, host in zip(before.hosts, after.hosts, strict=False):
        if was.service is not Service.IN or host.service is not Service.BUSY:
            continue
        version = host.agent.loads
        goes_back = version in before.truth.complete & before.truth.proven
        counted = (Service.BUSY,) if goes_back else (Service.BUSY, Service.DOWN)
        present = (one for one in after.hosts if one.process is not Process.DRAINED)
        out = [one.peer for one in present if one.service in counted]
        added = sum(one.peer[0] in "xy" and one.serves > 0 for one in after.hosts)
        if len(out) > rollout.at_once + added:
            yield "the limit", f"{', '.join(out)} are out of service, limit {rollout.at_once}"
        if rollout.halted and version == before.trackers.target:
            yield "a halt stops all", f"{host.peer} begins to load v{version}, which has halted"


def _of_halts(before: World, event: Event) -> Broken:
    old, new = before.trackers, event.world.trackers
    halted = new.rollout.halted
    if halted and not old.rollout.halted:
        has_reported = event.who == halted.peer and event.detail is not None
        if not has_reported and not has_turn(old, halted.peer):
            yield "silence is failure", f"{halted.peer} halts the rollout outside its turn"
    if old.rollout.halted and not halted and new.target == old.target and event.what != "retries":
        yield "a halt stands", f"the halt of v{old.target} has ended by itself"
    if event.what != "passes":
        return
    for host in before.hosts:
        if host.process is Process.UP or not has_turn(old, host.peer):
            continue
        row = old.hosts[host.peer]
        is_new = row.version == old.target and row.version not in before.truth.complete
        if has_turn(new, host.peer):
            yield "silence is failure", f"{host.peer} is silent, and keeps its turn"
        elif row.state == SWITCHING and is_new and not halted:
            yield "silence is failure", f"{host.peer} has died in its turn, and nothing halts"


def _of_progress(before: World, event: Event) -> Broken:
    """A slow host finishes what it has taken, unless something has failed or was undone."""
    old, new, truth = before.trackers, event.world.trackers, before.truth
    is_calm = not truth.undone and not any(one.is_given_up for one in new.releases)
    for was, host in zip(before.hosts, event.world.hosts, strict=False):
        if (taken := was.taken) is None or was.peer != host.peer:
            continue
        version = taken.record.version
        is_granted = was.agent.loads != host.agent.loads == version != old.target
        if is_granted and version in truth.halted | truth.undone:
            yield "every host makes progress", f"{host.peer} loads v{version}, which was given up"
        if not is_calm or not taken.course.is_lagging:
            continue
        if event[:2] == (host.peer, "takes") and not was.agent.has_begun(taken.record):
            yield "every host makes progress", f"{host.peer} lags, and drops v{version}"
        row = old.hosts.get(host.peer)
        is_queued = row is not None and row.state == QUEUED and row.is_lagging
        if event.what == "releases" and is_queued and new.hosts[host.peer].state != QUEUED:
            yield "every host makes progress", f"{host.peer} loses its place in the queue"


def _of_undo(before: World, version: int, to: int, own: int | None) -> Broken:
    truth = before.truth
    if own not in (None, version):
        yield "an undo names its release", f"the job of v{own} undoes v{version}"
    if to > version or to in truth.undone | truth.halted or to not in truth.complete:
        yield "an undo only goes back", f"the undo of v{version} leads to v{to}"


def of_last_state(world: World) -> Broken:
    """Check a state that only a fault or an operator can change."""
    if not outcome(world.trackers, world.trackers.target):
        yield "every rollout ends", f"nothing happens, and a wait goes on: {world.trackers.rollout}"


def needs_operator(world: World) -> bool:
    """Return whether a good release need not complete from this state. That is so if

    * a server has died unnoticed, which looks like a crash on the next version;
    * dead servers fill the limit, and their machines were neither set up again nor drained;
    * a machine has died for good in its turn or while it was down, and was not drained; or
    * every machine with a switch command has died for good.
    """
    trackers, servers, dead = world.trackers, 0, 0
    for host in world.hosts:
        if host.process is Process.LOST:
            row = trackers.hosts.get(host.peer)
            if (
                row is not None
                and row.runs
                and (row.has_turn or row.is_down)
                and not row.has_successor
            ):
                return True
        elif host.process is not Process.DRAINED:
            row = trackers.hosts.get(host.peer)
            if host.is_dead and not (row and row.is_down):
                return True
            dead += host.is_dead
            servers += host.agent.is_server and not host.is_dead
    return not servers or dead >= (trackers.rollout.at_once or 1)


def has_completed(world: World, version: int) -> bool:
    trackers = world.trackers
    ends = {"complete", "failed"} if any(one.is_dead for one in world.hosts) else {"complete"}
    if trackers.rollout.last_good != version or outcome(trackers, version) not in ends:
        return False
    return all(one.process not in (Process.STOPPED, Process.CUT) for one in world.hosts)
