"""Which host lacks which version, and why: the placements and agents in ``/stats`` and the metrics.

A cluster may have 500 placements on 10,000 hosts each. They are examined in passes, a slice at a
time, and the result of the last complete pass is shown. Each update begins with a new pass, which
ends within it for up to 5,000 pairs of a host and a placement.
"""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Callable, Generator, Sequence
from dataclasses import field
from itertools import accumulate
from typing import Any, Final

from tracker_raft.machine import TrackerMachine
from tracker_raft.machine.placement.agents.rendezvous import PlacementKey
from tracker_raft.machine.placement.rollouts.progress import DueVersion
from tracker_raft.monitoring.fleet import PlacementStatus, has_failed_switch
from tracker_raft.protocol.placed_repos import repo_url
from tracker_raft.protocol.placements import RolloutState, has_files
from tracker_raft.protocol.turns import SwitchState
from tracker_raft.structs import dataclass
from tracker_raft.system.tasks import Slices

SLICE: Final = 100
"""Hosts examined in one slice, which takes 0.1 to 0.3 ms."""
SLICES: Final = 50
"""Of one update."""
SLICE_S: Final = 0.001
"""Time on the event loop without a pause."""
PLACEMENTS_SHOWN: Final = 20
HOSTS_SHOWN: Final = 20
"""Of one placement."""
AGENTS_SHOWN: Final = 50
HOSTS_CHARS_MAX: Final = 5_000
AGENTS_CHARS_MAX: Final = 20_000
"""Hosts choose their names, labels and messages. Fewer long ones are shown, so that the document
stays small."""
ORDER: Final = (
    RolloutState.FAILED,
    RolloutState.GONE,
    RolloutState.WAITING,
    RolloutState.FETCHING,
    RolloutState.HAS,
)
"""What needs attention comes first."""
STATUSES: Final = tuple(PlacementStatus)
ROLLOUTS: Final = (PlacementStatus.HALTED, PlacementStatus.FAILED, PlacementStatus.RUNNING)
SWITCHES: Final = ("queued", "switching", "failed")

Row = dict[str, Any]


@dataclass(frozen=True, slots=True)
class HostCounts:
    """The result of a pass in numbers."""

    live: int = 0
    gone: int = 0
    failing: int = 0
    """Live agents that cannot get something."""
    complete: int = 0
    """Placements that all their hosts have."""
    incomplete: int = 0
    incomplete_ms: int = 0
    """For how long a placement has not been complete, the longest; 0: all are."""
    rollouts: dict[str, int] = field(default_factory=lambda: dict.fromkeys(ROLLOUTS, 0))
    """Placed references, each by the most urgent status of its placements."""
    switches: dict[str, int] = field(default_factory=lambda: dict.fromkeys(SWITCHES, 0))
    """Pairs of a host and a reference. A host that returns is both switching and failed."""


class PlacedHosts:
    """``machine``: the present state machine. ``now_ms``: the logical time. ``is_busy``: as for
    :class:`Slices`."""

    def __init__(
        self,
        machine: Callable[[], TrackerMachine],
        now_ms: Callable[[], int],
        is_busy: Callable[[], bool] = lambda: False,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.counts: HostCounts | None = None
        """None: the first pass goes on."""
        self.placements: list[Row] = []
        """The first ones, the most urgent status first."""
        self.agents: list[Row] = []
        """The first ones, those that are gone or fail before the others."""
        self._machine = machine
        self._now_ms = now_ms
        self._is_busy = is_busy
        self._clock = clock
        self._pass: Generator[None] | None = None
        self._since_s: dict[PlacementKey, float] = {}
        """When each placement that is not complete was first seen so."""

    async def update(self) -> None:
        """Called before the result is shown."""
        if self._pass is None:
            self._pass = self._examine()
        slices = Slices(SLICE_S, self._is_busy)
        for _ in range(SLICES):
            if self.look():
                break
            await slices.pause()

    def look(self) -> bool:
        """Go on with an unfinished pass, ten times a second; returns whether none is left."""
        if self._pass is not None and next(self._pass, self) is self:
            self._pass = None
        return self._pass is None

    # -- a pass: each step is a slice -------------------------------------------------------------

    def _examine(self) -> Generator[None]:
        failing: set[str] = set()
        shown, since_s, complete = list[Row](), dict[PlacementKey, float](), 0
        statuses: dict[str, PlacementStatus] = {}
        for key in [row[:2] for row in self._machine().placements.rows()]:
            row = yield from self._rollout(key, failing)
            if row is None:
                continue
            if row["complete"]:
                complete += 1
            else:
                since_s[key] = self._since_s.get(key, self._clock())
            status: PlacementStatus = row["status"]
            statuses[key[0]] = min(statuses.get(key[0], status), status, key=STATUSES.index)
            shown = sorted([*shown, row], key=_placement_order)[:PLACEMENTS_SHOWN]
            yield
        agents, states = yield from self._agents(failing)
        live, gone = states["live"], states["gone"]
        now_s = self._clock()
        longest_ms = round((now_s - min(since_s.values(), default=now_s)) * 1000)
        by_status, turns = (
            Counter(statuses.values()),
            [*self._machine().placements.rollouts.summaries(self._now_ms())],
        )
        self.counts = HostCounts(
            *(live, gone, len(failing), complete, len(since_s), longest_ms),
            rollouts={status.value: by_status[status] for status in ROLLOUTS},
            switches={state: sum(one[state] for one in turns) for state in SWITCHES},
        )
        self.placements, self.agents, self._since_s = shown, agents, since_s

    def _rollout(self, key: PlacementKey, failing: set[str]) -> Generator[None, None, Row | None]:
        """The row of a placement; None: it has ended. Adds to ``failing``."""
        placements = self._machine().placements
        if key not in placements:
            return None
        row, due = placements.row(key, self._now_ms()), placements.due(key)
        halt = _halt(row, placements.rollouts.replies.summary(row["name"], self._now_ms()))
        states, switches = Counter[str](), Counter[tuple[str, str | None]]()
        percent = rate_bytes_s = stored = 0
        shown, peers = list[Row](), list(due.peers)
        for start in range(0, len(peers), SLICE):
            if start:
                yield
            progress = self._machine().placements.progress
            has, lacks = progress.divide(peers[start : start + SLICE], due)
            lacking = [progress.row(peer, due) for peer in lacks]
            states.update(one["state"] for one in lacking)
            switches.update((one["state"], one.get("switch")) for one in lacking)
            states[RolloutState.HAS] += len(has)
            stored += len(has)
            stored += sum(has_files(o["state"], o.get("switch"), o["percent"]) for o in lacking)
            percent += sum(one["percent"] for one in lacking)
            rate_bytes_s += sum(one["rate_bytes_s"] for one in lacking)
            failing.update(one["peer"] for one in lacking if one["state"] == RolloutState.FAILED)
            shown = sorted([*shown, *lacking], key=_host_order)[:HOSTS_SHOWN]
            shown += [progress.row(peer, due) for peer in has[: HOSTS_SHOWN - len(shown)]]
        copies = states.total() - states[RolloutState.GONE] + due.unassigned
        return {
            **row,
            "label": repo_url(row["name"]),
            **_version(due),
            **_judged(states, due, is_halted=halt is not None),
            "queued": switches[RolloutState.WAITING, SwitchState.QUEUED],
            "switching": switches[RolloutState.FETCHING, SwitchState.SWITCHING],
            "stored": stored,
            "failure": halt or _first_failure(shown),
            "percent": (percent + 100 * states[RolloutState.HAS]) // max(copies, 1),
            "rate_bytes_s": rate_bytes_s,
            "hosts": _fitting(shown, HOSTS_CHARS_MAX),
        }

    def _agents(self, failing: set[str]) -> Generator[None, None, tuple[list[Row], Counter[str]]]:
        """The first agents, and how many there are in each state."""

        def order(one: Row) -> tuple[bool, bool, str, str]:
            return one["state"] == "live", one["peer"] not in failing, one["host"], one["peer"]

        shown, states, after, more = list[Row](), Counter[str](), "", True
        while more:
            page = self._machine().placements.agents_after(after, SLICE, self._now_ms())
            found, more = page["agents"], page["more"]
            states.update(one["state"] for one in found)
            shown = sorted([*shown, *found], key=order)[:AGENTS_SHOWN]
            after = found[-1]["peer"] if found else ""
            yield
        return _fitting(shown, AGENTS_CHARS_MAX), states


def _placement_order(row: Row) -> tuple[int, bool, str, str]:
    needs_person = has_failed_switch(row["failure"] or {})
    return STATUSES.index(row["status"]), not needs_person, row["name"], row["on"]


def _host_order(row: Row) -> tuple[bool, bool, int, str, str]:
    """Hosts that have failed or switch are few among many that wait, and come first."""
    has_failed = row["state"] == RolloutState.FAILED
    needs_person = has_failed and has_failed_switch(row)
    is_urgent = has_failed or row.get("switch") == SwitchState.SWITCHING
    return not needs_person, not is_urgent, ORDER.index(row["state"]), row["host"], row["peer"]


def _halt(placement: Row, turns: Row | None) -> Row | None:
    """The failure that halts a placement, even if its host is gone or in another placement."""
    is_paced = placement.get("at_once") or placement.get("at_once_percent")
    if turns is None or not turns["halted"] or not is_paced:
        return None
    return _failure(turns["failure"], SwitchState.FAILED)


def _first_failure(hosts: Sequence[Row]) -> Row | None:
    for one in hosts:
        if one["state"] == RolloutState.FAILED:
            return _failure(one, one["switch"] if has_failed_switch(one) else None)
    return None


def _failure(host: Row, switch: str | None) -> Row:
    return {**{key: host[key] for key in ("peer", "host", "message")}, "switch": switch}


def _version(due: DueVersion) -> Row:
    """What the hosts should have; null while no version has the name."""
    file = due.file or {}
    return {"version": file.get("version"), "bytes": file.get("size"), "bound": due.is_bound}


def _judged(states: Counter[str], due: DueVersion, *, is_halted: bool) -> Row:
    """How many hosts are in each state, and what that means for the placement."""
    has_version = due.file is not None or due.is_bound
    lacking = states[RolloutState.FETCHING] + states[RolloutState.WAITING]
    if is_halted:
        status = PlacementStatus.HALTED
    elif states[RolloutState.FAILED]:
        status = PlacementStatus.FAILED
    elif lacking and has_version:
        status = PlacementStatus.RUNNING
    elif lacking or due.unassigned or not states[RolloutState.HAS]:
        status = PlacementStatus.BLOCKED
    else:
        status = PlacementStatus.COMPLETE
    return {
        "status": status,
        "complete": status is PlacementStatus.COMPLETE,
        **{state.value: states[state] for state in RolloutState},
        "unassigned": due.unassigned,
    }


def _fitting(rows: Sequence[Row], chars_max: int) -> list[Row]:
    """The first ``rows``, as many as there is room for."""
    sizes = accumulate(len(json.dumps(row)) for row in rows)
    return [*rows[: sum(size <= chars_max for size in sizes)]]
