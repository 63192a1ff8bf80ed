"""Clients that write and read while things break, and record all of it."""

from __future__ import annotations

import secrets
import threading
from itertools import count
from types import TracebackType
from typing import Any, Self

from tracker_raft.client.calls.conditions import checks_conditions
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.transport.call import Reply
from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import P2PError, Unsupported
from tracker_raft.protocol.changes import (
    NOWHERE,
    PUBLISHED,
    REMOVED,
    REPLACED,
    TAGGED,
    UNTAGGED,
)
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.protocol.write_queue import QueueWrite
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
    in_seconds,
)
from tracker_raft.support.system import real_time as time
from tracker_raft.support.unused import until_entered
from tracker_raft.testing.evidence import Observations, judge
from tracker_raft.testing.linearizability import History
from tracker_raft.testing.recorded_client import LoadRecord, RecordedClient, placeholder
from tracker_raft.testing.replay import (
    COMPLETE,
    PARTIAL,
    PEERS_MAX,
    SWARM,
    PlacedWrite,
    name_of,
    value_of,
)

CLIENTS = 4
OPERATIONS_S = 200.0
DEADLINE_S = 60.0
"""The time limit of one call. It is longer than any fault, so that outcomes are seldom unknown."""
SHARED_NAMES = 3
"""The number of names, and of swarms, that all clients share. It is small so that clients read what
others have just written, which exposes stale answers."""
WRITES_PER_NAME = 200
GROUP_STEPS = 2 * SHARED_NAMES * WRITES_PER_NAME
"""The number of steps after which the clients move on to new shared names. Checking a history is
slow if one name has many operations."""
ROUND = 13
"""The number of steps in a client's cycle of operations. It is not a multiple of
:data:`SHARED_NAMES`, so that each step meets each name."""
STEPS_SINCE_2 = range(4, 10)
"""The steps of a client's cycle that use operations added in release 0.2.0."""
OWN_ROUNDS = 250
"""The number of rounds after which a client removes a name of its own, so that the trackers hold as
much after an hour as after a minute."""
SETTLES_S = 60.0
POLL_S = 0.05


class _StayingClient(TrackerClient):
    """A client that stays with its tracker, by joining no queue of writers. A queue would move it
    to the leader, and then no client would notice a follower's stale answer."""

    def call(self, operation: Operation, **how: Any) -> Reply:
        if isinstance(operation, QueueWrite):
            raise Unsupported("the clients of a workload race each other")
        return super().call(operation, **how)


@checked_methods
class Workload:
    """Keeps ``cluster`` busy with clients during a ``with`` block, and records what they see.

    ::

        with Workload(cluster) as load, kill(cluster, "leader"):
            load.wait_for(100)
        load.check()

    Each client publishes names that all share and names of its own, alone and several at once. It
    reads, tags and removes them, and its peers join and leave swarms. :attr:`history` has every
    operation, for :class:`~tracker_raft.testing.linearizability.KeyValue`; :meth:`evidence` the
    rest.

    Attributes:
        history: Every operation of the clients, with its times and its result.
    """

    def __init__(
        self,
        cluster: Cluster,
        *,
        clients: int = CLIENTS,
        operations_s: float = OPERATIONS_S,
        deadline_s: Duration = DEADLINE_S,
        history: History | None = None,
        old_release: bool = False,
    ) -> None:
        """Prepare the clients, which start when the block is entered.

        ``operations_s`` is the number of operations that all clients together begin each second,
        while the cluster keeps up. ``deadline_s`` is the time limit of each. ``old_release`` uses
        no tags, versions and batches.
        """
        deadline_s = in_seconds(deadline_s)
        self.history = History() if history is None else history
        self._record = LoadRecord(self.history)
        self._cluster = cluster
        self._endpoints = cluster.endpoints
        self._prefix = f"load-{secrets.token_hex(2)}/"
        self._deadline_s = deadline_s
        self._old_release = old_release
        self._period_s = clients / operations_s
        self._swarms = [
            placeholder(f"{self._prefix}{number}")["content"] for number in range(SHARED_NAMES)
        ]
        self._steps = count()
        self._stop = threading.Event()
        self._threads = [
            threading.Thread(target=self._guarded, args=(self._run, name), name=name)
            for name in (f"c{number}" for number in range(1, clients + 1))
        ]
        self._watcher = threading.Thread(target=self._guarded, args=(self._watch,), name="watcher")
        self._client = TrackerClient(self._endpoints)
        self._changes = self._client.watch(self._prefix, deadline_s=2 * DEADLINE_S)
        self._record.seen.continues_numbers = checks_conditions(self._client)
        own = self._client.identity
        self._peer_suffix = "" if own is None else own.principal.peer_suffix
        self._reminder = until_entered("Workload")

    @property
    def acknowledged(self) -> int:
        """The number of operations that were acknowledged so far."""
        return self._record.acknowledged

    @property
    def failed(self) -> list[P2PError]:
        """The errors of the operations that no tracker accepted in time."""
        return self._record.failed

    def __enter__(self) -> Self:
        self._reminder.cancel()
        for thread in (self._watcher, *self._threads):
            thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """Stop the clients, and wait until no call is under way any more."""
        self._stop.set()
        for thread in self._threads:
            thread.join()
        if error is None:
            self._wait_watched()
        self._changes.close()
        self._watcher.join()
        self._client.close()

    def wait_for(self, more: int, deadline_s: Duration = SETTLES_S) -> None:
        """Wait until ``more`` further operations are acknowledged, or raise
        :class:`TimeoutError`."""
        deadline_s = in_seconds(deadline_s)
        with self._record.changed:
            goal = self.acknowledged + more
            self._record.changed.wait_for(
                lambda: self.acknowledged >= goal or bool(self._record.seen.problems), deadline_s
            )
            left = goal - self.acknowledged
        if left > 0:
            why = "; ".join(self._record.seen.problems) or f"within {deadline_s} s"
            raise TimeoutError(f"{more - left} of {more} operations were acknowledged: {why}")

    def check(self, *, recovers_s: Duration = DEADLINE_S) -> None:
        """Raise :class:`AssertionError` with each promise of the trackers that was broken. Call
        this after the block, while every node runs.

        ``recovers_s`` is the time within which writes must resume after each fault in
        :attr:`history` (:func:`~tracker_raft.testing.judge`).
        """
        findings = judge(self.history, self.evidence(), recovers_s=recovers_s)
        broken = [f"{one.promise}\n{one.found}" for one in findings if not one.kept]
        if broken:
            raise AssertionError("\n".join(["the trackers broke a promise:", *broken]))

    def evidence(self) -> Observations:
        """Return all that the clients observed, with the cluster's final state. Call this after the
        block, while every node runs."""
        evidence, doubtful = self._record.seen, self._record.doubtful
        # Nobody knows when a peer joined whose answer was lost: no watch shows it.
        evidence.answers = [
            one
            for one in evidence.answers
            if one.operation not in SWARM or one.name not in doubtful
        ]
        try:
            with TrackerClient(self._cluster.endpoints) as client:
                evidence.present = self._present(client)
        except P2PError as error:
            evidence.problems.append(f"the trackers do not answer at the end: {error}")
        until = time.monotonic() + SETTLES_S
        while True:
            nodes = self._cluster.status()["nodes"]
            evidence.replicas = {
                one["id"]: (one["applied"] or 0, str(one["state_hash"]))
                for one in nodes
                if one["reachable"] or one["id"] in self._cluster.nodes  # a guest may be closed
            }
            if len(set(evidence.replicas.values())) == 1 or time.monotonic() >= until:
                return evidence
            time.sleep(POLL_S)

    def _present(self, client: TrackerClient) -> dict[str, str]:
        """Read the current value of each of the workload's names, tags and peers."""
        found = {}
        for file in client.files(self._prefix, deadline_s=DEADLINE_S):
            found[file.name] = value_of(file.content)
            for tag, _ in file.tags:
                tagged = client.lookup(f"{file.name}@{tag}", deadline_s=DEADLINE_S)
                found[f"{file.name}@{tag}"] = value_of(tagged.content)
        for swarm in self._swarms:
            page = client.peers(
                swarm, limit=PEERS_MAX, level=Level.LINEARIZABLE, deadline_s=DEADLINE_S
            )
            for one in page.peers:
                found[name_of(one.peer, swarm)] = COMPLETE if one.complete else PARTIAL
        return found

    # -- threads ----------------------------------------------------------------------------------

    def _guarded(self, run: Any, *arguments: Any) -> None:
        try:
            run(*arguments)
        except Exception as error:  # noqa: BLE001 a run whose clients fail has not passed
            with self._record.changed:
                self._record.seen.problems.append(f"{threading.current_thread().name}: {error!r}")
                self._record.changed.notify_all()

    def _run(self, me: str) -> None:
        with _StayingClient(self._endpoints) as tracker:
            client = RecordedClient(tracker, me, self._record, self._deadline_s)
            for number in count():
                begun_s = time.monotonic()
                self._step(client, number)
                left_s = self._period_s - (time.monotonic() - begun_s)
                if self._stop.wait(max(0.0, left_s)):
                    return

    def _step(self, client: RecordedClient, number: int) -> None:
        """Perform step ``number`` of a client's cycle: one operation, sometimes with a related
        one."""
        group, step = divmod(next(self._steps), GROUP_STEPS)
        if group and step < SHARED_NAMES:
            client.remove(f"{self._prefix}shared/{group - 1}/{step}")
        shared = f"{self._prefix}shared/{group}/{step % SHARED_NAMES}"
        own = f"{self._prefix}own/{client.me}/"
        text = f"{client.me} {number}"
        round, turn = divmod(number, ROUND)
        if self._old_release and turn in STEPS_SINCE_2:
            turn = 0
        match turn:
            case 0:
                client.publish(shared, text)
            case 1:
                client.read(shared)
            case 2:
                client.publish(f"{own}{round}", text)
                if (old := round - OWN_ROUNDS) >= 0:
                    client.read(f"{own}{old}")
                    client.remove(f"{own}{old}")
            case 3:
                client.publish(shared, text, replace=False)
                client.read(shared)
            case 4:
                if file := client.publish(shared, text):
                    client.tag(file)
            case 5:
                client.lookup(shared)
            case 6:
                client.publish_many([shared, f"{own}batch"], text)
            case 7:
                client.versions(shared)
            case 8:
                client.untag(shared)
                client.read(shared)
            case 9:
                client.remove(f"{own}batch")
            case 10:
                client.join(*self._peer(client.me, round))
            case 11:
                other = self._threads[round % len(self._threads)].name
                client.find(*self._peer(other, round))
            case _:
                client.complete(*self._peer(client.me, round))
                if round:
                    client.leave(*self._peer(client.me, round - 1))

    def _peer(self, client: str, round: int) -> tuple[str, bytes]:
        """Return the id of the client's simulated peer for this round, and the content id of its
        swarm."""
        return f"{client}-{round}{self._peer_suffix}", self._swarms[round % SHARED_NAMES]

    def _watch(self) -> None:
        for change in self._changes:
            if change.kind in (PUBLISHED, REPLACED, REMOVED, TAGGED, UNTAGGED):
                file = change.file
                name = f"{file.name}@{change.tag}" if change.tag else file.name
                value = None if change.kind in (REMOVED, UNTAGGED) else value_of(file.content)
                seen = PlacedWrite(change.place, name, value, file.version)
                self._record.seen.watched.append(seen)

    def _wait_watched(self) -> None:
        """Wait until the watch has delivered the last write, has ended, or has run out of time."""
        last = max((change.place for change in self._record.seen.changes), default=NOWHERE)
        until = time.monotonic() + SETTLES_S
        while self._watcher.is_alive() and time.monotonic() < until:
            if self._record.seen.watched and self._record.seen.watched[-1].place >= last:
                return
            time.sleep(POLL_S)
