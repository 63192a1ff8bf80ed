"""Visits every state of a scenario, breadth first, so that the trace to a violation is a shortest.

Hosts a and b are alike, so a state and its mirror image count as one. The search then shows that a
good release can complete from every state. It tries one from the deepest states, without faults or
an operator, and each success also holds for all states that lead there without them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any, NamedTuple

from peer.following.version_choice import Course
from tests.sim.fleet.model import promises
from tests.sim.fleet.model.agents import Agent, Known, Taken
from tests.sim.fleet.model.scenarios import Scenario
from tests.sim.fleet.model.trackers import Cluster, Trackers
from tests.sim.fleet.model.world import (
    Budget,
    Event,
    Host,
    Job,
    Kind,
    World,
    events,
    outcome,
    released,
)
from tracker_raft.versions import NEWEST, RELEASES_SINCE

CAN_COMPLETE = "a good release completes"


class Violation(AssertionError):
    def __init__(self, promise: str, why: str, trace: list[str]) -> None:
        lines = (f"{number:3}. {line}" for number, line in enumerate(trace, 1))
        super().__init__("\n".join([f"{promise}: {why}", *lines]))
        self.promise, self.trace = promise, trace


class Explored(NamedTuple):
    states: int
    events: int
    exempt: int
    """So many states need an operator (:func:`~.promises.needs_operator`)."""
    seen: frozenset[str]
    """The kinds of events that have happened."""


def explore(scenario: Scenario, version: int = NEWEST, only: Collection[str] = ()) -> Explored:
    """Raise :class:`Violation` for the first broken promise. ``only`` selects promises by name."""
    try:
        return _Search(scenario, version, only).run()
    finally:
        outcome.cache_clear()


class _Search:
    def __init__(self, scenario: Scenario, version: int, only: Collection[str]) -> None:
        self._scenario, self._only = scenario, only
        kinds = [Kind.GOOD] * scenario.history + [*scenario.releases, Kind.GOOD]
        self._kinds = dict(enumerate(kinds, 1))
        self._spare = len(kinds)
        """The good version that is released last."""
        self._cluster = Cluster(version - scenario.budget.upgrades)
        self._worlds: list[World] = []
        self._parents: list[int] = []
        self._sources: list[list[int]] = []
        """For each state, those that lead to it without a fault."""
        self._numbers: dict[object, int] = {}
        self._checked: set[Trackers] = set()
        self._completing: set[object] = set()
        """The keys of states after the last release, from which that completes."""

    def run(self) -> Explored:
        self._add(self._first(), -1)
        count, seen = 0, set()
        for number, world in enumerate(self._worlds):  # the list grows meanwhile
            is_last = True
            for event in events(world, self._kinds):
                count += 1
                seen.add(event.what)
                self._require(promises.of_event(world, event), number, event)
                following = self._add(event.world, number)
                if not event.is_fault and following != number:
                    is_last = False
                    self._sources[following].append(number)
            if is_last:
                self._require(promises.of_last_state(world), number)
        exempt = self._check_completion() if not self._only or CAN_COMPLETE in self._only else 0
        return Explored(len(self._worlds), count, exempt, frozenset(seen))

    def _first(self) -> World:
        """Return the state in which the earlier releases have completed, one after the other."""
        scenario, known = (
            self._scenario,
            Known(has_releases=self._cluster.version >= RELEASES_SINCE),
        )
        trackers = self._cluster.first(self._spare, scenario.at_once)
        hosts = []
        for letter in scenario.hosts:
            trackers = trackers.registered(f"{letter}1")
            first = trackers.assignments[f"{letter}1"].record
            taken = Taken(Course(1), first) if letter == "l" else None
            hosts.append(Host(f"{letter}1", Agent.new(known, is_server=letter != "s"), taken=taken))
        world = World(trackers, tuple(hosts))
        for version in range(1, scenario.history + 1):
            world = released(world, version)
            while event := next(self._progress(world), None):
                world = event.world
            assert promises.has_completed(world, version), world.trackers.rollout
        style = scenario.style
        if style == "flag" and self._cluster.version < RELEASES_SINCE:
            style = "script"
        jobs = tuple(Job(one, style) for one in range(scenario.history + 1, self._spare))
        return world._replace(jobs=jobs, budget=scenario.budget)

    def _progress(self, world: World) -> Iterator[Event]:
        return (one for one in events(world, self._kinds) if one.world != world)

    def _add(self, world: World, parent: int) -> int:
        number = self._numbers.setdefault(self._key(world), len(self._worlds))
        if number == len(self._worlds):
            self._worlds.append(world)
            self._parents.append(parent)
            self._sources.append([])
            self._require(promises.of_state(world), number)
            if world.trackers not in self._checked:
                self._checked.add(world.trackers)
                self._require(promises.of_trackers(world.trackers), number)
        return number

    def _key(self, world: World) -> object:
        own, mirrored = world.trackers.numbers
        hosts = [(one.peer[1], one.agent.number, *one[2:]) for one in world.hosts]
        if self._scenario.hosts.startswith("ab") and (mirrored, hosts[1]) < (own, hosts[0]):
            own, hosts[0], hosts[1] = mirrored, hosts[1], hosts[0]
        return own, *hosts, *world[2:]

    # -- a good release can complete --------------------------------------------------------------

    def _check_completion(self) -> int:
        """Return the number of exempt states."""
        can_complete, exempt = set[int](), 0
        for number in reversed(range(len(self._worlds))):
            world = self._worlds[number]
            if promises.needs_operator(world):
                exempt += 1
            elif number not in can_complete:
                if not self._completes(world):
                    self._report_stuck(can_complete)
                _spread(number, self._sources.__getitem__, can_complete)
        return exempt

    def _report_stuck(self, can_complete: set[int]) -> None:
        """Raise the violation for the nearest state from which no good release completes."""
        for number, world in enumerate(self._worlds):
            if number in can_complete or promises.needs_operator(world):
                continue
            if not self._completes(world):
                why = f"from here, v{self._spare} cannot complete without an operator"
                raise Violation(CAN_COMPLETE, why, self._trace(number))

    def _completes(self, world: World) -> bool:
        """Search depth first for one way in which the spare version completes."""
        first = released(world, self._spare)._replace(jobs=(), budget=Budget())
        path = [(self._key(first), self._progress(first))]
        visited = {path[0][0]}
        while path:
            if (event := next(path[-1][1], None)) is None:
                path.pop()
            elif (key := self._key(event.world)) not in visited:
                if key in self._completing or promises.has_completed(event.world, self._spare):
                    self._completing.update(one for one, _ in path)
                    return True
                visited.add(key)
                path.append((key, self._progress(event.world)))
        return False

    # -- traces -----------------------------------------------------------------------------------

    def _require(self, broken: promises.Broken, number: int, event: Event | None = None) -> None:
        for promise, why in broken:
            if not self._only or promise in self._only:
                last = [] if event is None else [_line(event)]
                raise Violation(promise, why, self._trace(number) + last)

    def _trace(self, number: int) -> list[str]:
        lines = []
        while (parent := self._parents[number]) >= 0:
            following = events(self._worlds[parent], self._kinds)
            lines.append(_line(next(o for o in following if o.world == self._worlds[number])))
            number = parent
        return lines[::-1]


def _spread(first: int, sources: Callable[[int], Iterable[int]], reached: set[int]) -> None:
    waiting = [first]
    while waiting:
        if (number := waiting.pop()) not in reached:
            reached.add(number)
            waiting += sources(number)


def _line(event: Event) -> str:
    trackers = event.world.trackers
    rows = ", ".join(
        f"{row.peer} v{row.runs}{' down' * row.is_down}"
        + (f" {row.state} v{row.version}" if row.state else "")
        for row in trackers.hosts.values()
    )
    target = f"v{trackers.target}{' halted' * bool(trackers.rollout.halted)}"
    said = f"{event.who} {event.what} {_detail(event.detail)}"
    return f"{said:48} [{target}, good v{trackers.rollout.last_good}; {rows}]"


def _detail(detail: Any) -> str:
    if isinstance(detail, tuple) and isinstance(detail[0], tuple):
        call = dict(detail)
        flags = "".join(f", {key}" for key in ("down", "lagging") if call.get(key))
        if "step" in call:
            return f"{call['step']} v{call['version']}{flags}"
        return f"that it runs v{call.get('runs', 0)}{flags}"
    if isinstance(detail, tuple):
        return f"v{detail[0]} to v{detail[1]}"
    return f"v{detail}" if isinstance(detail, int) else detail or ""
