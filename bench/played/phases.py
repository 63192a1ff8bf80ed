"""Leads a played fleet through its phases as an operator would, and measures each of them."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from unittest import mock

from bench.harness.children import End
from bench.harness.waiting import wait_until
from bench.played import records, trackers
from bench.played.figures import Phase
from bench.played.stage import Look
from bench.played.trackers import Trackers
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.fleet.client.rollout_wait import RolloutFailed
from tracker_raft.protocol import wire

STAGE = "bench.played.stage"
NAME, TAG = "models/played", "stable"
PLACED = f"{NAME}@{TAG}"
SIZE_BYTES = 10**9
AT_ONCE = "10%"
LOOK_S = 0.1
LIMIT_S = 600.0
"""The time after which a phase counts as unfinished."""
SECONDS = {"idle": 60.0, "fetch": 30.0}
"""The phases that take a duration, and its default."""
PHASES = ("start", *SECONDS, "release", "turns", "restart", "leader")


class Fleet:
    """Each public method but :meth:`play` is a phase. It yields the figures of its parts."""

    def __init__(
        self, cluster: Trackers, operator: TrackerClient, stage: End, hosts: int, limit_s: float
    ) -> None:
        self._trackers, self._operator, self._stage = cluster, operator, stage
        self._hosts, self._limit_s = hosts, limit_s
        self._version, self._is_paced, self._late_s = 0, False, 0.0
        self._fault_s: float | None = None
        self._wait_bytes_s: float | None = None
        self._descriptors = min(one.descriptors for one in cluster.usage().values())

    def play(self, phases: Sequence[str]) -> Iterator[Phase]:
        """Run phases such as ``idle:30``, until one stays unfinished."""
        for name, _, seconds in (one.partition(":") for one in phases):
            duration = [float(seconds or SECONDS[name])] if name in SECONDS else []
            for phase in getattr(self, name)(*duration):
                yield phase
                if not phase.is_finished:
                    return

    def start(self) -> Iterator[Phase]:
        """The hosts register, fetch the version that is placed, and start their servers."""
        self._publish()
        self._operator.place(PLACED)
        yield self._measure("start", lambda: self._until(self._is_ready, start=True))

    def idle(self, seconds: float) -> Iterator[Phase]:
        yield self._measure("idle", lambda: time.sleep(seconds))

    def fetch(self, seconds: float) -> Iterator[Phase]:
        """A release that all hosts fetch for ``seconds``."""

        def begin() -> None:
            self._look(hold=True)
            self._publish()
            self._until(lambda look: look.fetching == self._hosts)

        yield self._measure("fetch begins", begin)
        yield self._measure("fetch", lambda: time.sleep(seconds))
        yield self._measure("fetch ends", lambda: self._until(self._is_ready, hold=False))

    def release(self) -> Iterator[Phase]:
        """A release under the present limit, beside ``rollout --wait``."""
        yield self._measure("turns" if self._is_paced else "release", self._release)

    def turns(self) -> Iterator[Phase]:
        """A release with :data:`AT_ONCE`. The limit stays."""

        def limit() -> None:
            self._operator.place(PLACED, at_once=AT_ONCE, deadline_s=self._limit_s)
            self._until(lambda look: look.paced == self._hosts)

        if not self._is_paced:
            yield self._measure("limit", limit)
            self._is_paced = True
        yield from self.release()

    def restart(self) -> Iterator[Phase]:
        """All trackers are killed, and start again."""

        def strike() -> None:
            self._trackers.kill_all()
            self._trackers.start_dead()

        yield self._measure("restart", lambda: self._recover(strike))

    def leader(self) -> Iterator[Phase]:
        """The leader is killed. It starts again after the phase."""
        cluster = self._trackers.cluster
        leader = cluster.wait_ready(self._limit_s)
        yield self._measure("leader", lambda: self._recover(lambda: cluster.kill(leader)))
        self._trackers.start_dead()

    def _publish(self) -> None:
        self._version += 1
        self._operator.publish(
            NAME,
            content=os.urandom(32),
            size=SIZE_BYTES,
            manifest_bytes=100,
            piece_bytes=1 << 20,
            replace=True,
            deadline_s=self._limit_s,
        )
        self._operator.tag(NAME, TAG, self._version, deadline_s=self._limit_s)

    def _is_ready(self, look: Look) -> bool:
        return look.ready.get(str(self._version)) == self._hosts

    def _release(self) -> None:
        self._publish()
        begun_s = time.monotonic()
        with _received() as sizes:
            self._operator.wait_for_rollout(PLACED, deadline_s=self._limit_s)
        self._wait_bytes_s = sum(sizes) / (time.monotonic() - begun_s)
        self._until(self._is_ready)

    def _recover(self, strike: Callable[[], object]) -> None:
        """Wait until each host is connected and has renewed its lease."""
        self._fault_s = time.monotonic()
        strike()
        self._until(lambda look: look.connected == look.confirmed == self._hosts, fault=True)

    def _look(self, **orders: bool) -> Look:
        self._stage.tell(orders)
        look = Look(**self._stage.hear())
        self._late_s = max(self._late_s, look.late_s)
        return look

    def _until(self, is_done: Callable[[Look], bool], **orders: bool) -> None:
        self._look(**orders)
        what = "all hosts have done it"
        wait_until(lambda: is_done(self._look()), what, poll_s=LOOK_S, limit_s=self._limit_s)

    def _measure(self, name: str, work: Callable[[], object]) -> Phase:
        first, before, begun_s = self._look(), self._trackers.usage(), time.monotonic()
        self._trackers.records.take()
        self._late_s, self._fault_s, self._wait_bytes_s, is_finished = 0.0, None, None, False
        with suppress(TimeoutError, RolloutFailed):
            work()
            is_finished = True
        last, after, ended_s = self._look(), self._trackers.usage(), time.monotonic()
        steps, elections = self._trackers.records.take()
        spent = (now.cpu_s - (before[p].cpu_s if p in before else 0) for p, now in after.items())
        fault_s = self._fault_s
        return Phase(
            name=name,
            hosts=self._hosts,
            seconds=ended_s - begun_s,
            is_finished=is_finished,
            tracker_cpu_s=max(spent),
            memory_bytes=max(one.memory_bytes for one in after.values()),
            connections=sum(one.descriptors - self._descriptors for one in after.values()),
            elections=records.judged(elections, steps, fault_s),
            counts={key: count - first.counts.get(key, 0) for key, count in last.counts.items()},
            driver_cpu_s=last.cpu_s - first.cpu_s,
            driver_late_s=self._late_s,
            back_s=None if fault_s is None else max(0.0, last.connected_at_s - fault_s),
            wait_bytes_s=self._wait_bytes_s,
            steps=steps,
        )


@contextmanager
def _received() -> Iterator[list[int]]:
    """Collect the sizes of the frames that this process receives."""
    sizes, decode = list[int](), wire.decode_body

    def counting(body: bytes, *limits: Any) -> wire.Message:
        sizes.append(wire.HEADER_BYTES + len(body))
        return decode(body, *limits)

    with mock.patch.object(wire, "decode_body", counting):
        yield sizes


@contextmanager
def played(
    folder: Path, hosts: int, nodes: int, *, samples: bool = False, limit_s: float = LIMIT_S
) -> Iterator[Fleet]:
    """Run ``nodes`` trackers and, on another core, a process with ``hosts`` that wait to start.
    ``folder`` keeps the keys for later runs."""
    folder = folder.resolve() / f"{nodes}-trackers"
    with (
        trackers.apart() as cores,
        trackers.enrolled(folder, nodes, hosts, cores, samples=samples) as cluster,
        cluster.client() as operator,
    ):
        words = str(folder / "keys"), str(hosts), *cluster.cluster.endpoints
        with End(*words, module=STAGE) as stage:
            yield Fleet(cluster, operator, stage, hosts, limit_s)
