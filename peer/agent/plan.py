"""Decides what an agent does next for each name, and what it keeps. Pure.

Rules
-----
* A placed name is ready once its path has switched, a kept version once its content is durable.
* A name that needs a turn is only fetched and prepared here (:mod:`peer.agent.switching`).
* What is placed here is never evicted. An old version of a name counts as placed until the new one
  is here, so there is always one that can be used.
* Nothing is removed because it is no longer placed: it goes when its room is needed. So a tag can
  be moved back without a fetch.
* A failed task is tried again after a growing pause, and at once when its cause may have gone.
* A fetch that slow or absent trackers have ended is delayed. It is not reported as failed.
* A fetch without a source, or with a slow one, keeps no other fetch waiting.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Mapping, Sequence
from dataclasses import field, replace
from enum import Enum, auto
from typing import Final, NamedTuple, Protocol

from peer.agent.reports import failure_report, progress_report
from peer.progress import Progress
from tracker_raft.protocol.agents import AgentReport
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.signatures import time_of
from tracker_raft.protocol.staging import STAGED_AT_MS
from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.structs import dataclass

RETRY_MIN_S: Final = 5.0
RETRY_MAX_S: Final = 60.0
LOCAL_RETRY_S: Final = 10.0
"""At most between two attempts that this host itself lets fail."""
DELAY_S: Final = 2.0
"""Until a fetch begins again that the trackers have held up."""
AT_ONCE_MAX: Final = 4
"""Assigned contents fetched at a time. What programs of this host ask for does not wait."""
SILENT_AFTER_S: Final = 0.25
"""A fetch that has no peer after this time leaves its place to another one."""
GIVE_WAY_S: Final = 2.0
"""After this time it fails, if all places are taken and others may not have been tried yet."""
SLOW_AFTER_S: Final = 30.0
SLOW_BYTES_S: Final = 1_000_000
"""A fetch that is slower after this time leaves the link to others."""
SLOW_MAX: Final = 28
"""Slow and silent ones beside the others. Programs of this host need some places too."""
WRITES_MAX: Final = 8
"""Syncs and switches at a time."""


class Duty(NamedTuple):
    """One assignment that has a version, and what this host makes of its signature."""

    reference: str
    record: FileRecord
    is_placed: bool
    """Else the version is kept."""
    mark: bytes
    """Its :func:`~tracker_raft.protocol.copies.ready_mark`."""
    refusal: str = ""
    """Why it is not accepted."""
    has_link: bool = True
    """False: it is preheated beside a rollout with a limit, which no link may run ahead of."""


class Action(Enum):
    FETCH = auto()
    SYNC = auto()
    PREPARE = auto()
    SWITCH = auto()


class Task(NamedTuple):
    action: Action
    content: bytes
    reference: str = ""
    """Of a preparation or a switch."""
    mark: bytes = b""


@dataclass(frozen=True, slots=True)
class Failure:
    reason: str
    retries: int
    retry_at_s: float
    is_delay: bool = False
    """Only the trackers were late, so it is not reported."""

    def report(self, content: bytes) -> AgentReport:
        return failure_report(content, self.reason, self.retries)


def failure_after(before: Failure | None, reason: str, now_s: float) -> Failure:
    retries = 0 if before is None or before.is_delay else before.retries + 1
    return Failure(reason, retries, now_s + backoff_s(retries, RETRY_MIN_S, RETRY_MAX_S))


def delay_after(before: Failure | None, now_s: float) -> Failure:
    """After an attempt that the trackers have held up. An earlier failure stands as it was."""
    return replace(before or Failure("", 0, 0.0, is_delay=True), retry_at_s=now_s + DELAY_S)


class Running(NamedTuple):
    """A task that has begun."""

    age_s: float
    moment: Progress | None = None
    """Of a fetch."""

    @property
    def is_silent(self) -> bool:
        """Whether it is a fetch that gets nothing from anybody."""
        one = self.moment
        return one is not None and one.phase == "fetching" and not (one.peers or one.rate_bytes_s)

    @property
    def is_idle(self) -> bool:
        """Whether it is a fetch that keeps neither the link nor the disk busy."""
        if self.moment is None or self.age_s < SILENT_AFTER_S:
            return False
        is_stuck = self.age_s >= GIVE_WAY_S and not self.moment.rate_bytes_s
        is_slow = self.age_s > SLOW_AFTER_S and self.moment.rate_bytes_s < SLOW_BYTES_S
        return self.is_silent or is_slow or (is_stuck and self.moment.phase == "fetching")


@dataclass(frozen=True, slots=True)
class Observed:
    """All that a plan depends on."""

    now_s: float = 0.0
    duties: Sequence[Duty] = ()
    stored: Container[bytes] = ()
    durable: Container[bytes] = ()
    repairs: Mapping[bytes, str] = field(default_factory=dict)
    """The contents that are damaged, or lost while still in use, each with a name."""
    switched: Container[bytes] = ()
    """The marks of the duties whose paths lead to their versions."""
    obstacles: Mapping[bytes, str] = field(default_factory=dict)
    """Why stored contents do not count as copies."""
    running: Mapping[Task, Running] = field(default_factory=dict)
    failures: Mapping[Task, Failure] = field(default_factory=dict)
    held: Container[bytes] = ()
    """The marks of the duties whose paths only a turn may switch."""
    prepared: Container[bytes] = ()
    """The marks of the duties whose versions are durable, and have paths."""


@dataclass(slots=True)
class Plan:
    needed: dict[Task, str] = field(default_factory=dict)
    """All that is left to do, each with a name. Other tasks are dropped."""
    begin: list[Task] = field(default_factory=list)
    give_way: list[Task] = field(default_factory=list)
    """Fetches that fail now, for lack of a source."""
    ready: dict[bytes, bytes] = field(default_factory=dict)
    """The marks of the placed names that a job gets now, each with its content."""
    reports: list[AgentReport] = field(default_factory=list)


def is_staged(record: FileRecord) -> bool:
    """Whether it is signed as a version that may never be published."""
    return time_of(record.signature) == STAGED_AT_MS


def preparation(duty: Duty) -> Task:
    return Task(Action.PREPARE, duty.record.content, duty.reference, duty.mark)


def task_for(duty: Duty, seen: Observed) -> Task | None:
    """The next step for one accepted name. None: it is done, or waits for its turn."""
    content = duty.record.content
    if content not in seen.stored:
        return Task(Action.FETCH, content)
    if duty.is_placed and duty.mark in seen.held:
        return None if duty.mark in seen.prepared else preparation(duty)
    if duty.is_placed and duty.has_link and duty.mark not in seen.switched:
        return Task(Action.SWITCH, content, duty.reference, duty.mark)
    return None if content in seen.durable else Task(Action.SYNC, content)


def plan(seen: Observed) -> Plan:
    """What to begin, what to end and what to report."""
    result, failed = Plan(), dict[bytes, AgentReport]()
    for duty in seen.duties:
        content = duty.record.content
        if duty.refusal:
            failed.setdefault(content, failure_report(content, duty.refusal))
        elif (task := task_for(duty, seen)) is not None:
            result.needed.setdefault(task, duty.reference)
        else:
            if duty.is_placed and duty.mark not in seen.held:
                result.ready[duty.mark] = content
            if content in seen.obstacles:
                failed[content] = failure_report(content, seen.obstacles[content])
    # A report names a content. That has not failed while it is on its way under another name.
    for task in result.needed:
        failed.pop(task.content, None)
    assigned = {task.content for task in result.needed}
    for content, name in seen.repairs.items():
        result.needed.setdefault(Task(Action.FETCH, content), name)
    _schedule(seen, result)
    result.reports = _reports(seen, [t for t in result.needed if t.content in assigned], failed)
    return result


def _schedule(seen: Observed, into: Plan) -> None:
    """New tasks come first, then those that have waited longest."""
    waiting = [task for task in into.needed if task not in seen.running]
    again = [t for t in waiting if t in seen.failures and seen.failures[t].retry_at_s <= seen.now_s]
    again.sort(key=lambda task: seen.failures[task].retry_at_s)
    due = [*(task for task in waiting if task not in seen.failures), *again]

    writing = [task for task in seen.running if task.action is not Action.FETCH]
    busy = {task.reference for task in writing if task.reference}  # one switch of a name at a time
    writes = [t for t in due if t.action is not Action.FETCH and t.reference not in busy]
    into.begin += writes[: max(WRITES_MAX - len(writing), 0)]

    fetching = {t: one for t, one in seen.running.items() if one.moment and t in into.needed}
    fetches = [task for task in due if task.action is Action.FETCH]
    free = max(AT_ONCE_MAX - sum(not one.is_idle for one in fetching.values()), 0)
    left = max(AT_ONCE_MAX + SLOW_MAX - len(fetching), 0)
    untried = sum(task not in seen.failures for task in fetches[:free])
    silent = [t for t, one in fetching.items() if one.is_silent and one.age_s >= GIVE_WAY_S]
    # The trackers assign more kept versions only once these are here or have failed.
    into.give_way = [] if left else [task for task in silent if task not in seen.failures]
    others = [task for task in silent if task not in into.give_way]
    into.give_way += others[: max(untried - left - len(into.give_way), 0)]
    into.begin += fetches[: min(free, left + len(into.give_way))]


def _reports(
    seen: Observed, tasks: Iterable[Task], failed: dict[bytes, AgentReport]
) -> list[AgentReport]:
    """A failure is reported until the next attempt gets somewhere."""
    fetching = list[AgentReport]()
    for task in tasks:
        failure, running = seen.failures.get(task), seen.running.get(task)
        if failure is not None and failure.is_delay:
            failure = None
        moment = None if running is None else running.moment
        if moment is not None and (failure is None or moment.rate_bytes_s):
            fetching.append(progress_report(task.content, moment))
        elif failure is not None:
            failed[task.content] = failure.report(task.content)
    return [*failed.values(), *fetching]


class StoredName(Protocol):
    """A content in the store. :class:`peer.store.StoredContent` implements it."""

    @property
    def names(self) -> Collection[str]: ...


def to_keep(
    assigned: Mapping[str, bytes], stored: Mapping[bytes, StoredName], before: Iterable[bytes]
) -> set[bytes]:
    """The contents that count as placed here. ``assigned``: by name, as they were placed.
    ``before``: those that counted until now."""
    missing = {name for name, content in assigned.items() if content not in stored}
    old = {one for one in before if one in stored and missing.intersection(stored[one].names)}
    return old.union(assigned.values())
