"""Which host lacks which version, and why: the placements and agents in ``/stats`` and the metrics.

A cluster may have 500 placements on 10,000 hosts each. They are examined in passes, a slice at a
time, and the result of the last complete pass is shown. Each update begins with a new pass, which
ends within it for up to 5,000 pairs of a host and a placement.
"""

from __future__ import annotations

import json
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Generator, Sequence
from dataclasses import field
from itertools import accumulate, groupby
from operator import itemgetter
from typing import Any, Final, NamedTuple

from tracker_raft.admin.monitoring.fleet import (
    PlacementStatus,
    has_failed_switch,
    is_held_up,
    is_missed,
    needs_person,
)
from tracker_raft.machine import TrackerMachine
from tracker_raft.machine.access.namespaces import View
from tracker_raft.machine.placement.agents.rendezvous import PlacementKey
from tracker_raft.machine.placement.rollouts.progress import DueVersion
from tracker_raft.protocol.namespaces import namespace_of
from tracker_raft.protocol.placed_repos import repo_url
from tracker_raft.protocol.placements import RolloutState, has_files
from tracker_raft.protocol.turns import SwitchState
from tracker_raft.support.structs import dataclass
from tracker_raft.support.system.tasks import Slices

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
ROLLOUTS: Final = (
    PlacementStatus.HALTED,
    PlacementStatus.BLOCKED,
    PlacementStatus.FAILED,
    PlacementStatus.RUNNING,
)
"""The most urgent comes first. Only a host that is down makes a rollout count as blocked."""
SWITCHES: Final = ("queued", "switching", "failed", "retrying")
VERSIONS_SHOWN: Final = 5
"""Of those that the hosts of one placement run."""

Row = dict[str, Any]


@dataclass(frozen=True, slots=True)
class HostCounts:
    """The result of a pass in numbers."""

    live: int = 0
    gone: int = 0
    left: int = 0
    """Agents that are gone for good, because they were drained or revoked. They are not among
    ``gone``."""
    down: int = 0
    """Agents with a server that is out of service after a failure, unless they are skipped."""
    skipped: int = 0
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


class Seen(NamedTuple):
    """What somebody sees of a pass."""

    counts: HostCounts | None
    """None: the first pass goes on."""
    placements: list[Row]
    """The first ones, the most urgent status first."""
    agents: list[Row]
    """The first ones, those that are gone or fail before the others."""


@dataclass(slots=True)
class _Troubled:
    """The agents that have trouble with the names of one namespace."""

    failing: set[str] = field(default_factory=set)
    down: set[str] = field(default_factory=set)
    skipped: set[str] = field(default_factory=set)

    def add(self, host: Row) -> None:
        if host.get("skipped"):
            self.skipped.add(host["peer"])
            return
        if host["state"] == RolloutState.FAILED:
            self.failing.add(host["peer"])
        if host.get("down"):
            self.down.add(host["peer"])

    def update(self, other: _Troubled) -> None:
        self.failing |= other.failing
        self.down |= other.down
        self.skipped |= other.skipped


@dataclass(slots=True)
class _Pass:
    """What a pass has found. It is kept by name, so that closed namespaces can be left out."""

    rows: list[Row] = field(default_factory=list)
    """All placements, the most urgent first."""
    incomplete_ms: dict[PlacementKey, int] = field(default_factory=dict)
    switches: dict[str, Counter[str]] = field(default_factory=dict)
    """By reference."""
    troubled: defaultdict[str, _Troubled] = field(default_factory=lambda: defaultdict(_Troubled))
    """By namespace."""
    agents: list[Row] = field(default_factory=list)
    states: Counter[str] = field(default_factory=Counter)
    """Of all agents."""

    def seen_by(self, sees: View | None) -> Seen:
        rows = [row for row in self.rows if sees is None or sees(row["name"])]
        troubled, switches = _Troubled(), Counter[str]()
        for namespace in {namespace_of(row["name"]) for row in rows}:
            troubled.update(self.troubled[namespace])
        most_urgent = {row["name"]: row for row in reversed(rows)}
        for name in most_urgent:
            switches.update(self.switches.get(name, ()))
        rollouts = Counter(row["status"] for row in most_urgent.values() if _is_rollout(row))
        times_ms = [self.incomplete_ms[r["name"], r["on"]] for r in rows if not r["complete"]]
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
        self._found: _Pass | None = None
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

    def seen_by(self, sees: View | None) -> Seen:
        """The last complete pass, without the names that ``sees`` hides."""
        if sees is None or self._found is None:
            return Seen(self.counts, self.placements, self.agents)
        return self._found.seen_by(sees)

    def look(self) -> bool:
        """Go on with an unfinished pass, ten times a second; returns whether none is left."""
        if self._pass is not None and next(self._pass, self) is self:
            self._pass = None
        return self._pass is None

    # -- a pass: each step is a slice -------------------------------------------------------------

    def _examine(self) -> Generator[None]:
        found, since_s = _Pass(), dict[PlacementKey, float]()
        keys = [row[:2] for row in self._machine().placements.rows()]
        for name, of_name in groupby(keys, key=itemgetter(0)):
            failed: dict[str, str] = {}
            for key in of_name:
                row = yield from self._rollout(key, found.troubled[namespace_of(name)], failed)
                if row is None:
                    continue
                if not row["complete"]:
                    since_s[key] = self._since_s.get(key, self._clock())
                found.rows.append(row)
                yield
            turns = self._machine().placements.rollouts.replies.summary(name, self._now_ms())
            if turns is not None:
                found.switches[name] = _switches(turns, failed)
        failing = set[str]().union(*(one.failing for one in found.troubled.values()))
        found.agents, found.states = yield from self._agents(failing)
        now_s = self._clock()
        found.incomplete_ms = {key: round((now_s - at_s) * 1000) for key, at_s in since_s.items()}
        found.rows.sort(key=_placement_order)
        self.counts, self.placements, self.agents = found.seen_by(None)
        self._found, self._since_s = found, since_s

    def _rollout(
        self, key: PlacementKey, troubled: _Troubled, failed: dict[str, str]
    ) -> Generator[None, None, Row | None]:
        """The row of a placement; None: it has ended. Adds to ``troubled``, and to ``failed`` the
        agents whose switch has ``failed`` or is ``retrying``."""
        placements, now_ms = self._machine().placements, self._now_ms()
        if key not in placements:
            return None
        row, due = placements.row(key, now_ms), placements.due(key, now_ms)
        whole = placements.rollouts.replies.of_rollout(row["name"], now_ms)
        unknown = 0 if placements.rollouts.knows_hosts else None
        stop, stopper = _stop(row, whole)
        states, switches = Counter[str](), Counter[tuple[str, str | None]]()
        skipped, runs = Counter[str](), Counter[int]()
        percent = rate_bytes_s = stored = down = 0
        shown, peers = list[Row](), list(due.peers)
        for start in range(0, len(peers), SLICE):
            if start:
                yield
            progress = self._machine().placements.progress
            has, lacks = progress.divide(peers[start : start + SLICE], due)
            lacking = [progress.row(peer, due) for peer in lacks]
            for one in lacking:
                troubled.add(one)
                if one.get("skipped"):
                    skipped[one["state"]] += 1
                elif has_failed_switch(one):
                    failed[one["peer"]] = "retrying" if one.get("retries") else "failed"
                if one.get("down"):
                    down += 1
                elif one.get("runs") and one["state"] != RolloutState.GONE:
                    runs[one["runs"]] += 1
            states.update(one["state"] for one in lacking)
            switches.update((one["state"], one.get("switch")) for one in lacking)
            states[RolloutState.HAS] += len(has)
            stored += len(has)
            stored += sum(has_files(o["state"], o.get("switch"), o["percent"]) for o in lacking)
            percent += sum(one["percent"] for one in lacking)
            rate_bytes_s += sum(one["rate_bytes_s"] for one in lacking)
            shown = sorted([*shown, *lacking], key=_host_order)[:HOSTS_SHOWN]
            shown += [progress.row(peer, due) for peer in has[: HOSTS_SHOWN - len(shown)]]
        copies = states.total() - states[RolloutState.GONE] + due.unassigned
        if due.file is not None and states[RolloutState.HAS]:
            runs[due.file["version"]] += states[RolloutState.HAS]
        versions = [] if row.get("fetch_only") else sorted(runs.most_common(VERSIONS_SHOWN))
        status = stop or _status(states - skipped, due)
        return {
            **row,
            "label": repo_url(row["name"]),
            **_version(due),
            "status": status,
            "complete": status is PlacementStatus.COMPLETE,
            **{state.value: states[state] for state in RolloutState},
            "unassigned": due.unassigned,
            "queued": switches[RolloutState.WAITING, SwitchState.QUEUED],
            "switching": switches[RolloutState.FETCHING, SwitchState.SWITCHING],
            "down": down,
            "skipped": skipped.total(),
            "runs": [{"version": version, "hosts": hosts} for version, hosts in versions],
            "last_good": whole.get("last_good", unknown),
            "undo": whole.get("undo", unknown),
            "stored": stored,
            "failure": stopper or _first_failure(shown),
            "percent": (percent + 100 * states[RolloutState.HAS]) // max(copies, 1),
            "rate_bytes_s": rate_bytes_s,
            "hosts": _fitting(shown, HOSTS_CHARS_MAX),
        }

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
        return _fitting(shown, AGENTS_CHARS_MAX), states


def _agent_order(row: Row, failing: set[str]) -> tuple[bool, bool, bool, str, str]:
    return "left" in row, not is_missed(row), row["peer"] not in failing, row["host"], row["peer"]


def _is_rollout(row: Row) -> bool:
    """Whether a placement is on its way to a version, or has stopped on that way."""
    return is_held_up(row) or row["status"] not in (
        PlacementStatus.BLOCKED,
        PlacementStatus.COMPLETE,
    )


def _placement_order(row: Row) -> tuple[int, bool, bool, str, str]:
    urgency = ROLLOUTS.index(row["status"]) if _is_rollout(row) else len(ROLLOUTS)
    return urgency, row["complete"], not needs_person(row["failure"] or {}), row["name"], row["on"]


def _host_order(row: Row) -> tuple[bool, bool, bool, int, str, str]:
    """Hosts that have failed, are down or switch are few among many that wait, and come first."""
    has_failed = row["state"] == RolloutState.FAILED and not row.get("skipped")
    is_special = row.get("down") or row.get("skipped") or row.get("switch") == SwitchState.SWITCHING
    is_stuck = has_failed and needs_person(row)
    return (
        not is_stuck,
        not has_failed,
        not is_special,
        ORDER.index(row["state"]),
        row["host"],
        row["peer"],
    )


def _switches(turns: Row, failed: dict[str, str]) -> Counter[str]:
    """The switches of a reference. The failure of a host that has left counts only in a halt."""
    found = Counter(failed.values())
    found["queued"], found["switching"] = turns["queued"], turns["switching"]
    if turns["halted"]:
        found["failed"] = max(found["failed"], 1)
    return found


def _stop(placement: Row, rollout: Row) -> tuple[PlacementStatus | None, Row | None]:
    """Whether a placement is halted or blocked, and by which host. That host may be gone, or in
    another placement. ``rollout``: as in the reply to ``rollout``."""
    if placement.get("at_once") or placement.get("at_once_percent"):
        for status in (PlacementStatus.HALTED, PlacementStatus.BLOCKED):
            if (host := rollout.get(status)) is not None:
                return status, _failure(host, SwitchState.FAILED)
    return None, None


def _first_failure(hosts: Sequence[Row]) -> Row | None:
    for one in hosts:
        if one["state"] == RolloutState.FAILED and not one.get("skipped"):
            return _failure(one, one["switch"] if has_failed_switch(one) else None)
    return None


def _failure(host: Row, switch: str | None) -> Row:
    keys = "peer", "host", "message", "retries"
    return {**{key: host[key] for key in keys if key in host}, "switch": switch}


def _version(due: DueVersion) -> Row:
    """What the hosts should have; null while no version has the name."""
    file = due.file or {}
    return {"version": file.get("version"), "bytes": file.get("size"), "bound": due.is_bound}


def _status(states: Counter[str], due: DueVersion) -> PlacementStatus:
    """Of a placement that no host has stopped. ``states``: of the hosts that are not skipped."""
    has_version = due.file is not None or due.is_bound
    lacking = states[RolloutState.FETCHING] + states[RolloutState.WAITING]
    if states[RolloutState.FAILED]:
        return PlacementStatus.FAILED
    if lacking and has_version:
        return PlacementStatus.RUNNING
    if lacking or due.unassigned or not states[RolloutState.HAS]:
        return PlacementStatus.BLOCKED
    return PlacementStatus.COMPLETE


def _fitting(rows: Sequence[Row], chars_max: int) -> list[Row]:
    """The first ``rows``, as many as there is room for."""
    sizes = accumulate(len(json.dumps(row)) for row in rows)
    return [*rows[: sum(size <= chars_max for size in sizes)]]
