"""Which host lacks which version, and why: the placements and agents in ``/stats`` and the metrics.

A cluster may have 500 placements on 10,000 hosts each. They are examined in passes, a slice at a
time, and the result of the last complete pass is shown. Each update begins with a new pass, which
ends within it for up to 5,000 pairs of a host and a reference.
"""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from itertools import groupby
from operator import itemgetter
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from tracker_raft.fleet.client.verdict import Status
from tracker_raft.fleet.monitoring.rollout_row import SLICE, RolloutRow, Row, Troubled, fitting
from tracker_raft.fleet.monitoring.summary import is_held_up, is_missed
from tracker_raft.machine.access.namespaces import View
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.namespaces import namespace_of
from tracker_raft.support.output.severity import Severity
from tracker_raft.support.system.tasks import Slices

SLICES: Final = 50
"""The most slices of the scan of all hosts that one update runs."""
SLICE_S: Final = 0.001
"""The longest time that the scan runs on the event loop without a pause."""
PLACEMENTS_SHOWN: Final = 20
"""The most placed references that ``/stats`` lists. Each appears once, with all its placements."""
AGENTS_SHOWN: Final = 50
AGENTS_CHARS_MAX: Final = 20_000
"""The largest size of the list of agents in ``/stats``. Hosts choose their names and labels, so
fewer agents are shown if those are long."""
ROLLOUTS: Final = (Status.HALTED, Status.BLOCKED, Status.FAILED, Status.RUNNING)
"""The statuses of an unfinished rollout, the most urgent first. Only a host that is down makes a
rollout count as blocked."""
SWITCHES: Final = ("queued", "switching", "failed", "retrying")


@dataclass(frozen=True, slots=True)
class HostCounts:
    """The numbers of agents, rollouts and switches that one scan of all placements has found."""

    live: int = 0
    gone: int = 0
    left: int = 0
    """Agents that are gone for good, because they were drained or revoked. They are not among
    ``gone``."""
    down: int = 0
    """Agents with a server that is out of service after a failure, unless they are skipped."""
    skipped: int = 0
    failing: int = 0
    """The number of live agents that have failed to fetch a version or to switch to it."""
    complete: int = 0
    """Placed references that all their hosts have."""
    incomplete: int = 0
    incomplete_ms: int = 0
    """The longest time for which a placed reference has been missing on some of its hosts, or 0 if
    all are complete."""
    rollouts: dict[str, int] = field(default_factory=lambda: dict.fromkeys(ROLLOUTS, 0))
    """Placed references, by their status."""
    switches: dict[str, int] = field(default_factory=lambda: dict.fromkeys(SWITCHES, 0))
    """The number of switches in each state, counted as pairs of a host and a reference. A host that
    returns to its previous version is both switching and failed."""


class Seen(NamedTuple):
    """The part of a scan of all placements and agents that one user may see."""

    counts: HostCounts | None
    """The totals of the scan, or None until the first scan has ended."""
    placements: list[Row]
    """The placed references to show, the most urgent status first."""
    agents: list[Row]
    """The agents to show. Those that are gone or fail come first."""


class _Pass(Struct):
    """The findings of one scan of all placements and agents. They are kept by name, so that closed
    namespaces can be left out."""

    rows: list[Row] = msgspec.field(default_factory=list)
    """All placed references, the most urgent first."""
    incomplete_ms: dict[str, int] = msgspec.field(default_factory=dict)
    switches: dict[str, Counter[str]] = msgspec.field(default_factory=dict)
    """The number of switches in each state, by placed reference."""
    troubled: defaultdict[str, Troubled] = msgspec.field(
        default_factory=lambda: defaultdict(Troubled)
    )
    """The agents that fail, are down or are skipped, by namespace."""
    agents: list[Row] = msgspec.field(default_factory=list)
    states: Counter[str] = msgspec.field(default_factory=Counter)
    """The numbers of all agents that are ``live``, are ``gone`` or have ``left``."""

    def seen_by(self, sees: View | None) -> Seen:
        rows = [row for row in self.rows if sees is None or sees(row["name"])]
        troubled, switches = Troubled(), Counter[str]()
        for namespace in {namespace_of(row["name"]) for row in rows}:
            troubled.update(self.troubled[namespace])
        for row in rows:
            switches.update(self.switches.get(row["name"], ()))
        rollouts = Counter(row["status"] for row in rows if _is_rollout(row))
        times_ms = [self.incomplete_ms[row["name"]] for row in rows if not row["complete"]]
        counts = HostCounts(
            live=self.states["live"],
            gone=self.states["gone"],
            left=self.states["left"],
            down=len(troubled.down),
            skipped=len(troubled.skipped),
            failing=len(troubled.failing),
            complete=len(rows) - len(times_ms),
            incomplete=len(times_ms),
            incomplete_ms=max(times_ms, default=0),
            rollouts={status.value: rollouts[status] for status in ROLLOUTS},
            switches={state: switches[state] for state in SWITCHES},
        )
        agents = sorted(self.agents, key=lambda one: _agent_order(one, troubled.failing))
        return Seen(counts, rows[:PLACEMENTS_SHOWN], agents)


class PlacedHosts:
    """Scans all placements and agents, a slice at a time, for ``/stats`` and the metrics.

    ``machine`` returns the present state machine, and ``now_ms`` the logical time. An update pauses
    while ``is_busy()``.
    """

    def __init__(
        self,
        machine: Callable[[], TrackerMachine],
        now_ms: Callable[[], int],
        is_busy: Callable[[], bool] = lambda: False,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.counts: HostCounts | None = None
        """The totals of the last complete scan, or None until the first one has ended."""
        self.placements: list[Row] = []
        """The placed references to show, the most urgent status first."""
        self.agents: list[Row] = []
        """The agents to show. Those that are gone or fail come first."""
        self._machine = machine
        self._now_ms = now_ms
        self._is_busy = is_busy
        self._clock = clock
        self._pass: Generator[None] | None = None
        self._found: _Pass | None = None
        self._since_s: dict[str, float] = {}
        """The time at which each incomplete reference was first seen to be incomplete."""

    async def update(self) -> None:
        """Begin or continue a scan of the hosts, for up to :data:`SLICES` slices. Call it before
        the result is shown."""
        if self._pass is None:
            self._pass = self._examine()
        slices = Slices(SLICE_S, self._is_busy)
        for _ in range(SLICES):
            if self.look():
                break
            await slices.pause()

    def seen_by(self, sees: View | None) -> Seen:
        """Return the result of the last complete scan, without the names that ``sees`` hides."""
        if sees is None or self._found is None:
            return Seen(self.counts, self.placements, self.agents)
        return self._found.seen_by(sees)

    def look(self) -> bool:
        """Run one slice of an unfinished scan, and return whether the scan is over. The monitor
        calls it ten times a second."""
        if self._pass is not None and next(self._pass, self) is self:
            self._pass = None
        return self._pass is None

    # -- a pass: each step is a slice -------------------------------------------------------------

    def _examine(self) -> Generator[None]:
        found, since_s = _Pass(), dict[str, float]()
        keys = [row[:2] for row in self._machine().placements.rows()]
        for name, of_name in groupby(keys, key=itemgetter(0)):
            making = RolloutRow(self._machine, self._now_ms(), found.troubled[namespace_of(name)])
            if (row := (yield from making.make(name, [*of_name]))) is None:
                continue
            if not row["complete"]:
                since_s[name] = self._since_s.get(name, self._clock())
            found.rows.append(row)
            turns = self._machine().placements.rollouts.replies.summary(name, self._now_ms())
            if turns is not None:
                found.switches[name] = _switches(turns, making.failed_switches)
            yield
        failing = set[str]().union(*(one.failing for one in found.troubled.values()))
        found.agents, found.states = yield from self._agents(failing)
        now_s = self._clock()
        found.incomplete_ms = {key: round((now_s - at_s) * 1000) for key, at_s in since_s.items()}
        found.rows.sort(key=_placement_order)
        self.counts, self.placements, self.agents = found.seen_by(None)
        self._found, self._since_s = found, since_s

    def _agents(self, failing: set[str]) -> Generator[None, None, tuple[list[Row], Counter[str]]]:
        """The first agents, and how many are ``live``, ``gone`` or have ``left``."""
        shown, states, after, more = list[Row](), Counter[str](), "", True
        while more:
            placements = self._machine().placements
            page = placements.agents_after(after, SLICE, self._now_ms())
            found, more = page["agents"], page["more"]
            for one in found:
                if placements.progress.has_left(one["peer"], one["host"]):
                    one["left"] = True
            states.update("left" if one.get("left") else one["state"] for one in found)
            shown = sorted([*shown, *found], key=lambda one: _agent_order(one, failing))
            del shown[AGENTS_SHOWN:]
            after = found[-1]["peer"] if found else ""
            yield
        return fitting(shown, AGENTS_CHARS_MAX), states


def _agent_order(row: Row, failing: set[str]) -> tuple[bool, bool, bool, str, str]:
    return "left" in row, not is_missed(row), row["peer"] not in failing, row["host"], row["peer"]


def _is_rollout(row: Row) -> bool:
    """Whether a reference is on its way to a version, or has stopped on that way."""
    return is_held_up(row) or row["status"] not in (Status.BLOCKED, Status.COMPLETE)


def _placement_order(row: Row) -> tuple[int, bool, bool, str]:
    urgency = ROLLOUTS.index(row["status"]) if _is_rollout(row) else len(ROLLOUTS)
    return urgency, row["complete"], row["severity"] != Severity.PROBLEM, row["name"]


def _switches(turns: Row, failed: Counter[str]) -> Counter[str]:
    """Count the switches of one reference by their state. The failure of a host that has left
    counts only while the rollout is halted."""
    found = Counter(failed)
    found["queued"], found["switching"] = turns["queued"], turns["switching"]
    if turns["halted"]:
        found["failed"] = max(found["failed"], 1)
    return found
