"""Reports waiting assignments as failed while a call to the disk hangs.

Such a call raises nothing, and may hold up any other loop. So this loop takes no lock of the store,
leaves the disk to a task, and asks the trackers itself what is assigned.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from concurrent.futures import Future
from contextlib import suppress
from typing import Final

from peer.fleet.agent.copy_reports import CopyReports
from peer.fleet.agent.heartbeat import CALL_S, Heartbeat
from peer.fleet.agent.interfaces import Transfers
from peer.fleet.agent.reports import failure_report
from peer.fleet.agent.wakeups import Wakeup
from peer.fleet.store.store import ContentStore
from peer.fleet.store.under_way import calls_under_way
from peer.tasks import Scope
from peer.trackers import Trackers
from tracker_raft.client.transport.outages import reporting_outages
from tracker_raft.errors import P2PError
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.agents import AgentReport, FetchState
from tracker_raft.fleet.protocol.copies import ready_mark
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.origins.protocol.placed_repos import mark_of
from tracker_raft.protocol.failure_phrases import DISK_HANGS

LOOK_S: Final = 2.5
IDLE_S: Final = 10.0
"""The interval of the checks while the agent has no work, and no call waits for the disk."""
HANG_S: Final = 45.0
"""The time after which a call to the disk counts as hanging, measured from when the disk was last
busy."""
BUSY_BYTES: Final = 1 << 20
"""The bytes that a disk must write between two checks to count as busy and not as hanging. A busy
disk may take minutes to sync a large file."""
STILL_S: Final = 15.0
"""How long an assignment must make no progress before a hanging disk call fails it. The call may
belong to another name."""
PROBE_S: Final = 5.0
"""The interval at which the disk is probed while a fetch shows no progress."""


class Stalls:
    """A loop in ``scope`` that notices a hanging disk, and reports the assignments that wait for it
    as failed. ``work`` is set while the agent has some."""

    def __init__(
        self,
        scope: Scope,
        peer: str,
        store: ContentStore,
        trackers: Trackers,
        transfers: Transfers,
        heartbeat: Heartbeat,
        copies: CopyReports,
        work: Wakeup,
    ) -> None:
        self._work = work
        self._scope, self._peer, self._store = scope, peer, store
        self._agent_calls = AgentClient(trackers)
        self._transfers, self._heartbeat, self._copies = transfers, heartbeat, copies
        self._calls_s: dict[object, float] = {}
        """When each unfinished call to the disk was first seen. The next two fields hold the same
        for reports and contents."""
        self._progress_s: dict[AgentReport, float] = {}
        self._awaited_s: dict[bytes, float] = {}
        self._probing: Future[None] | None = None
        self._probed_s = self._looked_s = scope.now_s()
        self._meter: Callable[[], int] = lambda: 0
        with suppress(OSError):  # the reconciler reports a store that cannot be read
            self._meter = store.disk.write_meter(store.directory)
        self._written = self._meter()
        work.attach(scope.every("agent-stalls", self._step, first_s=LOOK_S), LOOK_S)

    def _step(self, now_s: float) -> float:
        calls = calls_under_way(self._store.disk, self._transfers)
        has_work, looked_s, self._looked_s = self._work.take(), self._looked_s, now_s
        # A call that has begun during a rest must not fail later for that.
        seen_s = now_s if has_work else max(min(now_s, looked_s + LOOK_S), now_s - IDLE_S)
        before, self._written = self._written, self._meter()
        if self._written - before >= BUSY_BYTES:
            self._calls_s, seen_s = {}, now_s
        self._calls_s = {one: self._calls_s.get(one, seen_s) for one in calls}
        fetching = (one for one in self._heartbeat.said if one.state == FetchState.FETCHING)
        self._progress_s = {one: self._progress_s.get(one, now_s) for one in fetching}
        oldest = min(calls, key=self._calls_s.__getitem__, default=None)
        age_s = now_s - self._calls_s.get(oldest, now_s)
        awaited = self._awaited() if age_s >= HANG_S - STILL_S else ()
        self._awaited_s = {one: self._awaited_s.get(one, now_s) for one in awaited}
        still_s = self._awaited_s | {one.content: at_s for one, at_s in self._progress_s.items()}
        failed = list[AgentReport]()
        if age_s >= HANG_S:
            reason = f"{DISK_HANGS} for {HANG_S:.0f} s: {calls[oldest]}. Check it"
            stuck = (one for one in self._awaited_s if now_s - still_s[one] >= STILL_S)
            failed += (failure_report(one, reason, code=FailureCode.DISK_HANGS) for one in stuck)
        self._heartbeat.overrule(failed)
        last_s = max(min(self._progress_s.values(), default=now_s), self._probed_s)
        if now_s - last_s >= PROBE_S and (self._probing is None or self._probing.done()):
            self._probed_s, self._probing = now_s, self._scope.spawn("agent-probe", self._probe)
        return LOOK_S if has_work or calls or self._progress_s else IDLE_S

    @reporting_outages()
    def _awaited(self) -> Collection[bytes]:
        """Return the ids by which reports name the assignments that are not ready yet."""
        try:
            found = self._agent_calls.assignments(self._peer, None, CALL_S)
        except P2PError:  # the other loops say so
            return self._awaited_s
        ready = self._copies.ready()
        placed = (one for one in found.assignments if ready_mark(one.name, one.record) not in ready)
        return [
            mark_of(one.name) if one.record is None else bytes(one.record.content)
            for one in (*placed, *found.kept)
        ]

    def _probe(self) -> None:
        """Touch and sync the store's directory, to show whether the disk hangs. A download's own
        writes are not watched, but if they hang, so do these calls."""
        with suppress(OSError):  # an error is an answer
            self._store.disk.set_time(self._store.directory)
            self._store.disk.sync(self._store.directory)
