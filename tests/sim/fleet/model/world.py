"""Holds one state of the trackers, the hosts and the jobs, and lists the events that can follow.

An event is one call to the trackers, the end of one command, the passing of time, or a fault. Each
fault has a budget. :class:`Truth` and the servers record what really happened, so that the promises
do not have to believe the trackers.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum
from functools import cache
from typing import Any, Final, NamedTuple

from peer.fleet.pushing.ownership import has_failed
from peer.following.version_choice import Course
from tests.sim.fleet.model.agents import ENDED, LOST, Agent, Taken
from tests.sim.fleet.model.trackers import BARE, HOUR_MS, NAME, Trackers, write_of
from tracker_raft.errors import Conflict
from tracker_raft.fleet.client.rollout_wait import Wait
from tracker_raft.fleet.client.undo import check_meant
from tracker_raft.fleet.protocol.copies import Drain, ready_mark
from tracker_raft.fleet.protocol.turns import RetryRollout
from tracker_raft.machine.tracker_machine import RAISE_VERSION
from tracker_raft.protocol.retention import SetOwnRetention, Tag
from tracker_raft.versions import NEWEST

_mark_of: Final = cache(lambda record: ready_mark(NAME, record))


class Kind(StrEnum):
    """What a version does to a server."""

    GOOD = "good"
    BROKEN = "broken"
    """Its command fails, and the server can load another version."""
    CRASHING = "crashing"
    """Its command kills the server for good."""


class Budget(NamedTuple):
    """How many more times each fault, or each act of an operator, may happen."""

    restarts: int = 0
    """An agent is killed, and the next one registers within the lease."""
    stops: int = 0
    """An agent is killed, and its lease ends. It starts again at any later time."""
    cuts: int = 0
    """An agent loses its lease, while its command goes on."""
    losses: int = 0
    """A machine dies silently, and never comes back."""
    replacements: int = 0
    """A machine is set up again under its name, with an empty store."""
    arrivals: int = 0
    """An autoscaler adds a server with a new name."""
    deaths: int = 0
    """A server dies by itself, and can load nothing."""
    lost: int = 0
    """A call or its reply is lost."""
    delays: int = 0
    """A step begins, and its first call arrives after any other events."""
    hours: int = 0
    """The trackers forget the agents that are gone."""
    drains: int = 0
    undos: int = 0
    retries: int = 0
    trims: int = 0
    """The retention falls to one version, once all jobs have pushed."""
    upgrades: int = 0
    """The cluster begins one version behind, and is upgraded at any moment."""


class Process(StrEnum):
    UP = "up"
    STOPPED = "stopped"
    CUT = "cut"
    LOST = "lost"
    DRAINED = "drained"


class Service(StrEnum):
    IN = "in service"
    """It serves a version, or has never done so."""
    BUSY = "switching"
    DOWN = "down"


class Host(NamedTuple):
    peer: str
    agent: Agent
    process: Process = Process.UP
    service: Service = Service.IN
    serves: int = 0
    """The version of the last command that succeeded."""
    is_dead: bool = False
    interruptions: int = 0
    """How many commands were killed in its present turn."""
    taken: Taken | None = None
    """Only a slow host has one."""


class Job(NamedTuple):
    """A job that releases one version."""

    version: int
    style: str
    """``flag``: ``push --wait --undo-on-failure``. ``script``: the shell line of release 0.5.0,
    which runs ``rollout --undo`` after any failed wait. ``push``: it does not wait."""
    stage: str = "new"
    undo: tuple[int, int, int] = (0, 0, 0)
    """The move of the tag that it is about to make: from, to, and the release that it gives up."""


class Truth(NamedTuple):
    proven: frozenset[int] = frozenset()
    """A switch command has succeeded on these versions."""
    complete: frozenset[int] = frozenset()
    """These have been the last good version."""
    halted: frozenset[int] = frozenset()
    undone: frozenset[int] = frozenset()


class World(NamedTuple):
    trackers: Trackers
    hosts: tuple[Host, ...]
    jobs: tuple[Job, ...] = ()
    budget: Budget = Budget()
    truth: Truth = Truth()

    def with_host(self, at: int, host: Host, trackers: Trackers | None = None) -> World:
        hosts = (*self.hosts[:at], host, *self.hosts[at + 1 :])
        return World(trackers or self.trackers, hosts, self.jobs, self.budget, self.truth)

    def spending(self, fault: str) -> World:
        left = self.budget._replace(**{fault: getattr(self.budget, fault) - 1})
        return self._replace(budget=left)


class Event(NamedTuple):
    who: str
    what: str
    world: World
    """The state after it."""
    detail: Any = None
    is_fault: bool = False
    """It uses up a budget, so nothing may rely on it."""


def events(world: World, kinds: dict[int, Kind]) -> Iterator[Event]:
    """Yield all that can happen next. ``kinds`` says what each version does to a server."""
    for at, host in enumerate(world.hosts):
        for event in (*_of_agent(world, at, host, kinds), *_faults(world, at, host)):
            yield _recorded(event)
    for event in (*_of_jobs(world), *_of_time(world), *_of_operator(world)):
        yield _recorded(event)


def _recorded(event: Event) -> Event:
    world = event.world
    truth, rollout = world.truth, world.trackers.rollout
    if rollout.halted and world.trackers.target not in truth.halted:
        truth = truth._replace(halted=truth.halted | {world.trackers.target})
    if rollout.last_good and rollout.last_good not in truth.complete:
        good = {rollout.last_good}
        truth = truth._replace(complete=truth.complete | good, halted=truth.halted - good)
    if truth is not world.truth:
        world = world._replace(truth=truth)
    for at, host in enumerate(world.hosts):
        if host.interruptions and not has_turn(world.trackers, host.peer):
            world = world.with_host(at, host._replace(interruptions=0))
    return event if world is event.world else event._replace(world=world)


def has_turn(trackers: Trackers, peer: str) -> bool:
    return peer in trackers.hosts and trackers.hosts[peer].has_turn


# -- agents ---------------------------------------------------------------------------------------


def _of_agent(world: World, at: int, host: Host, kinds: dict[int, Kind]) -> Iterator[Event]:
    trackers, peer, agent = world.trackers, host.peer, host.agent
    if host.process in (Process.STOPPED, Process.CUT):
        register = trackers.registered if host.process is Process.STOPPED else trackers.reconnected
        up = host._replace(process=Process.UP)
        yield Event(peer, "registers", world.with_host(at, up, register(peer)))
    if agent.loads:
        yield _command_ends(world, at, host, kinds)
    if host.process is Process.CUT and agent.call:
        unheard = _moved(world, at, agent.answered(LOST), kinds)
        yield Event(peer, "cannot send", unheard, agent.call)
    if host.process is not Process.UP:
        return
    if agent.call:
        yield from _calls(world, at, agent, kinds)
        return
    if host.taken is not None:
        taken = agent.taking(host.taken, trackers.assignments[peer], is_newest_here=False)
        if taken != host.taken:  # each pass of the agent begins with this
            turned = world.with_host(at, host._replace(taken=taken))
            yield Event(peer, "takes", turned, taken.record.version)
            return
        yield from _fetches(world, at, host)
    choices = agent.choices(trackers.assignments[peer], trackers.views[peer], host.taken)
    if choices.must_end:
        yield Event(peer, "ends its command", _moved(world, at, agent.answered(ENDED), kinds))
    if (ready := choices.ready) is not None and agent.link == ready:
        if trackers.marks[peer] != (mark := _mark_of(ready)):
            marked = world._replace(trackers=trackers.marked(peer, mark, ready.version))
            yield Event(peer, "reports that it has", marked, ready.version)
    elif choices.begun and trackers.marks[peer]:
        world = world._replace(trackers=trackers.marked(peer, b"", 0))
    for begun in choices.begun:
        moved = _moved(world, at, begun, kinds)
        if begun.call is None:
            yield Event(peer, "begins", moved, begun.work.step.name if begun.work else "a link")
            continue
        yield from _calls(moved, at, begun, kinds)
        if world.budget.delays:
            yield Event(peer, "is slow to send", moved.spending("delays"), begun.call, True)


def _fetches(world: World, at: int, host: Host) -> Iterator[Event]:
    """A slow host fetches the version that it has taken, and then the newest one."""
    taken, assignment = host.taken, world.trackers.assignments[host.peer]
    if not taken.is_fetched:
        taken = taken._replace(is_fetched=True)
    else:
        taken = host.agent.taking(taken, assignment, is_newest_here=True)
    if taken != host.taken:
        fetched = world.with_host(at, host._replace(taken=taken))
        yield Event(host.peer, "has fetched", fetched, taken.record.version)


def _calls(world: World, at: int, agent: Agent, kinds: dict[int, Kind]) -> Iterator[Event]:
    peer = world.hosts[at].peer
    trackers, reply = world.trackers.after((*agent.call, ("peer", peer)))
    heard = world._replace(trackers=trackers)
    yield Event(peer, "sends", _moved(heard, at, agent.answered(reply["ok"]), kinds), agent.call)
    if world.budget.lost:
        for what, one in (("loses the reply to", heard), ("loses", world)):
            unanswered = _moved(one, at, agent.answered(LOST), kinds)
            yield Event(peer, what, unanswered.spending("lost"), agent.call, True)


def _command_ends(world: World, at: int, host: Host, kinds: dict[int, Kind]) -> Event:
    version = host.agent.loads
    if host.is_dead or kinds[version] is not Kind.GOOD:
        failed = _moved(world, at, host.agent.answered("exit status 1"), kinds)
        return Event(host.peer, "fails to load", failed, version)
    world = world.with_host(at, host._replace(service=Service.IN, serves=version))
    world = world._replace(truth=world.truth._replace(proven=world.truth.proven | {version}))
    return Event(
        host.peer, "has loaded", _moved(world, at, host.agent.answered(None), kinds), version
    )


def _moved(world: World, at: int, agent: Agent, kinds: dict[int, Kind]) -> World:
    """Give a host the next state of its agent. A command takes the server out of service."""
    host = world.hosts[at]
    service, is_dead = host.service, host.is_dead
    if agent.loads:
        is_dead = is_dead or kinds[agent.loads] is Kind.CRASHING
        if service is Service.IN and host.serves:
            service = Service.BUSY
    elif service is Service.BUSY and agent.work is None:
        service = Service.DOWN
    moved = host._replace(agent=agent, service=service, is_dead=is_dead)
    return world.with_host(at, moved)


def _killed(host: Host, process: Process) -> Host:
    return host._replace(
        agent=host.agent.killed(),
        process=process,
        taken=host.taken and host.taken._replace(course=Course(host.taken.record.version)),
        service=Service.DOWN if host.service is Service.BUSY else host.service,
        interruptions=host.interruptions + bool(host.agent.loads),
    )


def _faults(world: World, at: int, host: Host) -> Iterator[Event]:
    budget, trackers, peer = world.budget, world.trackers, host.peer

    def fault(name: str, what: str, after: Host, trackers: Trackers) -> Event:
        return Event(peer, what, world.with_host(at, after, trackers).spending(name), None, True)

    if host.process is Process.UP:
        if budget.restarts:
            after = _killed(host, Process.UP)
            yield fault("restarts", "restarts", after, trackers.registered(peer))
        for name, what, process in (
            ("stops", "stops", Process.STOPPED),
            ("losses", "dies silently", Process.LOST),
        ):
            if getattr(budget, name):
                yield fault(name, what, _killed(host, process), trackers.without_lease(peer))
        if budget.cuts:
            after = host._replace(process=Process.CUT)
            yield fault("cuts", "is cut off", after, trackers.without_lease(peer))
        if budget.deaths and host.serves and not host.is_dead:
            yield fault("deaths", "loses its server", host._replace(is_dead=True), trackers)
    if budget.replacements and peer.endswith("1") and host.process is not Process.DRAINED:
        new = Host(f"{peer[0]}2", host.agent.with_empty_disk())
        gone = trackers.without_lease(peer) if host.process is Process.UP else trackers
        yield fault("replacements", "is set up again", new, gone.registered(new.peer))
    if budget.drains and host.process is Process.LOST:
        drained, reply = trackers.after(write_of(Drain(f"host-{peer[0]}")))
        if "ok" in reply:
            yield fault("drains", "is drained", host._replace(process=Process.DRAINED), drained)


def _of_time(world: World) -> Iterator[Event]:
    trackers = world.trackers
    for peer in trackers.hosts:
        if (after := trackers.after_pause(peer)) is not trackers:
            yield Event(peer, "may try again", world._replace(trackers=after))
    if (after := trackers.later()) is not trackers:
        yield Event("a minute", "passes", world._replace(trackers=after))
    if world.budget.hours and (after := trackers.later(HOUR_MS)) is not trackers:
        later = world._replace(trackers=after).spending("hours")
        yield Event("an hour", "passes", later, None, True)


# -- jobs and operators ---------------------------------------------------------------------------


def released(world: World, version: int) -> World:
    trackers, _ = world.trackers.after(write_of(Tag(BARE, "stable", version)))
    return world._replace(trackers=trackers)


@cache
def outcome(trackers: Trackers, version: int) -> str:
    """Return how the client's wait for a version ends here; empty: it goes on."""
    wait = Wait(trackers.rollout, 0.0, version=version)
    return "failed" if wait.obstacle else "complete" if wait.is_complete else ""


def _of_jobs(world: World) -> Iterator[Event]:
    """The jobs begin in the order of their versions, and overlap in any way."""
    for at, job in enumerate(world.jobs):
        if (found := _of_job(world, job)) is not None:
            what, after, changed, detail = found
            jobs = (*world.jobs[:at], changed, *world.jobs[at + 1 :])
            yield Event(f"the job of v{job.version}", what, after._replace(jobs=jobs), detail)
        if job.stage == "new":
            return


def _of_job(world: World, job: Job) -> tuple[str, World, Job, Any] | None:
    trackers, ended = world.trackers, Job(job.version, job.style, "ended")
    if job.stage == "new":
        began = ended if job.style == "push" else job._replace(stage="waits")
        return "releases", released(world, job.version), began, job.version
    if job.stage == "undoes":
        if (after := _undone(world, *job.undo)) is None:
            return "is refused its undo", world, ended, job.undo
        return "undoes", after, ended, (*job.undo[:2], job.version)
    if job.stage == "ended" or not (end := outcome(trackers, job.version)):
        return None
    if end == "complete":
        return "succeeds", world, ended, job.version
    found, is_script = trackers.rollout, job.style == "script"
    if found.undo and (is_script or _is_own_failure(trackers, job.version)):
        undo = trackers.target, found.undo, 0 if is_script else found.release.number
        return "fails, and will undo", world, job._replace(stage="undoes", undo=undo), undo
    return "fails", world, ended, None


def _is_own_failure(trackers: Trackers, version: int) -> bool:
    try:
        check_meant(trackers.rollout, version, unless_complete=True)
    except Conflict:
        return False
    return has_failed(trackers.rollout)


def _undone(world: World, version: int, to: int, gives_up: int = 0) -> World | None:
    """Return the state after the client's move of the tag; None: the trackers refuse it."""
    back = Tag(BARE, "stable", to, version, gives_up=gives_up)
    trackers, reply = world.trackers.after(write_of(back))
    truth = world.truth._replace(undone=world.truth.undone | {version})
    return world._replace(trackers=trackers, truth=truth) if "ok" in reply else None


def _of_operator(world: World) -> Iterator[Event]:
    trackers, budget = world.trackers, world.budget
    if budget.arrivals:
        new = Host(f"{'xy'[budget.arrivals - 1]}1", world.hosts[0].agent.with_empty_disk())
        after = world.with_host(len(world.hosts), new, trackers.registered(new.peer))
        yield Event(new.peer, "arrives", after.spending("arrivals"), None, True)
    if budget.undos and (to := trackers.rollout.undo):
        after = _undone(world, trackers.target, to).spending("undos")
        yield Event("an operator", "undoes", after, (trackers.target, to, None), True)
    if budget.retries and trackers.rollout.halted:
        retried, _ = trackers.after(write_of(RetryRollout(NAME)))
        after = world._replace(trackers=retried).spending("retries")
        yield Event("an operator", "retries", after, None, True)
    if budget.upgrades:
        raised, _ = trackers.after((("op", RAISE_VERSION), ("version", NEWEST)))
        after = world._replace(trackers=raised).spending("upgrades")
        yield Event("an operator", "upgrades", after, None, True)
    elif budget.trims and all(one.stage != "new" for one in world.jobs):
        trimmed, reply = trackers.after(write_of(SetOwnRetention(BARE, 1)))
        after = world._replace(trackers=trimmed).spending("trims")
        yield Event("retention", "drops", after, str(reply["ok"]["dropped"]), True)
