"""Runs the real state machine as a function from a state and a write to the next state.

A state is the rows of a snapshot, without what cannot change a decision. Many states of the fleet
share one, so each write is applied to it only once.

* The time is always :data:`NOW_MS`. When time passes, the times in the rows move back instead.
* Counters that only wake an agent or lengthen a pause are 0, and positions in a queue are ranks.
* The process of each agent has the run 1. A restart gives the rows of the former process the run 2.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cached_property
from hashlib import sha256
from types import SimpleNamespace
from typing import Any, Final

from tracker_raft.fleet.client.agent_client import _assignments
from tracker_raft.fleet.client.calls.placements import PlacementCalls
from tracker_raft.fleet.client.results import Assignment, Rollout
from tracker_raft.fleet.machine.copies.conditions import AWAY_MS
from tracker_raft.fleet.machine.rollouts.releases import ReleaseRow
from tracker_raft.fleet.machine.rollouts.rows import FAILED, HostRow
from tracker_raft.fleet.protocol.copies import RegisterAgent, ReportCopies
from tracker_raft.fleet.protocol.placements import AddPlacement
from tracker_raft.machine.tracker_machine import RAISE_VERSION, TrackerMachine
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.files import Versions
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.retention import Tag
from tracker_raft.versions import NEWEST

BARE: Final = "m"
NAME: Final = "m@stable"
NOW_MS: Final = 10**8
LEASE_MS: Final = 60_000
HOUR_MS: Final = 3_600_000
_UNREAD: Final = {"changes", "sessions", "replies"}
"""No rule of rollouts reads these tables."""
_UPGRADED: Final = (NEWEST,)
_TWINS: Final = {"a1": "b1", "a2": "b2", "host-a": "host-b"}
_TWINS.update({other: one for one, other in _TWINS.items()})

Rows = dict[str, tuple[Any, ...]]
Write = tuple[tuple[str, Any], ...]
"""The items of an operation's wire form."""


def content(version: int) -> bytes:
    return sha256(b"%d" % version).digest()


def write_of(operation: Operation) -> Write:
    return tuple(operation.to_wire().items())


class _Reads(PlacementCalls):
    def __init__(self, machine: TrackerMachine) -> None:
        self.call = lambda operation, **_: SimpleNamespace(body=machine.query(operation))


class Trackers:
    """One state of the trackers, with what its reads answer. Equal states are one object."""

    def __init__(self, cluster: Cluster, rows: Rows, machine: TrackerMachine) -> None:
        self.rows, self._cluster = rows, cluster
        self._next: dict[object, Any] = {}
        self.hosts: dict[str, HostRow] = {row.peer: row for row in rows.get("rollout_hosts", ())}
        self.assignments: dict[str, Assignment] = {}
        """That of each live agent."""
        self.views: dict[str, int] = {}
        """A number for each of those, which is the same for equal ones."""
        for peer, _, _, is_gone, _ in rows.get("agents", ()):
            if not is_gone:
                reply = machine.placements.assignments(peer)
                (self.assignments[peer],) = _assignments(reply).assignments
                self.views[peer] = cluster.views.setdefault(
                    self.assignments[peer], len(cluster.views)
                )
        self.marks = {row.peer: row.ready for row in rows.get("holders", ())}
        self.rollout: Rollout = _Reads(machine).rollout(NAME)
        self.target: int = self.rollout.file.version
        self.spared = frozenset(dict(machine.placements.rollouts.uses(BARE)))
        self.version = machine.version
        self.kept = {one["version"] for one in machine.query(Versions(BARE))["files"]}
        self.releases: tuple[ReleaseRow, ...] = rows.get("releases", ())
        """The oldest comes first. There is none below cluster version 7."""

    def after(self, write: Write) -> tuple[Trackers, dict[str, Any]]:
        """Return the state after a write, and the reply."""
        return self._once(write, lambda: self._cluster.applied(self.rows, dict(write)))

    def _once(self, key: object, compute: Callable[[], Any]) -> Any:
        if key not in self._next:
            self._next[key] = compute()
        return self._next[key]

    def registered(self, peer: str) -> Trackers:
        """Return the state after a new process of an agent has registered."""

        def compute() -> Trackers:
            rows = self.rows
            for kind in ("holders", "rollout_hosts"):
                rows = _edited(
                    rows, kind, lambda o: o._replace(run=2) if o.peer == peer and o.run else o
                )
            return self._cluster.applied(rows, register(peer).to_wire())[0]

        return self._once(("registered", peer), compute)

    def reconnected(self, peer: str) -> Trackers:
        """Return the state after the same process has registered again."""
        return self.after(write_of(register(peer)))[0]

    def marked(self, peer: str, mark: bytes, version: int) -> Trackers:
        """Return the state after an agent has reported its ready mark, or none, and its copy."""

        def compute() -> Trackers:
            held = (content(version),) if mark else ()
            lost = tuple(one for who, one in self.rows.get("copies", ()) if who == peer)
            lost = tuple(one for one in lost if one not in held)
            return self.after(write_of(ReportCopies(peer, 1, held, lost, 10**9, mark)))[0]

        return self._once(("marked", peer, mark), compute)

    def without_lease(self, peer: str) -> Trackers:
        def compute() -> Trackers:
            rows = _edited(
                self.rows, "agents", lambda o: (*o[:2], NOW_MS, *o[3:]) if o[0] == peer else o
            )
            return self._cluster.applied(rows, None)[0]

        return self._once(("without lease", peer), compute)

    def after_pause(self, peer: str) -> Trackers:
        """Return the state in which a host that has failed may try again."""

        def compute() -> Trackers:
            rows = _edited(
                self.rows,
                "rollout_hosts",
                lambda one: one._replace(due_ms=NOW_MS) if one.peer == peer else one,
            )
            return self._cluster.applied(rows, None)[0]

        row = self.hosts.get(peer)
        is_paused = row is not None and row.state == FAILED and row.due_ms
        return self._once(("pause", peer), compute) if is_paused else self

    def later(self, duration_ms: int = AWAY_MS) -> Trackers:
        """Return the state after a while, in which the live agents have renewed their leases."""

        def compute() -> Trackers:
            until_ms = NOW_MS + duration_ms + LEASE_MS
            rows = _edited(self.rows, "agents", lambda o: o if o[3] else (*o[:2], until_ms, *o[3:]))
            return self._cluster.applied(rows, None, duration_ms)[0]

        return self._once(("later", duration_ms), compute) if self._has_times else self

    @cached_property
    def _has_times(self) -> bool:
        return any(row[3] for row in self.rows["agents"]) or any(
            row.due_ms and row.state != FAILED for row in self.hosts.values()
        )

    @cached_property
    def numbers(self) -> tuple[int, int]:
        """The number of this state, and that of the one in which hosts a and b are exchanged."""
        mirrored = {kind: [*map(_mirrored, rows)] for kind, rows in self.rows.items()}
        return self._cluster.number(self.rows), self._cluster.number(mirrored)


def register(peer: str) -> RegisterAgent:
    return RegisterAgent(peer, f"host-{peer[0]}", lease_ms=LEASE_MS, run=1)


class Cluster:
    """All states of the trackers that one search has met, at one cluster version."""

    def __init__(self, version: int) -> None:
        self.version = version
        self.views: dict[Assignment, int] = {}
        self._states: dict[tuple[Any, ...], Trackers] = {}
        self._numbers: dict[frozenset[Any], int] = {}
        self._rows: dict[Any, Any] = {}

    def first(self, versions: int, at_once: int) -> Trackers:
        """Return the state in which the tag names the first of these versions, and is placed."""
        machine = self._loaded({})
        sizes = {"size": 10, "manifest_bytes": 100, "piece_bytes": 524_288, "replace": True}
        for version in range(1, versions + 1):
            _apply(machine, {"op": "publish", "name": BARE, "content": content(version), **sizes})
        _apply(machine, Tag(BARE, "stable", 1).to_wire())
        _apply(machine, AddPlacement(NAME, at_once=at_once).to_wire())
        return self._state_of(machine)

    def applied(
        self, rows: Rows, body: dict[str, Any] | None, later_ms: int = 0
    ) -> tuple[Trackers, dict[str, Any]]:
        """Apply one entry to a machine that has these rows."""
        machine = self._loaded(rows)
        reply = _apply(machine, body, later_ms)
        return self._state_of(machine), reply

    def number(self, rows: dict[str, Any]) -> int:
        key = frozenset((kind, frozenset(table)) for kind, table in rows.items())
        return self._numbers.setdefault(key, len(self._numbers))

    def _loaded(self, rows: Rows) -> TrackerMachine:
        """Load the rows as a snapshot's are, but without their encoding and checks."""
        machine = TrackerMachine()
        machine.time_ms = NOW_MS
        machine.features.version = rows.get("upgraded", (self.version,))[0]
        machine._by_kind["sessions"].load([(1, 0, NOW_MS)])
        for kind, table in rows.items():
            if kind != "upgraded":
                machine._by_kind[kind].load(table)
        return machine

    def _state_of(self, machine: TrackerMachine) -> Trackers:
        rows = {} if machine.version == self.version else {"upgraded": _UPGRADED}
        for kind, table in machine._by_kind.items():
            if kind not in _UNREAD and (found := [row for _, row in table.after(None)]):
                canonical = _canonical(kind, found, machine.time_ms)
                rows[kind] = self._rows.setdefault((kind, canonical), canonical)
        key = tuple(map(id, rows.values()))
        if key not in self._states:
            self._states[key] = Trackers(self, rows, machine)
        return self._states[key]


def _apply(
    machine: TrackerMachine, body: dict[str, Any] | None, later_ms: int = 0
) -> dict[str, Any]:
    index = machine.applied + 1
    request = (0, 0, 0) if body and body["op"] == RAISE_VERSION else (1, index, index)
    operations = [] if body is None else [pack_operation(*request, body)]
    replies = machine.apply(index, pack_entry(NOW_MS + later_ms, operations)).replies
    return replies[0] if replies else {}


def _edited(rows: Rows, kind: str, edit: Callable[[Any], Any]) -> Rows:
    return {**rows, kind: tuple(map(edit, rows[kind]))} if kind in rows else rows


def _canonical(kind: str, rows: list[Any], now_ms: int) -> tuple[Any, ...]:
    if kind == "holders":
        return tuple(row._replace(revision=1) for row in rows)
    if kind == "agents":
        return tuple((*row[:2], _lease_end(row[2] - now_ms, row[3]), *row[3:]) for row in rows)
    if kind == "rollout_hosts":
        return tuple(_canonical_hosts([HostRow(*row) for row in rows], now_ms))
    if kind == "releases":
        return tuple(
            o._replace(awaits_ms=o.awaits_ms and o.awaits_ms - now_ms + NOW_MS) for o in rows
        )
    return tuple(rows)


def _lease_end(left_ms: int, is_gone: bool) -> int:
    if not is_gone:
        return NOW_MS + LEASE_MS
    return NOW_MS if left_ms > -AWAY_MS else NOW_MS - AWAY_MS


def _canonical_hosts(rows: list[HostRow], now_ms: int) -> Iterator[HostRow]:
    orders = sorted({0, *(row.order for row in rows)})
    verdicts = sorted({0, *(row.verdict for row in rows)})
    for row in rows:
        left_ms = 2 * HOUR_MS if row.state == FAILED else row.due_ms - now_ms
        yield row._replace(
            order=orders.index(row.order),
            verdict=verdicts.index(row.verdict),
            asks=0,
            serial=0,
            retries=0,
            replaced_ms=row.replaced_ms and NOW_MS,
            since_ms=row.since_ms and NOW_MS,
            due_ms=row.due_ms and NOW_MS + left_ms,
        )


def _mirrored(value: Any) -> Any:
    if isinstance(value, tuple):
        return tuple(map(_mirrored, value))
    if type(value) is bytes and b"host-" in value:
        is_a = b"host-a" in value
        return value.replace(b"host-a", b"host-b") if is_a else value.replace(b"host-b", b"host-a")
    return _TWINS.get(value, value) if type(value) is str else value
