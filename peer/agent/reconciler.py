"""Brings the store and the paths in line with the assignments: observe, plan, act, report.

:mod:`peer.agent.plan` decides. Whatever can take long or can fail is a task of its own, so the
failure of one name holds up no other name and no report.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any, Final

from peer.agent.assignments import Assigned
from peer.agent.copy_reports import UNLISTED, UNLISTED_S, CopyReports
from peer.agent.fetches import ContentFetch, Fetches
from peer.agent.heartbeat import CALL_S, LEASE_S, RETRY_S, Heartbeat
from peer.agent.interfaces import Origins
from peer.agent.paths import PlacedPaths
from peer.agent.plan import (
    LOCAL_RETRY_S,
    SILENT_AFTER_S,
    Action,
    Duty,
    Failure,
    Observed,
    Plan,
    Running,
    Task,
    delay_after,
    failure_after,
    plan,
    preparation,
    to_keep,
)
from peer.agent.reports import failure_report, has_grown
from peer.agent.serving import StoreServing
from peer.agent.switches import Switches, Versions
from peer.store import ContentStore, Snapshot
from peer.support.boundary import BOUNDARY
from peer.tasks import Scope
from peer.trackers import Trackers, had_outage, is_outage
from peer.transfer.download.downloader import NoSource
from tracker_raft.errors import LocalError, NotFound, P2PError
from tracker_raft.protocol.commands import AgentReport, FileRecord
from tracker_raft.protocol.failure_phrases import NO_PEER
from tracker_raft.protocol.placed_repos import mark_of
from tracker_raft.support.structs import dataclass

LOOK_S: Final = 2.0
"""Between two looks at the store, which other processes change too."""
PROGRESS_S: Final = 1.0
"""Between two looks at running tasks."""
NO_MIRROR: Final = "this agent has no mirror; start it with --hf"
NO_SOURCE: Final = f"{NO_PEER} serves this version; the agent fetches others first and retries"

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Begun:
    done: Future[Any]
    at_s: float
    fetch: ContentFetch | None = None


@dataclass(frozen=True, slots=True)
class Parts:
    """What the reconciler observes and acts on."""

    store: ContentStore
    trackers: Trackers
    paths: PlacedPaths
    fetches: Fetches
    serving: StoreServing
    heartbeat: Heartbeat
    copies: CopyReports
    switches: Switches
    bound: Origins | None
    repos: Origins | None


class Reconciler:
    """A loop of ``scope``. Other threads call only :meth:`assign` and :meth:`changed`."""

    def __init__(self, scope: Scope, parts: Parts, on_event: Callable[[str], object]) -> None:
        self._scope, self._parts, self._on_event = scope, parts, on_event
        self._assigned: Assigned | None = None
        """None: the trackers have not said."""
        self._acted_on: Assigned | None = None
        self._begun: dict[Task, _Begun] = {}
        self._failures: dict[Task, Failure] = {}
        self._switched: dict[str, bytes] = {}
        """The mark of the duty that the path of each reference was switched for."""
        self._prepared = set[bytes]()
        """The marks of the duties whose versions were prepared for a turn."""
        self._retained: frozenset[str] | None = None
        self._protected: set[bytes] | None = None
        self._has_changed = True
        self._repairs: Mapping[bytes, str] = {}
        self._forgotten: set[bytes] = set()
        """Damaged or lost contents that have no name any more, and are not repaired."""
        self._lost = set[bytes]()
        """The versions that have left the store before their names have switched away."""
        self._problems: dict[str, str] = {}
        self._revision: int | None = None
        """Of the store, if the last turn left nothing to do."""
        self._room_bytes, self._room_at_s = 0, -math.inf
        self._loop = scope.every("agent-reconciler", self._step, first_s=None)

    def assign(self, assigned: Assigned) -> None:
        if assigned != self._assigned:
            self._assigned = assigned
            self.changed()

    def changed(self) -> None:
        """Something that it observes has changed."""
        self._has_changed = True
        self._loop.wake()

    def _step(self, now_s: float) -> float:
        has_changed, self._has_changed = self._has_changed, False
        revision, self._revision = self._revision, None
        assigned, parts = self._assigned, self._parts
        duties = () if assigned is None else assigned.duties
        succeeded = self._collect(now_s)
        parts.switches.collect(now_s)
        self._follow(assigned)
        try:
            if not has_changed and revision == parts.store.revision():
                self._revision = revision
                return LOOK_S
            snapshot = parts.store.snapshot()
        except P2PError as error:
            self._warn("read the store", error)
            parts.switches.step(assigned, Versions(), now_s)  # other hosts may wait behind this one
            failed = {one.record.content: str(error) for one in duties}
            self._report(assigned, Plan(reports=[*map(failure_report, failed, failed.values())]))
            return RETRY_S
        self._problems.pop("read the store", None)
        self._look_at_room(now_s)
        parts.switches.step(assigned, self._versions(duties, snapshot), now_s)
        decided = plan(self._observe(assigned, snapshot, now_s))
        with self._trying("protect the placed versions"):
            self._protect(assigned, snapshot)
        # Without a pause, a task that does not help would be repeated for ever.
        decided.begin = [task for task in decided.begin if task not in succeeded]
        self._act(decided, {one.mark: one for one in duties}, now_s)
        self._report(assigned, decided)
        if not decided.needed and not self._problems and parts.switches.is_idle:
            self._revision = snapshot.revision
        are_waiting = self._begun and len(decided.needed) > len(self._begun)
        return SILENT_AFTER_S if are_waiting else PROGRESS_S if self._begun else LOOK_S

    # -- observe ----------------------------------------------------------------------------------

    def _collect(self, now_s: float) -> set[Task]:
        """Take note of the tasks that have ended. Returns those that have succeeded."""
        succeeded = set[Task]()
        for task in [task for task, one in self._begun.items() if one.done.done()]:
            error = self._begun[task].done.exception()
            is_delayed = error is not None and self._is_delayed(task, error, now_s)
            self._drop(task)
            if task.action is Action.SWITCH:
                self._retained = None  # its name may have been unplaced meanwhile
            if is_delayed:
                self._failures[task] = delay_after(self._failures.get(task), now_s)
                continue
            if error is not None:
                self._fail(task, error, now_s)
                continue
            self._failures.pop(task, None)
            succeeded.add(task)
            if task.action is Action.SWITCH:
                self._switched[task.reference] = task.mark
            elif task.action is Action.PREPARE:
                self._prepared.add(task.mark)
        if succeeded:
            self._parts.copies.changed()
        return succeeded

    def _is_delayed(self, task: Task, error: BaseException, now_s: float) -> bool:
        """Whether the trackers have ended a fetch. Without their answers it may have lacked peers
        or a ticket, or its source may have lacked a lease."""
        if task.action is not Action.FETCH:
            return False
        if isinstance(error, NoSource):
            age_s = now_s - self._begun[task].at_s
            return had_outage(self._parts.trackers, min(age_s, LEASE_S))
        return is_outage(error)

    def _obstacles(self) -> dict[bytes, str]:
        parts, found = self._parts, self._parts.copies.obstacles()
        if UNLISTED in found.values() and had_outage(parts.trackers, UNLISTED_S):
            found = {content: why for content, why in found.items() if why != UNLISTED}
            self._has_changed = True  # it counts again once the trackers have answered for a while
        return found | parts.serving.obstacles()

    def _fail(self, task: Task, error: BaseException, now_s: float) -> None:
        before = self._failures.get(task)
        failure = failure_after(before, str(error), now_s)
        if isinstance(error, LocalError):  # others may make room, or mend the disk, at any time
            failure = replace(failure, retry_at_s=min(failure.retry_at_s, now_s + LOCAL_RETRY_S))
        if task.action is not Action.FETCH:  # a fetch says so itself
            if before is None or before.reason != failure.reason:
                self._on_event(f"{task.reference or f'content {task.content.hex()[:16]}'}: {error}")
        elif isinstance(error, NoSource) and task.content in self._repairs.keys() - self._lost:
            # Only a running fetch serves the good pieces, which another damaged copy may need.
            failure = replace(failure, retry_at_s=now_s + SILENT_AFTER_S)
        if task.content in self._repairs:
            with self._trying("look up a damaged version"):
                self._scope.spawn("agent-lookup", partial(self._look_up, task.content))
        self._failures[task] = failure

    def _look_up(self, content: bytes) -> None:
        try:
            self._parts.trackers.lookup(content, deadline_s=CALL_S)
        except NotFound:
            self._forgotten.add(content)

    def _look_at_room(self, now_s: float) -> None:
        if self._failures and now_s >= self._room_at_s:
            with self._trying("measure the room in the store"):
                before, self._room_bytes = self._room_bytes, self._parts.store.room_bytes()
                if has_grown(before, self._room_bytes) and math.isfinite(self._room_at_s):
                    self._retry_now()
            self._room_at_s = now_s + LOOK_S
        elif not self._failures:
            self._room_at_s = -math.inf
            self._problems.pop("measure the room in the store", None)

    def _retry_now(self) -> None:
        self._failures = {t: replace(one, retry_at_s=0.0) for t, one in self._failures.items()}

    def _versions(self, duties: Sequence[Duty], snapshot: Snapshot) -> Versions:
        here = [one for one in duties if one.is_placed and one.record.content in snapshot.stored]
        stored = {one.mark for one in here if preparation(one) not in self._failures}
        self._prepared &= stored
        return Versions(stored, self._prepared)

    def _observe(self, assigned: Assigned | None, snapshot: Snapshot, now_s: float) -> Observed:
        parts, duties = self._parts, () if assigned is None else assigned.duties
        # The new version comes first, because the store may lack the room for both.
        here = (one for one in duties if one.record.content in snapshot.stored)
        left = (parts.switches.left_by(o.reference) for o in here if o.mark in parts.switches.held)
        missing = {content for some in left for content in some if content not in snapshot.stored}
        self._lost = missing.difference(snapshot.damaged)
        self._forgotten.intersection_update(missing.union(snapshot.damaged))
        self._repairs = dict.fromkeys(sorted(self._lost - self._forgotten), "") | {
            content: "".join(one.names[:1])
            for content, one in snapshot.unfinished.items()
            if one.pinned or (content in snapshot.damaged and content not in self._forgotten)
        }
        self._switched = {
            one.reference: one.mark
            for one in duties
            if self._switched.get(one.reference) == one.mark
            and one.record.content in snapshot.stored
            and parts.paths.current(one.reference) == one.record.content
            and parts.paths.problem(one.reference) is None
        }
        running = {
            task: Running(now_s - one.at_s, None if one.fetch is None else one.fetch.moment)
            for task, one in self._begun.items()
        }
        return Observed(
            now_s,
            duties,
            snapshot.stored,
            snapshot.durable,
            self._repairs,
            set(self._switched.values()),
            self._obstacles(),
            running,
            self._failures,
            parts.switches.held,
            self._prepared,
        )

    # -- act --------------------------------------------------------------------------------------

    def _follow(self, assigned: Assigned | None) -> None:
        """Pass new assignments on to the parts that have names of their own."""
        if assigned is None:
            return
        parts, before = self._parts, self._acted_on
        if (retained := assigned.placed | parts.switches.in_use()) != self._retained:
            with self._trying("remove the paths of other names"):
                parts.paths.retain(retained)
                self._retained = retained
        if assigned is before:
            return
        if before is None or assigned.limited != before.limited:
            parts.paths.limit(assigned.limited)
        if before is None or assigned.placed != before.placed or _has_moved(before, assigned):
            self._retry_now()
        with self._trying("read names at their origins"):
            for origins, names in ((parts.bound, assigned.bound), (parts.repos, assigned.repos)):
                if origins is not None:
                    origins.assign(names)
            self._acted_on = assigned

    def _protect(self, assigned: Assigned | None, snapshot: Snapshot) -> None:
        if assigned is None:
            return
        before = self._protected
        if before is None:
            before = {content for content, one in snapshot.stored.items() if one.placed}
        paths, switches = self._parts.paths, self._parts.switches
        duties = [one for one in assigned.duties if one.is_placed]
        # A name that waits for a turn has its version. One that it has skipped or left may go.
        placed = {o.reference: o.record.content for o in duties if o.mark not in switches.held}
        keep = to_keep(placed, snapshot.stored, before).union(o.record.content for o in duties)
        keep |= paths.contents()
        keep |= switches.contents()  # after the links: an entry is written before its link moves
        for origins in self._origins():
            keep |= origins.contents()
        if keep != self._protected or "protect the placed versions" in self._problems:
            self._protected = keep
            self._parts.store.place(keep)

    def _act(self, decided: Plan, duties: Mapping[bytes, Duty], now_s: float) -> None:
        self._failures = {t: one for t, one in self._failures.items() if t in decided.needed}
        for task in [t for t, one in self._begun.items() if one.fetch and t not in decided.needed]:
            self._drop(task)
        for task in decided.give_way:
            before = self._failures.get(task)
            if self._is_delayed(task, NoSource(NO_SOURCE), now_s):
                self._failures[task] = delay_after(before, now_s)
            else:
                self._failures[task] = failure_after(before, NO_SOURCE, now_s)
            self._drop(task)
        for task in decided.begin:
            try:
                begun = self._begin(task, decided.needed[task], duties, now_s)
            except P2PError as error:
                if not self._scope.cancel.is_set():
                    self._fail(task, error, now_s)
            else:
                self._begun[task] = begun
                begun.done.add_done_callback(lambda _: self.changed())

    def _begin(self, task: Task, name: str, duties: Mapping[bytes, Duty], now_s: float) -> _Begun:
        if task.action is Action.FETCH:
            fetch = self._parts.fetches.join(task.content, name)
            return _Begun(fetch.done, now_s, fetch)
        if task.action is Action.SYNC:
            work = partial(self._sync, task.content)
        elif task.action is Action.PREPARE:
            work = partial(self._parts.paths.prepare, name, duties[task.mark].record)
        else:
            self._switched.pop(name, None)
            work = partial(self._switch, name, duties[task.mark].record)
        return _Begun(self._scope.spawn("agent-write", work), now_s)

    def _drop(self, task: Task) -> None:
        if (fetch := self._begun.pop(task).fetch) is not None:
            self._parts.fetches.leave(fetch)

    def _sync(self, content: bytes) -> None:
        if not self._parts.store.make_durable(content):
            raise LocalError("the version has left the store, or lacks a file")

    def _switch(self, reference: str, record: FileRecord) -> None:
        store, paths = self._parts.store, self._parts.paths
        paths.switch(reference, record)
        if (problem := paths.problem(reference)) is not None:
            raise LocalError(problem)
        # It may have come by another name. This one tells which version a new one replaces.
        known = store.snapshot().stored.get(record.content)
        if known is not None and reference not in known.names:
            try:
                store.adopt(record.content, reference)
            except P2PError as error:
                _log.warning("%s is ready, and not listed by this name: %s", reference, error)

    # -- report -----------------------------------------------------------------------------------

    def _report(self, assigned: Assigned | None, decided: Plan) -> None:
        parts, reports, complete = self._parts, list[AgentReport](), list[str]()
        with self._trying("ask for the names at their origins"):
            for origins in self._origins():
                reports += origins.reports()
                complete += origins.complete()
        if assigned is not None and parts.repos is None:
            reports += (failure_report(mark_of(name), NO_MIRROR) for name in assigned.repos)
        awaited = {one.record.content for one in (assigned.duties if assigned else ())}
        parts.serving.prefer(awaited)
        parts.copies.offer(decided.ready, complete, awaited)
        said = {one.content for one in decided.reports}
        switching = {o.content: o for o in parts.switches.reports if o.content not in said}.values()
        parts.heartbeat.say([*decided.reports, *switching, *reports])
        with self._trying("measure the store"):
            parts.heartbeat.store_bytes = parts.store.used_bytes()

    def _origins(self) -> list[Origins]:
        return [one for one in (self._parts.bound, self._parts.repos) if one is not None]

    @contextmanager
    def _trying(self, what: str) -> Iterator[None]:
        """The turn goes on if the block fails, and another turn follows."""
        try:
            yield
        except P2PError as error:
            self._warn(what, error)
        except Exception as error:  # noqa: BLE001  # the names and the reports go on
            self._problems[what] = str(BOUNDARY.met(f"trying to {what}", error))
        else:
            self._problems.pop(what, None)

    def _warn(self, what: str, error: P2PError) -> None:
        if self._problems.get(what) != str(error) and not self._scope.cancel.is_set():
            _log.warning("cannot %s: %s", what, error)
        self._problems[what] = str(error)


def _has_moved(before: Assigned, after: Assigned) -> bool:
    """Whether a placed name has another version, which may let the old one go."""
    marks = [{one.mark for one in each.duties if one.is_placed} for each in (before, after)]
    return marks[0] != marks[1]
