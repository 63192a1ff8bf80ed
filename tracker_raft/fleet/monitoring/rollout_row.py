"""Describes one placed reference for ``/stats``: its hosts, its verdict and its latest releases.

A reference has one row, however many placements it has. The row comes from the same facts as the
reply to ``rollout``, but its hosts are read a slice at a time.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Generator, Sequence
from itertools import accumulate
from typing import Any, Final

from msgspec import Struct, field

from tracker_raft.client.decoding import decode
from tracker_raft.fleet.client.results import Rollout, RolloutHost
from tracker_raft.fleet.client.verdict import Standing, Status, Tally, Verdict, judge, standing_of
from tracker_raft.fleet.machine.agents.rendezvous import PlacementKey
from tracker_raft.fleet.machine.rollouts.progress import DueVersion
from tracker_raft.fleet.protocol.placements import RolloutState, has_files
from tracker_raft.fleet.protocol.releases import ReadReleases
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.origins.protocol.placed_repos import repo_url
from tracker_raft.protocol.fields import split_reference
from tracker_raft.support.output.hints import quoted_command

SLICE: Final = 100
"""Hosts examined in one slice, which takes up to a millisecond."""
HOSTS_SHOWN: Final = 20
RELEASES_SHOWN: Final = 10
VERSIONS_SHOWN: Final = 5
"""How many of the versions that the hosts run are shown."""
SELECTORS_SHOWN: Final = 2
HOSTS_CHARS_MAX: Final = 5_000
RELEASES_CHARS_MAX: Final = 2_000
CURE_CHARS_MAX: Final = 1_500
"""The largest size of a rollout's advice in ``/stats``. Hosts and users choose their names and
messages, so this limit and those on hosts and releases keep the document small."""
ORDER: Final = (
    RolloutState.FAILED,
    RolloutState.GONE,
    RolloutState.WAITING,
    RolloutState.FETCHING,
    RolloutState.HAS,
)
"""The order in which a rollout's hosts are listed by state. Those that need attention come
first."""

Row = dict[str, Any]


class Troubled(Struct):
    """The agents that have trouble with the names of one namespace."""

    failing: set[str] = field(default_factory=set)
    down: set[str] = field(default_factory=set)
    skipped: set[str] = field(default_factory=set)

    def add(self, host: RolloutHost) -> None:
        if host.skipped:
            self.skipped.add(host.peer)
            return
        if host.state is RolloutState.FAILED:
            self.failing.add(host.peer)
        if host.down:
            self.down.add(host.peer)

    def update(self, other: Troubled) -> None:
        self.failing |= other.failing
        self.down |= other.down
        self.skipped |= other.skipped


class RolloutRow:
    """Makes the row of one placed reference in ``/stats``, and adds its failing, down and skipped
    hosts to ``troubled``."""

    def __init__(
        self, machine: Callable[[], TrackerMachine], now_ms: int, troubled: Troubled
    ) -> None:
        self._machine, self._now_ms, self._troubled = machine, now_ms, troubled
        self._tally = Tally()
        self._counts = Counter[str]()
        """The totals over the rollout's hosts, by their keys in ``/stats``."""
        self._runs = Counter[int]()
        self._behind: dict[int, int] = {}
        """The number of releases by which each version that hosts run is behind."""
        self._shown: list[tuple[Any, Row]] = []
        """The hosts to show, as pairs of a sort key and a row."""

    @property
    def failed_switches(self) -> Counter[str]:
        """How many hosts have ``failed`` to switch, and how many are ``retrying``."""
        count = self._tally.count
        return Counter(failed=count(Standing.STUCK), retrying=count(Standing.RETRYING))

    def make(self, name: str, keys: Sequence[PlacementKey]) -> Generator[None, None, Row | None]:
        """Return the row, and yield between slices. None: the placements have ended meanwhile."""
        placed, peers, unassigned, due = list[Row](), dict[str, None](), 0, None
        for at, key in enumerate(keys):
            if at:
                yield
            if key in (placements := self._machine().placements):
                placed.append(placements.row(key, self._now_ms))
                due = placements.due(key, self._now_ms)
                whole = placements.rollouts.replies.of_rollout(name, self._now_ms)
                peers |= due.peers
                unassigned += due.unassigned
        if due is None:
            return None
        history = self._releases(name)
        every = list(peers)
        for start in range(0, len(every), SLICE):
            if start:
                yield
            self._examine(every[start : start + SLICE], due)
        reply = {**whole, "unassigned": unassigned, "bound": due.is_bound}
        reply |= {} if due.file is None else {"file": due.file}
        verdict = judge(decode(Rollout, reply, name=name, hosts=()), self._tally)
        terms, file = _terms(placed, whole), due.file or {}
        releases = fitting(history[:RELEASES_SHOWN], RELEASES_CHARS_MAX)
        return {
            **terms,
            "label": repo_url(name),
            "version": file.get("version"),
            "bytes": file.get("size"),
            "bound": due.is_bound,
            **_judged(name, verdict),
            **self._numbers(unassigned),
            "runs": [] if terms.get("fetch_only") else self._versions(file.get("version")),
            "last_good": whole.get("last_good", 0),
            "undo": whole.get("undo", 0),
            "unproven": whole.get("unproven", False),
            "hosts": fitting([row for _, row in self._shown], HOSTS_CHARS_MAX),
            "releases": releases,
            "releases_more": len(history) - len(releases),
        }

    def _releases(self, name: str) -> list[Row]:
        """Return the releases of the reference ``name``. One result is enough, because it sorts
        first among the references that begin with it."""
        read = ReadReleases(split_reference(name)[0], prefix=name, limit=1)
        found = self._machine().placements.rollouts.current_replies.histories(read, None)
        return [
            one for row in found["references"] if row["name"] == name for one in row["releases"]
        ]

    def _examine(self, peers: Sequence[str], due: DueVersion) -> None:
        progress = self._machine().placements.progress
        has, lacks = progress.divide(peers, due)
        self._tally.add_ready(len(has))
        self._counts.update(has=len(has), stored=len(has), percent=100 * len(has))
        # Ready hosts come last, so only the first few of them are read.
        for peer in [*lacks, *has[: max(HOSTS_SHOWN - len(self._shown) - len(lacks), 0)]]:
            row = progress.row(peer, due)
            self._shown.append((_order(host := decode(RolloutHost, row)), row))
            if peer not in has:
                self._add_lacking(host)
        self._shown.sort(key=lambda one: one[0])
        del self._shown[HOSTS_SHOWN:]

    def _add_lacking(self, host: RolloutHost) -> None:
        self._tally.add(host)
        self._troubled.add(host)
        counts, step = self._counts, (host.state, host.switch)
        counts[host.state.value] += 1
        counts["queued"] += step == (RolloutState.WAITING, SwitchState.QUEUED)
        counts["switching"] += step == (RolloutState.FETCHING, SwitchState.SWITCHING)
        counts["down"] += host.down
        counts["skipped"] += host.skipped
        counts["stored"] += has_files(host.state, host.switch, host.percent)
        counts["percent"] += host.percent
        counts["rate_bytes_s"] += host.rate_bytes_s
        if host.runs and not host.down and host.state not in (RolloutState.GONE, RolloutState.HAS):
            self._runs[host.runs] += 1
            self._behind[host.runs] = max(host.behind, self._behind.get(host.runs, 0))

    def _numbers(self, unassigned: int) -> Row:
        counts = self._counts
        keys = "queued", "switching", "down", "skipped", "stored", "rate_bytes_s"
        copies = len(self._tally) - counts["gone"] + unassigned
        return {
            **{key: counts[key] for key in (*(one.value for one in RolloutState), *keys)},
            "restarting": self._tally.count(Standing.RESTARTING),  # they are among ``gone``
            "unassigned": unassigned,
            "percent": counts["percent"] // max(copies, 1),
        }

    def _versions(self, present: int | None) -> list[Row]:
        """The versions that most hosts run."""
        runs = self._runs + Counter({present: self._counts["has"]} if present else {})
        return [
            {"version": version, "hosts": hosts}
            | ({"behind": self._behind[version]} if self._behind.get(version) else {})
            for version, hosts in sorted(runs.most_common(VERSIONS_SHOWN))
        ]


def _terms(placed: Sequence[Row], whole: Row) -> Row:
    """Merge the placements of a reference into the keys of one."""
    if len(placed) == 1:
        return placed[0]
    selectors, times = [one["on"] for one in placed], [one["ttl_ms"] for one in placed]
    others = len(selectors) - SELECTORS_SHOWN
    on = " or ".join(selectors[:SELECTORS_SHOWN] + [f"{others} more"] * (others > 0))
    terms = {
        "name": placed[0]["name"],
        "on": on if all(selectors) else "",
        "copies": max(one["copies"] for one in placed),
        "ttl_ms": max(times) if all(times) else 0,
    }
    if whole.get("at_once"):
        terms["at_once"] = whole["at_once"]
    if "soak_ms" in whole:
        terms["soak_ms"] = whole["soak_ms"]
    if all(one.get("fetch_only") for one in placed):
        terms["fetch_only"] = True
    return terms


def _judged(name: str, verdict: Verdict) -> Row:
    cure = verdict.cure
    if len(json.dumps(cure)) > CURE_CHARS_MAX:
        cure = f"{quoted_command('rollout', repo_url(name))} says what to do"
    return {
        "status": verdict.status,
        "complete": verdict.status is Status.COMPLETE,
        "severity": verdict.severity,
        "cure": cure,
        "failure": _failure(verdict),
    }


def _failure(verdict: Verdict) -> Row | None:
    if (host := verdict.culprit) is None:
        return None
    row: Row = {"peer": host.peer, "host": host.host, "message": host.message}
    if not isinstance(host, RolloutHost):  # it has halted or blocked the rollout
        return row | {"switch": SwitchState.FAILED}
    has_switched = standing_of(host) in (Standing.STUCK, Standing.RETRYING)
    retries = {"retries": True} if host.retries else {}
    return row | retries | {"switch": host.switch if has_switched else None}


def _order(host: RolloutHost) -> tuple[bool, bool, bool, int, str, str]:
    """Return the sort key of a host in a rollout. Hosts that have failed, are down or switch are
    few among many that wait, and come first."""
    standing = standing_of(host)
    has_failed = host.state is RolloutState.FAILED and not host.skipped
    is_special = host.down or host.skipped or standing in (Standing.SWITCHING, Standing.RESTARTING)
    rank = ORDER.index(host.state)
    return (
        standing is not Standing.STUCK,
        not has_failed,
        not is_special,
        rank,
        host.host,
        host.peer,
    )


def fitting(rows: Sequence[Row], chars_max: int) -> list[Row]:
    """Return as many of the first ``rows`` as fit into ``chars_max`` characters of JSON."""
    sizes = accumulate(len(json.dumps(row)) for row in rows)
    return [*rows[: sum(size <= chars_max for size in sizes)]]
