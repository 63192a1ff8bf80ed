"""Judges from the records of a run under faults which promises the cluster has kept. Pure.

A run is judged by what was recorded, so it can be judged again. :class:`Observations` and a
:class:`~tracker_raft.testing.linearizability.History` are all that is needed.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field
from itertools import pairwise
from typing import Any, NamedTuple, Self

from tracker_raft.config import ClientConfig
from tracker_raft.protocol.changes import NOWHERE, Place
from tracker_raft.support.arguments import (
    Duration,
    checked,
    in_seconds,
)
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.output.units import first_few
from tracker_raft.testing.linearizability import (
    FaultInterval,
    History,
    KeyValue,
    TimedOperation,
    check,
)
from tracker_raft.testing.replay import (
    CHANGES,
    READS,
    Answer,
    PlacedWrite,
    too_early,
    unexplained,
)
from tracker_raft.testing.resources import Trend, Usage, trends
from tracker_raft.testing.schedule import STOPPING

RECOVERS_S = ClientConfig().deadline_s
"""The time within which writes must resume after a fault. It is the default deadline of a call, so
a caller sees no error."""
SHOWN_MAX = 5
PUSHED, ROLLED_OUT, OFFLINE = "pushed", "rolled_out", "offline"
RELEASE_PROMISES = {
    PUSHED: "What was pushed stays, lost copies come back, and a repeated push makes one version.",
    ROLLED_OUT: "After 'rollout --wait' a job on each host gets that version.",
    OFFLINE: "What a host has, its jobs get with every tracker down, also after a restart.",
}

Span = tuple[float, float]
"""A time interval, as its start and end in seconds."""


class Transfer(NamedTuple):
    """The outcome of one command that shared or fetched a file.

    Attributes:
        at_s: When the command ended, in seconds since the history began.
        command: The command, such as ``get NAME``.
        is_right: Whether the command ended with the right bytes, or with an error that says why
            not.
        error: The command's error message, or the empty string if it had none.
    """

    at_s: float
    command: str
    is_right: bool
    error: str


@dataclass(slots=True)
class Observations(AsJson):
    """The facts that a run records about its writes and its cluster, besides the history of
    operations. :func:`judge` checks them.

    Attributes:
        answers: The tracker's answer to each acknowledged operation.
        refused: The names of the refused writes, apart from failed compare-and-sets, which the
            history has.
        present: The value of each name that exists at the end of the run.
        watched: The changes that a watch delivered, in the order of delivery.
        replicas: The index of the last applied entry and the hash of the state, by node.
        samples: The measurements of the trackers' resource use, in time order.
        transfers: The outcomes of the peers' transfers. The last one began after all faults. The
            list is empty for a run without peers.
        problems: Descriptions of other failures, such as a fault that did not heal or a leftover
            process.
        releases: The outcomes of the checks of releases, by the key of their promise in
            :data:`RELEASE_PROMISES`. A run without agents has none.
        continues_numbers: Whether the cluster continued the numbers of removed names from the start
            of the run on, as it does from cluster version 12.
    """

    answers: list[Answer] = field(default_factory=list)
    refused: list[str] = field(default_factory=list)
    present: dict[str, str] = field(default_factory=dict)
    watched: list[PlacedWrite] = field(default_factory=list)
    replicas: dict[str, tuple[int, str]] = field(default_factory=dict)
    samples: list[Usage] = field(default_factory=list)
    transfers: list[Transfer] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    releases: dict[str, list[Transfer]] = field(default_factory=dict)
    continues_numbers: bool = False

    @property
    def writes(self) -> list[PlacedWrite]:
        """The writes that were acknowledged."""
        return [one.written for one in self.answers if one.operation not in READS]

    @property
    def changes(self) -> list[PlacedWrite]:
        """The acknowledged writes that a watch must show. The registrations of peers are not among
        them."""
        return [one.written for one in self.answers if one.operation in CHANGES]

    def to_json(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def from_json(cls, value: dict[str, Any]) -> Self:
        """Rebuild the observations from :meth:`to_json`. Malformed input raises :class:`KeyError`,
        :class:`TypeError` or :class:`ValueError`."""

        def place(at: list[int]) -> Place:
            index, position = at
            return index, position

        releases = dict(value.get("releases", {}))
        return cls(
            [
                Answer(called, returned, place(at), *rest)
                for called, returned, at, *rest in value["answers"]
            ],
            value["refused"],
            value["present"],
            [PlacedWrite(place(at), *rest) for at, *rest in value["watched"]],
            {node: (index, state) for node, (index, state) in value["replicas"].items()},
            [Usage(*one) for one in value["samples"]],
            [Transfer(*one) for one in value["transfers"]],
            value["problems"],
            {key: [Transfer(*one) for one in rows] for key, rows in releases.items()},
            value.get("continues_numbers", False),
        )


@dataclass(frozen=True, slots=True)
class Finding(AsJson):
    """One promise, and whether the run kept it.

    Attributes:
        promise: The promise, as a sentence.
        kept: Whether the run kept the promise. One that the run did not test counts as not kept.
        found: What the run has shown, in words.
    """

    promise: str
    kept: bool
    found: str


@dataclass(frozen=True, slots=True)
class Outage:
    """How long one fault interrupted the writes."""

    fault: FaultInterval
    longest_s: float
    """The longest time without an acknowledged write, until the next fault."""
    counted_s: float
    """The longest time without an acknowledged write, counted only from when the cluster was
    expected to accept writes."""


@checked
def judge(
    history: History, evidence: Observations, *, recovers_s: Duration = RECOVERS_S
) -> list[Finding]:
    """Decide which promises of the cluster a run has kept.

    A promise that the run did not test counts as not kept. The result omits recovery for a run
    without faults, transfers without peers, releases without agents, and growth for a short run.

    Args:
        history: The operations and faults of the run.
        evidence: What the run observed, as :meth:`Workload.evidence` returns it.
        recovers_s: The time within which the cluster must serve again after a fault.

    Returns:
        One :class:`Finding` for each promise.

    Raises:
        BadRequest: An argument is invalid.

    Example:
        >>> findings = judge(load.history, load.evidence(), recovers_s="10s")
    """
    recovers_s = in_seconds(recovers_s)
    found, grown = outages(history), trends(evidence.samples)
    return [
        _present(evidence),
        _absent(history, evidence),
        _once(evidence),
        _linearizable(history, evidence),
        _replayed(evidence),
        _watch(evidence),
        _replicas(evidence),
        *([_recovery(found, recovers_s)] if found else []),
        *([_transferred(evidence.transfers)] if evidence.transfers else []),
        *(_released(key, evidence.releases) for key in RELEASE_PROMISES if evidence.releases),
        *([_resources(grown)] if grown else []),
        Finding(
            "Every fault heals, and no process or file is left.",
            not evidence.problems,
            "; ".join(evidence.problems) or "nothing was left",
        ),
    ]


def _present(evidence: Observations) -> Finding:
    writes = evidence.writes
    in_order = sorted({*writes, *evidence.watched}, key=lambda one: one.place)
    last = {one.name: one for one in in_order}
    removed = {one.name: one.place for one in in_order if one.value is None}

    def left(one: PlacedWrite) -> str | None:
        """Return the value that this write should have left, or None if its file was removed later.
        A tag is removed with its file."""
        file = one.name.partition("@")[0]
        return one.value if removed.get(file, NOWHERE) <= one.place else None

    lost = sorted(name for name, one in last.items() if evidence.present.get(name) != left(one))
    return Finding(
        "What was acknowledged is there.",
        bool(writes) and not lost,
        f"{len(lost)} of {len(last)} names are lost, or not as they were left: {first_few(lost)}"
        if lost
        else f"{len(writes):,} writes to {len(last):,} names, each as the last write left it",
    )


def _absent(history: History, evidence: Observations) -> Finding:
    written = {*_written(history)}
    happened = {(one.name, one.value) for one in evidence.watched if one.value is not None}
    there = sorted(name for name, _ in {*evidence.present.items(), *happened} - written)
    refused = len(evidence.refused) + sum(map(_is_refused, history))
    return Finding(
        "What was refused did not happen.",
        bool(refused) and not there,
        f"{len(there)} names had a value that was refused or that nobody wrote: {first_few(there)}"
        if there
        else f"{refused:,} writes were refused, none happened",
    )


def _once(evidence: Observations) -> Finding:
    writes = {one for one in evidence.watched if one.value is not None}
    times = Counter((one.name, one.value) for one in writes)
    twice = sorted(name for (name, _), number in times.items() if number > 1)
    return Finding(
        "No write runs twice, however often a client sends it.",
        bool(times) and not twice,
        f"{len(twice)} writes ran again: {first_few(twice)}"
        if twice
        else f"{len(times):,} writes, each with a value of its own, made one change each",
    )


def _linearizable(history: History, evidence: Observations) -> Finding:
    """Judge whether the history is linearizable. The final values count as reads after all other
    operations."""
    operations = list(history)
    times = Counter(name for name, _ in _written(history))
    end_s = max((one.returned or one.called for one in operations), default=0.0) + 1
    operations += [
        TimedOperation("end", ("read", name), value, end_s, end_s)
        for name, value in evidence.present.items()
        if times[name] > 1  # the others are judged by name
    ]
    verdict = check(operations, KeyValue())
    answered = any(operation.returned is not None for operation in history)
    return Finding(
        "Clients cannot tell the trackers from a single copy: the history is linearizable.",
        answered and bool(verdict),
        str(verdict),
    )


def _replayed(evidence: Observations) -> Finding:
    answers = evidence.answers
    kinds = Counter(one.operation for one in answers)
    odd = unexplained(answers, evidence.watched, continues_numbers=evidence.continues_numbers)
    wrong = [f"{one}; expected {other}" for one, other in odd]
    wrong += [f"{later}, asked for after {first}" for first, later in too_early(answers)]
    return Finding(
        "Every answer is that of one tracker without faults, at the log position that it "
        "names, and log positions agree with real time.",
        bool(answers) and not wrong,
        f"{len(wrong)} are not:\n" + "\n".join(wrong[:SHOWN_MAX])
        if wrong
        else f"{len(answers):,} answers are the same when the log is run again: "
        + ", ".join(f"{count:,} {operation}" for operation, count in sorted(kinds.items())),
    )


def _transferred(transfers: Sequence[Transfer]) -> Finding:
    *_, last = transfers
    errors = sum(bool(one.error) for one in transfers)
    wrong = [
        f"{one.command}: {one.error or 'wrong bytes'}" for one in transfers if not one.is_right
    ]
    if last.is_right and last.error:
        wrong.append(f"after all faults: {last.command}: {last.error}")
    return Finding(
        "A peer fetches the right bytes or gets a clear error, in time; after the faults it gets "
        "the bytes.",
        not wrong,
        first_few(wrong)
        or f"{len(transfers) - errors:,} files arrived whole, {errors:,} commands ended with an "
        f"error",
    )


def _released(key: str, releases: dict[str, list[Transfer]]) -> Finding:
    checks = releases.get(key, [])
    errors = sum(bool(one.error) for one in checks)
    wrong = [f"{one.command}: {one.error}" for one in checks if not one.is_right]
    return Finding(
        RELEASE_PROMISES[key],
        len(checks) > errors and not wrong,
        first_few(wrong)
        or f"{len(checks) - errors:,} checks passed, {errors:,} commands ended with a clear error "
        f"during a fault",
    )


def _resources(found: Sequence[Trend]) -> Finding:
    growing = [trend for trend in found if not trend.is_flat]
    return Finding(
        "Trackers take no more and more memory, descriptors, threads or disk space.",
        not growing,
        "; ".join(map(str, growing or found)),
    )


def _watch(evidence: Observations) -> Finding:
    places = [change.place for change in evidence.watched]
    ordered = all(one < other for one, other in pairwise(places))
    shown = {(one.place, one.name, one.value) for one in evidence.watched}
    missing = sorted({(one.place, one.name, one.value) for one in evidence.changes} - shown)
    found = f"{len(places):,} changes, each once and in the order of the log"
    if not ordered:
        found = "changes came twice or in another order than that of the log"
    elif missing:
        found = f"{len(missing)} changes were not shown: {first_few([*map(str, missing)])}"
    return Finding(
        "A watch shows every change once, in order.",
        bool(places) and ordered and not missing,
        found,
    )


def _replicas(evidence: Observations) -> Finding:
    states = set(evidence.replicas.values())
    found = ", ".join(
        f"{node}: {hash[:12]} at {index}" for node, (index, hash) in evidence.replicas.items()
    )
    return Finding("All replicas are equal.", len(states) == 1, found or "no replica answered")


def _recovery(found: Sequence[Outage], recovers_s: float) -> Finding:
    slow = [one for one in found if one.counted_s > recovers_s]
    worst = max(found, key=lambda one: one.counted_s)
    return Finding(
        f"Writes go on within {recovers_s:g} s of a fault that a majority survives, or of the end "
        f"of any other.",
        not slow,
        first_few([f"{one.fault.name}: {one.counted_s:.1f} s" for one in slow])
        or f"the longest of {len(found)} outages took {worst.counted_s:.2f} s ({worst.fault.name})",
    )


def outages(history: History) -> list[Outage]:
    """Return the outage of writes for each fault in ``history``, in the order in which the faults
    ended."""
    operations = list(history)
    end_s = max((one.called for one in operations), default=0.0)
    written = sorted(one.returned for one in operations if _is_write(one) and one.returned)
    stopped = [one.began for one in history.faults if one.name in STOPPING]
    ends = sorted([*written, *stopped])
    """The times at which an outage can end: at a write, or at a fault that stops all writes."""

    def outages_in(since_s: float, until_s: float, ends: Sequence[float]) -> list[Span]:
        """Return the intervals without a write that begin between ``since_s`` and ``until_s``,
        wherever they end."""
        inside = written[bisect_right(written, since_s) : bisect_left(written, until_s)]
        return [(at_s, _next(ends, at_s, end_s)) for at_s in (since_s, *inside)]

    found = []
    for fault in history.faults:
        ended_s = end_s if fault.ended is None else fault.ended
        until_s = min((one.began for one in history.faults if one.began >= ended_s), default=end_s)
        must_write_s = ended_s if fault.name in STOPPING else fault.began
        whole = outages_in(fault.began, until_s, written)
        counted = outages_in(must_write_s, until_s, ends)
        found.append(
            Outage(
                fault,
                max(min(to_s, max(until_s, fault.began)) - from_s for from_s, to_s in whole),
                max(to_s - from_s for from_s, to_s in counted),
            )
        )
    return found


def _next(times: Sequence[float], after_s: float, end_s: float) -> float:
    at = bisect_right(times, after_s)
    return times[at] if at < len(times) else max(end_s, after_s)


def _is_write(operation: TimedOperation) -> bool:
    return (
        isinstance(operation.input, tuple)
        and operation.input[0] in ("write", "cas")
        and not _is_refused(operation)
    )


def _is_refused(operation: TimedOperation) -> bool:
    """Return whether ``operation`` is a compare-and-set that found another value. A history omits
    all other refused operations."""
    return (
        isinstance(operation.input, tuple)
        and operation.input[0] == "cas"
        and operation.output is False
    )


def _written(history: History) -> Iterator[tuple[str, str]]:
    """Yield the name and value of every write that was not refused."""
    for one in history:
        if _is_write(one) and isinstance(one.input, tuple):
            yield one.input[1], one.input[-1]
