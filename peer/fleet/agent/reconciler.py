"""Brings the store and the links in line with the assignments.

A host has many names, and any of them can be slow or can fail. None may hold up another name or a
report. So one loop makes short passes, and everything that can block runs as a task beside it.

A pass (:meth:`Reconciler._step`) collects the results of ended tasks, observes the host, and lets
:mod:`peer.fleet.agent.plan` decide. Then it starts and drops tasks, and passes on the reports.
Names that need a turn take their steps in :mod:`peer.fleet.agent.switches`, within the same pass.
"""

from __future__ import annotations

import logging
import math
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from copy import replace
from functools import partial
from typing import Any, Final

from msgspec import Struct

from peer.fleet.agent.assignments import Assigned
from peer.fleet.agent.causes import code_of
from peer.fleet.agent.copy_reports import UNLISTED, UNLISTED_S, CopyReports
from peer.fleet.agent.courses import Contents, Courses
from peer.fleet.agent.fetches import ContentFetch, Fetches
from peer.fleet.agent.heartbeat import CALL_S, LEASE_S, RETRY_S, Heartbeat
from peer.fleet.agent.interfaces import Origins
from peer.fleet.agent.paths import PlacedPaths
from peer.fleet.agent.plan import (
    LOCAL_RETRY_S,
    Action,
    Check,
    Duty,
    Failure,
    Memory,
    Observed,
    PassPlan,
    Running,
    Task,
    checks_of,
    delay_after,
    failure_after,
    plan,
    preparable,
)
from peer.fleet.agent.protection import on_standby, to_keep
from peer.fleet.agent.reports import failure_report, has_grown
from peer.fleet.agent.serving import StoreServing
from peer.fleet.agent.switches import Switches, Versions
from peer.fleet.agent.wakeups import Wakeups
from peer.fleet.store.catalog import Snapshot
from peer.fleet.store.store import ContentStore
from peer.support.boundary import BOUNDARY
from peer.tasks import Scope
from peer.trackers import Trackers, had_outage, is_outage
from peer.transfer.download.errors import NoSource
from tracker_raft.errors import LocalError, NotFound, P2PError
from tracker_raft.fleet.protocol.agents import AgentReport
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.origins.protocol.placed_repos import mark_of, no_mirror_for
from tracker_raft.protocol.failure_phrases import NO_PEER
from tracker_raft.protocol.records import FileRecord

LOOK_S: Final = 2.0
"""The interval of the passes while something is left to do, but no task runs."""
PROGRESS_S: Final = 1.0
"""The loop reads the progress of running tasks at this interval."""
WAITING_S: Final = 0.25
"""While tasks wait, the loop looks for fetches without a source at this interval."""
SHARING_S: Final = 0.1
"""The longest that the end of a switch waits to share a pass with the end of a fetch."""
SOURCELESS_S: Final = 10.0
"""A lagging host gives up a superseded version whose fetch has had no peer for this long."""
NO_SOURCE: Final = f"{NO_PEER} serves this version; the agent fetches others first and retries"

_log = logging.getLogger(__name__)


class _Begun(Struct, frozen=True):
    done: Future[Any]
    at_s: float
    fetch: ContentFetch | None = None
    checks: frozenset[Check] = frozenset()
    """These checks were asked for before the task hashed anything."""

    def passed(self) -> frozenset[Check]:
        """Return the checks that the task has passed, once it has succeeded."""
        has_hashed = self.done.result() if self.fetch is None else self.fetch.has_hashed
        return self.checks if has_hashed else frozenset()

    def is_sourceless(self, now_s: float) -> bool:
        if self.fetch is None or not self.fetch.is_sourceless:
            return False
        return min(now_s - self.at_s, self.fetch.silent_s) >= SOURCELESS_S

    def running(self, now_s: float) -> Running:
        if self.fetch is None:
            return Running(now_s - self.at_s)
        fetch = self.fetch
        return Running(now_s - self.at_s, fetch.moment, fetch.is_sourceless, fetch.silent_s)


class Parts(Struct, frozen=True):
    """Holds the parts that the reconciler observes and acts on."""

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
    """The loop in ``scope`` that brings the store and the links in line with the assignments. Other
    threads only call :meth:`assign` or wake it."""

    def __init__(
        self,
        scope: Scope,
        parts: Parts,
        courses: Courses,
        wakeups: Wakeups,
        on_event: Callable[[str], object],
    ) -> None:
        self._courses = courses
        self._scope, self._parts, self._wakeups, self._on_event = scope, parts, wakeups, on_event
        self._assigned: Assigned | None = None
        """The latest assignments of this host. None means that the trackers have not answered
        yet."""
        self._acted_on: Assigned | None = None
        self._begun: dict[Task, _Begun] = {}
        self._failures: dict[Task, Failure] = {}
        self._memory = Memory()
        self._not_found = deque[bytes]()
        """Lookup tasks append the contents that the trackers no longer know."""
        self._retained: frozenset[str] | None = None
        self._protected: set[bytes] | None = None
        self._problems: dict[str, str] = {}
        """This maps each action of a pass that is failing to its error."""
        self._revision: int | None = None
        """This is the store's revision if the last pass left nothing to do, and otherwise None."""
        self._room_bytes, self._room_at_s = 0, -math.inf
        wakeups.reconciler.attach(scope.every("agent-reconciler", self._step, first_s=None))

    def assign(self, assigned: Assigned) -> None:
        if assigned != self._assigned:
            self._assigned = assigned
            self._wakeups.reconciler.set()

    def _step(self, now_s: float) -> float | None:
        """Make one pass, and return the time until the next one. If nothing is left to do, the loop
        rests until a part or a change of the store wakes it."""
        has_changed = self._wakeups.reconciler.take()
        revision, self._revision = self._revision, None
        assigned, parts = self._assigned, self._parts
        duties = () if assigned is None else assigned.duties
        succeeded = self._collect(now_s)
        parts.switches.collect(now_s)
        self._follow(assigned)
        try:
            if not has_changed and revision == parts.store.revision():
                self._revision = revision
                return None
            self._wakeups.stalls.set()
            snapshot = parts.store.snapshot()
        except P2PError as error:
            self._warn("read the store", error)
            parts.switches.step(assigned, Versions(), now_s)  # other hosts may wait behind this one
            contents = dict.fromkeys(one.record.content for one in duties)
            failed = [failure_report(one, str(error), code=code_of(error)) for one in contents]
            self._report(assigned, PassPlan(reports=[*failed]))
            return RETRY_S
        self._problems.pop("read the store", None)
        self._look_at_room(now_s)
        here = self._contents(snapshot, now_s)
        if assigned is not None:
            assigned = self._courses.steer(assigned, here)
            duties = assigned.duties
        parts.switches.step(assigned, self._versions(duties, here), now_s)
        self._collect_lookups()
        decided = plan(self._observe(duties, snapshot, succeeded, now_s))
        self._memory = decided.memory
        with self._trying("protect the versions that must stay"):
            self._protect(assigned, snapshot)
        self._act(decided, duties, now_s)
        self._report(assigned, decided)
        if decided.is_settled and not self._problems and parts.switches.is_idle:
            self._revision = snapshot.revision
            if not self._begun:
                return None
        are_waiting = self._begun and len(decided.needed) > len(self._begun)
        return WAITING_S if are_waiting else PROGRESS_S if self._begun else LOOK_S

    # -- collect ----------------------------------------------------------------------------------

    def _collect(self, now_s: float) -> set[Task]:
        """Record the results of the tasks that have ended, and return those that succeeded."""
        succeeded = set[Task]()
        for task in [task for task, one in self._begun.items() if one.done.done()]:
            begun = self._begun[task]
            error = begun.done.exception()
            is_delayed = error is not None and self._is_delayed(task, error, now_s)
            self._drop(task)
            if task.action is Action.SWITCH and task.reference not in (self._retained or ()):
                self._retained = None  # its name was unplaced meanwhile
            if is_delayed:
                self._failures[task] = delay_after(self._failures.get(task), now_s)
                continue
            if error is not None:
                self._fail(task, error, now_s)
                continue
            self._failures.pop(task, None)
            succeeded.add(task)
            self._memory = self._memory.after_success(task, begun.passed())
        if succeeded:
            self._wakeups.gains.set()
        return succeeded

    def _collect_lookups(self) -> None:
        while self._not_found:
            self._memory = self._memory.after_not_found(self._not_found.popleft())

    def _is_delayed(self, task: Task, error: BaseException, now_s: float) -> bool:
        """Return whether an outage of the trackers has ended a fetch. Without their answers, it may
        have lacked peers or a ticket, or its source may have lacked a lease."""
        if task.action is not Action.FETCH:
            return False
        if isinstance(error, NoSource):
            age_s = now_s - self._begun[task].at_s
            return had_outage(self._parts.trackers, min(age_s, LEASE_S))
        return is_outage(error)

    def _fail(self, task: Task, error: BaseException, now_s: float) -> None:
        before, memory = self._failures.get(task), self._memory
        failure = failure_after(before, str(error), now_s, code_of(error))
        if isinstance(error, LocalError):  # others may make room, or mend the disk, at any time
            failure = replace(failure, retry_at_s=min(failure.retry_at_s, now_s + LOCAL_RETRY_S))
        if task.action is not Action.FETCH:  # a fetch logs its own failure
            if before is None or before.reason != failure.reason:
                self._on_event(f"{task.reference or f'content {task.content.hex()[:16]}'}: {error}")
        elif isinstance(error, NoSource) and task.content in memory.repairs.keys() - memory.lost:
            # Only a running fetch serves the good pieces, which another damaged copy may need.
            failure = replace(failure, retry_at_s=now_s + WAITING_S)
        if task.content in memory.repairs:
            with self._trying("look up a damaged version"):
                self._scope.spawn("agent-lookup", partial(self._look_up, task.content))
        self._failures[task] = failure

    def _look_up(self, content: bytes) -> None:
        try:
            self._parts.trackers.lookup(content, deadline_s=CALL_S)
        except NotFound:
            self._not_found.append(content)

    def _look_at_room(self, now_s: float) -> None:
        """Retry the failed tasks at once if the store has gained room."""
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

    # -- observe: these methods only read ---------------------------------------------------------

    def _contents(self, snapshot: Snapshot, now_s: float) -> Contents:
        failing = {task.content for task, one in self._failures.items() if not one.is_delay}
        failing.update(t.content for t, one in self._begun.items() if one.is_sourceless(now_s))
        return Contents(snapshot.stored, snapshot.durable, failing)

    def _versions(self, duties: Sequence[Duty], here: Contents) -> Versions:
        stored = preparable(duties, here.stored, self._failures)
        return Versions(stored, self._memory.prepared & stored, here.failing)

    def _observe(
        self, duties: Sequence[Duty], snapshot: Snapshot, succeeded: set[Task], now_s: float
    ) -> Observed:
        parts = self._parts
        paths, switches = parts.paths, parts.switches
        intact = (name for name in self._memory.switched if paths.problem(name) is None)
        held = (one for one in duties if one.mark in switches.held)
        uncounted = parts.copies.obstacles()
        excused = self._excused(uncounted)
        obstacles = {content: why for content, why in uncounted.items() if content not in excused}
        running = {task: one.running(now_s) for task, one in self._begun.items()}
        return Observed(
            now_s=now_s,
            duties=duties,
            memory=self._memory,
            stored=snapshot.stored,
            durable=snapshot.durable,
            unfinished=snapshot.unfinished,
            damaged=snapshot.damaged,
            links={name: paths.current(name) for name in intact},
            held=switches.held,
            in_use={one.mark: switches.left_by(one.reference) for one in held},
            obstacles=obstacles | parts.serving.obstacles(),
            excused=excused,
            running=running,
            failures=self._failures,
            succeeded=succeeded,
        )

    def _excused(self, obstacles: Mapping[bytes, str]) -> set[bytes]:
        """Return the contents that may be unlisted only because the trackers had an outage."""
        unlisted = {content for content, why in obstacles.items() if why == UNLISTED}
        return unlisted if unlisted and had_outage(self._parts.trackers, UNLISTED_S) else set()

    # -- act --------------------------------------------------------------------------------------

    def _follow(self, assigned: Assigned | None) -> None:
        """Pass new assignments on to the paths, and to the readers of origins."""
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
        """Tell the store which contents it must not evict."""
        if assigned is None:
            return
        before = self._protected
        if before is None:
            before = {*snapshot.placed}
        paths, switches = self._parts.paths, self._parts.switches
        duties = [one for one in assigned.duties if one.is_placed]
        placed = {one.reference: one.record.content for one in duties}
        # A name that waits for a turn, or has a link, keeps its linked version. Its others may go.
        free = (one.reference for one in duties if one.mark not in switches.held)
        unlinked = {o: placed[o] for o in free if paths.current(o) not in snapshot.stored}
        used = to_keep(unlinked, snapshot.stored, before).union(paths.contents())
        used |= switches.contents()  # read this last: the journal changes before a link moves
        for origins in self._origins():
            used |= origins.contents()
        used.update(one.record.content for one in duties if one.mark not in switches.held)
        good = {name: o.good for name, o in assigned.turns.items() if o.good in snapshot.stored}
        self._parts.fetches.placed = frozenset(placed.values())
        self._parts.fetches.standby = on_standby(assigned.duties, good, used)
        keep = used.union(placed.values(), good.values())
        self._parts.store.assign(keep.union(one.record.content for one in assigned.duties))
        if keep != self._protected or "protect the versions that must stay" in self._problems:
            self._protected = keep
            self._parts.store.place(keep)

    def _act(self, decided: PassPlan, duties: Sequence[Duty], now_s: float) -> None:
        self._failures = {t: one for t, one in self._failures.items() if t in decided.needed}
        for task in [t for t, one in self._begun.items() if one.fetch and t not in decided.needed]:
            self._drop(task)
        for task in decided.give_way:
            before = self._failures.get(task)
            if self._is_delayed(task, NoSource(NO_SOURCE), now_s):
                self._failures[task] = delay_after(before, now_s)
            else:
                self._failures[task] = failure_after(
                    before, NO_SOURCE, now_s, FailureCode.NO_SOURCE
                )
            self._drop(task)
        for task in decided.begin:
            try:
                begun = self._begin(task, decided.needed[task], duties, now_s)
            except P2PError as error:
                if not self._scope.cancel.is_set():
                    self._fail(task, error, now_s)
            else:
                self._begun[task] = begun
                begun.done.add_done_callback(partial(self._ended, task))

    def _ended(self, task: Task, _done: object) -> None:
        """Wake the loop from the thread of a task. The end of a fetch will wake it anyway, and a
        pass costs time for every name, so a finished switch waits a little for that."""
        others = self._begun.copy().values() if task.action is Action.SWITCH else ()
        is_fetching = any(one.fetch and not one.done.done() for one in others)
        self._wakeups.reconciler.set(SHARING_S if is_fetching else 0.0)

    def _begin(self, task: Task, name: str, duties: Sequence[Duty], now_s: float) -> _Begun:
        own = [one for one in duties if one.record.content == task.content]
        fetches, records = self._parts.fetches, {one.mark: one.record for one in own}
        if task.action is Action.FETCH:
            checks = checks_of(() if fetches.is_running(task.content) else own)
            fetch = fetches.join(task.content, name, own[0].record if own else None)
            return _Begun(fetch.done, now_s, fetch, checks)
        if task.action is Action.CHECK:
            done = self._scope.spawn("agent-check", partial(fetches.check_again, task.content))
            return _Begun(done, now_s, checks=checks_of(own))
        if task.action is Action.SYNC:
            work = partial(self._sync, task.content)
        elif task.action is Action.PREPARE:
            work = partial(self._parts.paths.prepare, name, records[task.mark])
        else:
            work = partial(self._switch, name, records[task.mark])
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
        # The content may have come under another name. The store must list it under this one too,
        # so that the agent knows later which version a new one replaces.
        known = store.snapshot(wait=False).stored.get(record.content)
        if known is not None and reference not in known.names:
            try:
                store.adopt(record.content, reference)
            except P2PError as error:
                _log.warning("%s is ready, and not listed by this name: %s", reference, error)

    # -- report -----------------------------------------------------------------------------------

    def _report(self, assigned: Assigned | None, decided: PassPlan) -> None:
        parts, reports, complete = self._parts, list[AgentReport](), list[str]()
        with self._trying("ask for the names at their origins"):
            for origins in self._origins():
                reports += origins.reports()
                complete += origins.complete()
        if assigned is not None and parts.repos is None:
            reports += (
                failure_report(mark_of(one), no_mirror_for(one), code=FailureCode.NO_MIRROR)
                for one in assigned.repos
            )
        awaited = {one.record.content for one in (assigned.duties if assigned else ())}
        parts.serving.prefer(awaited)
        begun_s = max((one.at_s for one in self._begun.values()), default=-math.inf)
        expects_more = self._scope.now_s() - begun_s < LOOK_S
        parts.copies.offer(
            decided.ready, complete, awaited, decided.memory.checked, expects_more=expects_more
        )
        said = {one.content for one in decided.reports}
        switching = {o.content: o for o in parts.switches.reports if o.content not in said}.values()
        parts.heartbeat.say([*decided.reports, *switching, *reports])
        owed = {task.content for task in decided.needed}
        duties = assigned.duties if assigned else ()
        if any(not one.is_placed and one.record.content in owed for one in duties):
            parts.heartbeat.show_progress()
        with self._trying("measure the store"):
            parts.heartbeat.store_bytes = parts.store.used_bytes()

    def _origins(self) -> list[Origins]:
        return [one for one in (self._parts.bound, self._parts.repos) if one is not None]

    @contextmanager
    def _trying(self, what: str) -> Iterator[None]:
        """Let the pass go on if the block fails. The next pass then tries again."""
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
    """Return whether a placed name has another version, which may free the room of the old one."""
    marks = [{one.mark for one in each.duties if one.is_placed} for each in (before, after)]
    return marks[0] != marks[1]
