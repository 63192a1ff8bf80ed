"""Decides what an agent does next for each duty.

Assignments change, tasks fail and other processes change the store, in any order. So the agent
follows no script. In each pass the reconciler describes the host as an :class:`Observed`, and
:func:`plan` derives all remaining work from that. The few facts that the host cannot show pass from
one plan to the next as a :class:`Memory`. This module is pure.

Rules
-----
* A placed name is ready once its link has switched. A kept version is ready once it is durable.
* If a name needs a turn, the plan only fetches and prepares its version.
  :mod:`peer.fleet.agent.switching` decides the rest.
* A version that a push wants checked is hashed again, unless its fetch has just done that. No
  name switches to it before.
* A version that is no longer placed stays until the store needs its room. So a tag can move back
  without a fetch.
* A failed task is retried after a growing pause, or at once when its cause may have gone.
* If slow or absent trackers end a fetch, the fetch is delayed and is not reported as failed.
* A fetch that has no source, or a slow one, keeps no other fetch waiting. One that waits for a
  busy source or for this host's budget keeps its place, because more fetches would not help.
* Small versions have places of their own, so that large ones do not hold them up.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Container, Iterable, Mapping, Sequence, Set
from copy import replace
from enum import IntEnum, auto
from typing import Final, NamedTuple, Protocol

from msgspec import Struct, field

from peer.fleet.agent.reports import failure_report, progress_report
from peer.progress import Progress
from tracker_raft.fleet.protocol.agents import WORKS, AgentReport, FetchState
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.signatures import STAGED_AT_MS, time_of
from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.lateness import BEAT_S

RETRY_MIN_S: Final = 5.0
RETRY_MAX_S: Final = 60.0
LOCAL_RETRY_S: Final = 10.0
"""A task that failed through a fault of this host is retried within this time."""
DELAY_S: Final = 2.0
"""A fetch that the trackers have held up begins again after this time."""
AT_ONCE_MAX: Final = 4
"""The agent fetches this many small assigned contents at once, and as many large ones. Local
programs do not wait for them."""
SMALL_BYTES: Final = 16 * 1024 * 1024
GIVE_WAY_S: Final = 2.0
"""The time after which a fetch without a peer fails, if all slots are taken and other fetches may
be waiting."""
SLOW_AFTER_S: Final = 30.0
SLOW_BYTES_S: Final = 1_000_000
"""The rate below which a fetch counts as slow after :data:`SLOW_AFTER_S`. A slow fetch does not
count against :data:`AT_ONCE_MAX`."""
SLOW_MAX: Final = 28
"""This many slow or silent fetches may run beside the others. Local programs need slots too."""
WRITES_MAX: Final = 8
"""This many syncs, preparations and switches may run at once."""
CHECKS_MAX: Final = 4
"""This many stored versions are hashed at once. That takes long, so it delays no switch."""
DISK_BYTES_S: Final = 20e6
"""A sync or a check shows no progress, so it counts as progressing while it could run at this
rate."""

Check = tuple[bytes, int]
"""A content, and the number under which a push wants it hashed again."""


class Duty(NamedTuple):
    """Describes one assigned version, and whether this host accepts its signature."""

    reference: str
    record: FileRecord
    is_placed: bool
    """Whether jobs on this host use the version. If not, the host only keeps a copy."""
    mark: bytes
    """The id of this reference together with this version
    (:func:`~tracker_raft.fleet.protocol.copies.ready_mark`)."""
    refusal: str = ""
    """This says why the host refuses the version. It is empty if the host accepts it."""
    has_link: bool = True
    """Whether the host moves a link to this version. It is false for a fetch-only placement beside
    a paced rollout, because no link may run ahead of that rollout."""
    check: int = 0
    """The number under which a push wants the stored files hashed again, or 0."""
    refusal_code: FailureCode = FailureCode.OTHER


class Action(IntEnum):  # a plain Enum hashes in Python, and each pass looks up every task
    FETCH = auto()
    SYNC = auto()
    CHECK = auto()
    PREPARE = auto()
    SWITCH = auto()


class Task(NamedTuple):
    action: Action
    content: bytes
    reference: str = ""
    """The reference that the task prepares or switches. Fetches and syncs have no reference and no
    mark."""
    mark: bytes = b""


class Failure(Struct, frozen=True):
    reason: str
    retries: int
    retry_at_s: float
    is_delay: bool = False
    """If this is true, only the trackers were late, and the agent reports no failure."""
    code: FailureCode = FailureCode.OTHER

    def report(self, content: bytes) -> AgentReport:
        return failure_report(content, self.reason, self.retries, code=self.code)


def failure_after(
    before: Failure | None, reason: str, now_s: float, code: FailureCode = FailureCode.OTHER
) -> Failure:
    retries = 0 if before is None or before.is_delay else before.retries + 1
    return Failure(reason, retries, now_s + backoff_s(retries, RETRY_MIN_S, RETRY_MAX_S), code=code)


def delay_after(before: Failure | None, now_s: float) -> Failure:
    """Postpone a task that the trackers have held up. An earlier failure keeps its reason."""
    return replace(before or Failure("", 0, 0.0, is_delay=True), retry_at_s=now_s + DELAY_S)


class Running(NamedTuple):
    """Describes a task that has begun and has not ended."""

    age_s: float
    moment: Progress | None = None
    """This is the current progress of a fetch. Other tasks have none."""
    is_sourceless: bool = False
    """Whether this is a fetch that has found no source."""
    silent_s: float = math.inf
    """How long its download has neither received a byte nor worked on the files."""

    @property
    def is_idle(self) -> bool:
        """Return whether this is a fetch that keeps neither the network nor the disk busy."""
        is_slow = self.moment is not None and self.moment.rate_bytes_s < SLOW_BYTES_S
        return self.is_sourceless or (is_slow and self.age_s > SLOW_AFTER_S)


class Unfinished(Protocol):
    """Describes a content of which the store has only a part.
    :class:`peer.fleet.store.inventory.StoredContent` implements it."""

    @property
    def names(self) -> Sequence[str]: ...

    @property
    def pinned(self) -> bool: ...


class Memory(Struct, frozen=True):
    """Holds what the agent knows from earlier passes. Each plan drops what is no longer true."""

    switched: Mapping[str, bytes] = field(default_factory=dict)
    """The assigned version to which each reference's link was switched, as a :attr:`Duty.mark`."""
    prepared: frozenset[bytes] = frozenset()
    """The assigned versions that are durable and have paths, each as a :attr:`Duty.mark`."""
    repairs: Mapping[bytes, str] = field(default_factory=dict)
    """The agent fetches these damaged, lost or pinned contents, even without a duty. Each maps to
    one of its names, or to an empty string."""
    lost: frozenset[bytes] = frozenset()
    """These contents have left the store before their names have switched away from them."""
    unpublished: frozenset[bytes] = frozenset()
    """The trackers no longer know these damaged or lost contents, so only a pin gets one
    repaired."""
    checked: frozenset[Check] = frozenset()
    """This host has passed these checks, and the trackers still ask for them."""

    def after_success(self, task: Task, passed: Set[Check] = frozenset()) -> Memory:
        if passed:
            return replace(self, checked=self.checked | passed)
        if task.action is Action.SWITCH:
            return replace(self, switched={**self.switched, task.reference: task.mark})
        if task.action is Action.PREPARE:
            return replace(self, prepared=self.prepared | {task.mark})
        return self

    def after_not_found(self, content: bytes) -> Memory:
        return replace(self, unpublished=self.unpublished | {content})


class Observed(Struct, frozen=True):
    """Holds everything that a plan depends on."""

    now_s: float = 0.0
    duties: Sequence[Duty] = ()
    memory: Memory = field(default_factory=Memory)
    stored: Container[bytes] = ()
    durable: Container[bytes] = ()
    unfinished: Mapping[bytes, Unfinished] = field(default_factory=dict)
    damaged: Set[bytes] = frozenset()
    """These unfinished contents were whole once."""
    links: Mapping[str, bytes | None] = field(default_factory=dict)
    """This maps each switched reference to the content of its link. Broken links are left out."""
    held: Container[bytes] = ()
    """The assigned versions that need the trackers' permission before their links may move, each as
    a :attr:`Duty.mark`."""
    in_use: Mapping[bytes, Collection[bytes]] = field(default_factory=dict)
    """The contents that a name runs or may return to while it waits for a turn, by
    :attr:`Duty.mark`."""
    obstacles: Mapping[bytes, str] = field(default_factory=dict)
    """This says why stored contents do not count as copies."""
    excused: Collection[bytes] = ()
    """The contents whose swarms do not list this host, possibly because the trackers had an outage.
    They are not reported as failed."""
    running: Mapping[Task, Running] = field(default_factory=dict)
    failures: Mapping[Task, Failure] = field(default_factory=dict)
    succeeded: Container[Task] = ()
    """These tasks have succeeded since the last pass."""


class PassPlan(Struct):
    """Holds everything that the reconciler does and reports in one pass."""

    needed: dict[Task, str] = field(default_factory=dict)
    """These tasks are left to do, and each maps to a name. The reconciler drops other fetches."""
    begin: list[Task] = field(default_factory=list)
    give_way: list[Task] = field(default_factory=list)
    """These fetches fail now, because they have no source and others need their slots."""
    ready: dict[bytes, bytes] = field(default_factory=dict)
    """The content of each placed name that jobs can use now, by :attr:`Duty.mark`."""
    reports: list[AgentReport] = field(default_factory=list)
    memory: Memory = field(default_factory=Memory)
    """The facts that this plan passes on to the reconciler's next pass."""
    is_settled: bool = False
    """If this is true, the plan stays the same until something on the host changes."""


def is_staged(record: FileRecord) -> bool:
    """Return whether the record is signed as a staged version, which may never be published."""
    return time_of(record.signature) == STAGED_AT_MS


def checks_of(duties: Iterable[Duty]) -> frozenset[Check]:
    return frozenset((one.record.content, one.check) for one in duties if one.check)


def preparation(duty: Duty) -> Task:
    return Task(Action.PREPARE, duty.record.content, duty.reference, duty.mark)


def preparable(
    duties: Iterable[Duty], stored: Container[bytes], failures: Collection[Task]
) -> frozenset[bytes]:
    """Return the marks of the placed duties that are stored, unless their preparation failed."""
    here = [one for one in duties if one.is_placed and one.record.content in stored]
    if failures:
        here = [one for one in here if preparation(one) not in failures]
    return frozenset({one.mark for one in here})


def _remember(seen: Observed) -> Memory:
    """Drop from the memory what the host no longer confirms, and choose the repairs."""
    before = seen.memory
    # An old version is repaired only once the new one is here: the store may lack room for both.
    here = [one for one in seen.duties if one.record.content in seen.stored]
    in_use = (content for one in here for content in seen.in_use.get(one.mark, ()))
    missing = frozenset(content for content in in_use if content not in seen.stored)
    lost = missing.difference(seen.damaged)
    unpublished = before.unpublished & missing.union(seen.damaged)
    repairs = dict.fromkeys(sorted(lost - unpublished), "") | {
        content: one.names[0] if one.names else ""
        for content, one in seen.unfinished.items()
        if one.pinned or (content in seen.damaged and content not in unpublished)
    }
    switched = {
        one.reference: one.mark
        for one in here
        if before.switched.get(one.reference) == one.mark
        and seen.links.get(one.reference) == one.record.content
    }
    return Memory(
        switched=switched,
        prepared=before.prepared & preparable(seen.duties, seen.stored, seen.failures),
        repairs=repairs,
        lost=lost,
        unpublished=unpublished,
        checked=before.checked & checks_of(here),
    )


def _task_for(
    duty: Duty,
    seen: Observed,
    *,
    prepared: Container[bytes],
    switched: Container[bytes],
    unchecked: Container[bytes],
) -> Task | None:
    """Return the next task of an accepted duty, or None if it is done or waits for its turn."""
    content = duty.record.content
    if content not in seen.stored:
        return Task(Action.FETCH, content)
    if content in unchecked and (duty.check or duty.mark not in switched):
        return Task(Action.CHECK, content)
    if duty.is_placed and duty.mark in seen.held:
        return None if duty.mark in prepared else preparation(duty)
    if duty.is_placed and duty.has_link and duty.mark not in switched:
        return Task(Action.SWITCH, content, duty.reference, duty.mark)
    return None if content in seen.durable else Task(Action.SYNC, content)


def plan(seen: Observed) -> PassPlan:
    """Decide which tasks begin and end, what the agent reports, and what it remembers."""
    memory = _remember(seen)
    switched = set(memory.switched.values())
    unchecked = {content for content, _ in checks_of(seen.duties) - memory.checked}
    result, failed = PassPlan(), dict[bytes, AgentReport]()
    for duty in seen.duties:
        content = duty.record.content
        if duty.refusal:
            failed.setdefault(
                content, failure_report(content, duty.refusal, code=duty.refusal_code)
            )
        elif task := _task_for(
            duty, seen, prepared=memory.prepared, switched=switched, unchecked=unchecked
        ):
            result.needed.setdefault(task, duty.reference)
        else:
            if duty.is_placed and duty.mark not in seen.held:
                result.ready[duty.mark] = content
            if content in seen.obstacles:
                failed[content] = failure_report(content, seen.obstacles[content])
    # A report names a content, and a content has not failed while another name still works on it.
    for task in result.needed:
        failed.pop(task.content, None)
    assigned = {task.content for task in result.needed}
    for damaged, name in memory.repairs.items():
        result.needed.setdefault(Task(Action.FETCH, damaged), name)
    _schedule(seen, result)
    # Without a pause, a task that succeeds and does not help would be repeated in a tight loop.
    result.begin = [task for task in result.begin if task not in seen.succeeded]
    moving = {task.reference for task in result.begin if task.action is Action.SWITCH}
    staying = {name: mark for name, mark in memory.switched.items() if name not in moving}
    result.memory = replace(memory, switched=staying)
    result.is_settled = not result.needed and not seen.excused
    result.reports = _reports(seen, [t for t in result.needed if t.content in assigned], failed)
    return result


def _schedule(seen: Observed, into: PassPlan) -> None:
    """Choose the tasks that begin. New ones come first, then those that have waited longest."""
    waiting = [task for task in into.needed if task not in seen.running]
    again = [t for t in waiting if t in seen.failures and seen.failures[t].retry_at_s <= seen.now_s]
    again.sort(key=lambda task: seen.failures[task].retry_at_s)
    due = [*(task for task in waiting if task not in seen.failures), *again]

    checking = sum(task.action is Action.CHECK for task in seen.running)
    into.begin += [t for t in due if t.action is Action.CHECK][: max(CHECKS_MAX - checking, 0)]

    reads = Action.FETCH, Action.CHECK
    writing = [task for task in seen.running if task.action not in reads]
    busy = {task.reference for task in writing if task.reference}  # one switch of a name at a time
    writes = [t for t in due if t.action not in reads and t.reference not in busy]
    into.begin += writes[: max(WRITES_MAX - len(writing), 0)]

    fetching = {t: one for t, one in seen.running.items() if one.moment and t in into.needed}
    small = {one.record.content for one in seen.duties if one.record.size <= SMALL_BYTES}
    taken = Counter(task.content in small for task, one in fetching.items() if not one.is_idle)
    fetches = list[Task]()
    for task in due:
        if task.action is Action.FETCH and taken[is_small := task.content in small] < AT_ONCE_MAX:
            taken[is_small] += 1
            fetches.append(task)
    left = max(AT_ONCE_MAX + SLOW_MAX - len(fetching), 0)
    untried = sum(task not in seen.failures for task in fetches)
    silent = [t for t, one in fetching.items() if one.is_sourceless and one.age_s >= GIVE_WAY_S]
    # The trackers assign more kept versions only once these are here or have failed.
    into.give_way = [] if left else [task for task in silent if task not in seen.failures]
    others = [task for task in silent if task not in into.give_way]
    into.give_way += others[: max(untried - left - len(into.give_way), 0)]
    into.begin += fetches[: left + len(into.give_way)]


def _reports(
    seen: Observed, tasks: Iterable[Task], failed: dict[bytes, AgentReport]
) -> list[AgentReport]:
    """Build the reports. A failure stays in them until the next attempt receives data."""
    fetching = list[AgentReport]()
    kept = {bytes(one.record.content): one.record.size for one in seen.duties if not one.is_placed}
    for task in tasks:
        failure, running = seen.failures.get(task), seen.running.get(task)
        if failure is not None and failure.is_delay:
            failure = None
        moment = None if running is None else running.moment
        if running and moment is not None and (failure is None or moment.rate_bytes_s):
            report = progress_report(task.content, moment)
            fetching.append(report._replace(rate_bytes_s=_rate(running, moment)))
        elif running and failure is None and task.content in kept:
            if running.age_s < BEAT_S + kept[task.content] / DISK_BYTES_S:
                fetching.append(AgentReport(task.content, FetchState.FETCHING, 100, WORKS))
        elif failure is not None:
            failed[task.content] = failure.report(task.content)
    return [*failed.values(), *fetching]


def _rate(running: Running, moment: Progress) -> int:
    """Return the rate of a fetch, which shows the trackers whether it progresses right now."""
    if moment.phase != "fetching" or running.silent_s < BEAT_S:
        return max(round(moment.rate_bytes_s), WORKS)
    return round(moment.rate_bytes_s) if math.isinf(running.silent_s) else 0
