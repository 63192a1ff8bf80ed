"""Injects one fault after another in the background, while a test runs."""

from __future__ import annotations

import random
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack
from itertools import count
from types import TracebackType
from typing import Any, Self, cast

from tracker_raft.cluster import Cluster
from tracker_raft.errors import BadRequest
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
    in_seconds,
)
from tracker_raft.support.unused import until_entered
from tracker_raft.testing.cluster import ChaosCluster, require_chaos
from tracker_raft.testing.linearizability.history import History
from tracker_raft.testing.nemeses import ON_ANY_CLUSTER, by_name, checked, name_of, possible
from tracker_raft.testing.schedule import HOLD_S, Step, schedule
from tracker_raft.testing.timeline import Timeline

SEED_MAX = 1_000_000
FAULTS_S = 300.0
"""The default time limit of :meth:`Chaos.wait_for`, beyond the time that the faults last."""


def new_seed() -> int:
    """Return a random seed that is short enough to type."""
    return random.SystemRandom().randrange(SEED_MAX)


@checked_methods
class Chaos:
    """Injects faults into ``cluster`` during a ``with`` block. A seed chooses them.

    ::

        with Chaos(cluster, seed=chaos_seed) as chaos:
            for number in chaos.until(3):
                shop.order(number)

    At the end of the block the current fault ends early and the cluster is whole. What a fault
    could not do or heal is raised there. An exception that leaves the block gets a note with the
    seed and a timeline. The same seed gives the same faults in the same order for the same
    times; how they meet with the operations of a test is the machine's.
    """

    def __init__(
        self,
        cluster: Cluster,
        *,
        seed: int | None = None,
        nemeses: Sequence[str | Callable[..., AbstractContextManager[Any]]] = (),
        duration_s: Duration | None = None,
        history: History | None = None,
        progress: Callable[[str], None] = lambda text: None,
    ) -> None:
        """Prepare the faults, which begin when the block is entered.

        ``nemeses`` are names from ``NEMESES`` and ``AGENT_NEMESES``, or functions such as ``kill``
        that take the cluster and give a context manager; the default is all that the cluster
        supports. Each fault lasts ``duration_s``, or by default 0.5 to 2 seconds. The faults are
        also recorded in ``history``, and ``progress`` is called with each.
        """
        self.seed = new_seed() if seed is None else seed
        self.done: list[Step] = []
        """The faults that have ended."""
        self.timeline = Timeline()
        """The faults, versions and tags so far. ``str()`` gives a line for each."""
        self._held_s = HOLD_S if duration_s is None else (in_seconds(duration_s),) * 2
        if not 0 < self._held_s[0] < threading.TIMEOUT_MAX:
            raise BadRequest(f"duration_s is {duration_s!r}, expected a finite time above 0")
        self._faults = by_name()
        self._nemeses = tuple(map(self._named, nemeses)) or possible(cluster)
        self._recording = ExitStack()
        for name in self._nemeses:
            if name in by_name() and name not in ON_ANY_CLUSTER:
                require_chaos(cluster, f"the fault {name!r}")
        self._cluster = cast(ChaosCluster, cluster)  # as far as its faults need one
        self._history = history
        self._progress = progress
        self._changed = threading.Condition()
        self._stop = threading.Event()
        self._error: BaseException | None = None
        self._current: Step | None = None
        self._thread = threading.Thread(target=self._run, name="chaos")
        self._reminder = until_entered("Chaos")

    def _named(self, fault: str | Callable[..., AbstractContextManager[Any]]) -> str:
        if isinstance(fault, str):
            return checked((fault,))[0]
        name = name_of(fault)
        while self._faults.setdefault(name, fault) is not fault:  # all lambdas have one name
            name += "'"
        return name

    def wait_for(self, faults: int, deadline_s: Duration | None = None) -> None:
        """Wait until ``faults`` faults have ended. Raises :class:`TimeoutError`, or the error that
        stopped the faults."""
        usual_s = FAULTS_S + faults * self._held_s[1]
        deadline_s = usual_s if deadline_s is None else in_seconds(deadline_s)
        with self._changed:
            enough = self._changed.wait_for(
                lambda: len(self.done) >= faults or self._error is not None, deadline_s
            )
        if self._error is not None:
            raise self._error
        if not enough:
            raise TimeoutError(f"{len(self.done)} of {faults} faults within {deadline_s} s")

    def until(self, faults: int) -> Iterator[int]:
        """Yield 0, 1, 2 and so on until ``faults`` faults have ended. Any number of threads may
        iterate. An error that stopped the faults is raised here."""
        for number in count():
            if self._error is not None:
                raise self._error
            if len(self.done) >= faults:
                return
            yield number

    def wait(self, seconds: Duration) -> None:
        """Wait for ``seconds`` while faults are injected. An error that stopped the faults is
        raised here."""
        seconds = in_seconds(seconds)
        with self._changed:
            self._changed.wait_for(lambda: self._error is not None, seconds)
        if self._error is not None:
            raise self._error

    def __str__(self) -> str:
        steps = [str(step) for step in (*self.done, self._current) if step is not None]
        return f"chaos seed {self.seed}: {', '.join(steps) or 'no fault yet'}"

    def __enter__(self) -> Self:
        self._reminder.cancel()
        self._recording.enter_context(self.timeline.recording(self._cluster))
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        said = str(self)
        self.timeline.note(
            "the block ends" if kind is None else f"the block raises {kind.__name__}"
        )
        with self._recording:
            self._stop.set()
            self._thread.join()
        said += f"\n{self.timeline}"
        if error is not None:
            error.add_note(said)
        elif self._error is not None:
            self._error.add_note(said)
            raise self._error

    def _run(self) -> None:
        try:
            for step in schedule(self.seed, self._nemeses, self._held_s):
                if self._stop.wait(step.pause_s):
                    return
                self._current = step
                self._progress(str(step))
                with ExitStack() as stack:
                    if self._history is not None:
                        stack.enter_context(self._history.fault(step.nemesis))
                    hit = stack.enter_context(self._faults[step.nemesis](self._cluster))
                    where = f" on {', '.join(map(str, hit))}" if isinstance(hit, tuple) else ""
                    self.timeline.note(f"{step.nemesis} begins{where}")
                    self._stop.wait(step.hold_s)
                self.timeline.note(f"{step.nemesis} ends")
                self._current = None
                with self._changed:
                    self.done.append(step)
                    self._changed.notify_all()
        except BaseException as error:  # noqa: BLE001 raised where the block ends
            with self._changed:
                self._error = error
                self._changed.notify_all()
