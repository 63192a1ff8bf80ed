"""Injects one fault after another in the background, while a test runs."""

from __future__ import annotations

import asyncio
import random
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from itertools import count
from types import TracebackType
from typing import Any, Self

from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import BadRequest
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
    in_seconds,
)
from tracker_raft.support.awaiting import completed
from tracker_raft.support.system import real_time as time
from tracker_raft.support.unused import until_entered
from tracker_raft.testing.cluster import require_chaos
from tracker_raft.testing.fault_names import FaultName
from tracker_raft.testing.linearizability.history import History
from tracker_raft.testing.nemeses import ON_ANY_CLUSTER, by_name, checked, name_of, possible
from tracker_raft.testing.schedule import HOLD_S, Step, schedule
from tracker_raft.testing.service.cluster import ServiceCluster
from tracker_raft.testing.service.nemeses import (
    LOSSES,
    SERVICE_NEMESES,
    possible_on,
    require_possible,
    require_service,
)
from tracker_raft.testing.timeline import Timeline

SEED_MAX = 1_000_000
FAULTS_S = 300.0
"""The default time limit of :meth:`Chaos.wait_for`, beyond the time that the faults last."""
POLL_S = 0.02

Fault = Callable[..., AbstractContextManager[Any]]


def new_seed() -> int:
    """Return a random seed that is short enough to type."""
    return random.SystemRandom().randrange(SEED_MAX)


class Rounds(Iterator[int]):
    """The numbers 0, 1, 2 and so on until ``is_over``, for ``for`` and for ``async for``."""

    def __init__(self, is_over: Callable[[], bool]) -> None:
        self._is_over = is_over
        self._numbers = count()

    def __next__(self) -> int:
        if self._is_over():
            raise StopIteration
        return next(self._numbers)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> int:
        await asyncio.sleep(0)  # other tasks and a cancellation get their turn, whatever the body
        if self._is_over():
            raise StopAsyncIteration
        return next(self._numbers)


@checked_methods
class Chaos:
    """Injects faults into ``cluster`` during a ``with`` block. A seed chooses them.

    ::

        with Chaos(cluster, seed=chaos_seed) as chaos:
            for number in chaos.until(3):
                shop.order(number)

    With faults of your own, ``cluster`` can be any object, such as a database or a proxy.

    At the end of the block the current fault ends early and the cluster is whole. What a fault
    could not do or heal is raised there. An exception that leaves the block gets a note with the
    seed and a timeline. The same seed gives the same faults in the same order for the same
    times; how they meet with the operations of a test is the machine's.

    Under asyncio, write ``async with`` and ``async for``, and await :meth:`await_for` and
    :meth:`await_time`. None of them blocks the event loop. A cancelled task still heals the
    cluster before it ends.

    Attributes:
        done: The faults that have ended.
        seed: The seed that chooses the faults. Pass it again to get the same faults.
        timeline: The faults, versions and tags so far. ``str()`` gives a line for each.
    """

    def __init__(
        self,
        cluster: Any,
        *,
        seed: int | None = None,
        nemeses: Sequence[FaultName | str | Callable[..., AbstractContextManager[Any]]] = (),
        duration_s: Duration | None = None,
        history: History | None = None,
        progress: Callable[[str], object] = lambda text: None,
    ) -> None:
        """Prepare the faults, which begin when the block is entered.

        ``nemeses`` are names from ``NEMESES``, ``AGENT_NEMESES`` and ``SERVICE_NEMESES``, or
        functions such as ``kill`` that take ``cluster`` and give a context manager; the default is
        all that the cluster supports. Each fault lasts ``duration_s``, or by default 0.5 to 2
        seconds. The faults are also recorded in ``history``, and ``progress`` is called with each.
        """
        self.seed = new_seed() if seed is None else seed
        self.done: list[Step] = []
        self.timeline = cluster.timeline if isinstance(cluster, ServiceCluster) else Timeline()
        self._held_s = HOLD_S if duration_s is None else (in_seconds(duration_s),) * 2
        if not 0 < self._held_s[0] < threading.TIMEOUT_MAX:
            raise BadRequest(f"duration_s is {duration_s!r}, expected a finite time above 0")
        self._built_in: dict[str, Fault] = {**by_name(), **SERVICE_NEMESES}
        self._faults: dict[str, Fault] = {**self._built_in}
        self._nemeses = tuple(map(self._named, nemeses)) or _all_for(cluster)
        self._recording = ExitStack()
        for name in self._built_in.keys() & self._nemeses:
            _require_reach(cluster, name)
        self._cluster = cluster
        self._history = history
        self._progress = progress
        self._changed = threading.Condition()
        self._stop = threading.Event()
        self._error: BaseException | None = None
        self._current: Step | None = None
        self._thread = threading.Thread(target=self._run, name="chaos")
        self._reminder = until_entered("Chaos")

    def _named(self, fault: str | Fault) -> str:
        if isinstance(fault, str):
            return checked((fault,), self._built_in)[0]
        name = name_of(fault, self._built_in)
        while self._faults.setdefault(name, fault) is not fault:  # all lambdas have one name
            name += "'"
        return name

    def wait_for(self, faults: int, deadline_s: Duration | None = None) -> None:
        """Wait until ``faults`` faults have ended. Raises :class:`TimeoutError`, or the error that
        stopped the faults."""
        limit_s = self._limit_s(faults, deadline_s)
        with self._changed:
            self._changed.wait_for(partial(self._have_ended, faults), limit_s)
        self._require(faults, limit_s)

    async def await_for(self, faults: int, deadline_s: Duration | None = None) -> None:
        """Wait as :meth:`wait_for` does, without blocking the event loop."""
        limit_s = self._limit_s(faults, deadline_s)
        await _until_true(partial(self._have_ended, faults), limit_s)
        self._require(faults, limit_s)

    def _limit_s(self, faults: int, deadline_s: Duration | None) -> float:
        usual_s = FAULTS_S + faults * self._held_s[1]
        return usual_s if deadline_s is None else in_seconds(deadline_s)

    def _have_ended(self, faults: int) -> bool:
        """Return whether ``faults`` faults have ended, or raise the error that stopped them."""
        if self._error is not None:
            raise self._error
        return len(self.done) >= faults

    def _require(self, faults: int, limit_s: float) -> None:
        if not self._have_ended(faults):
            raise TimeoutError(f"{len(self.done)} of {faults} faults within {limit_s} s")

    def until(self, faults: int) -> Rounds:
        """Yield 0, 1, 2 and so on until ``faults`` faults have ended, in a ``for`` or an
        ``async for``. Any number of threads and tasks may iterate. An error that stopped the faults
        is raised here."""
        return Rounds(partial(self._have_ended, faults))

    def wait(self, seconds: Duration) -> None:
        """Wait for ``seconds`` while faults are injected. An error that stopped the faults is
        raised here."""
        seconds = in_seconds(seconds)
        with self._changed:
            self._changed.wait_for(lambda: self._error is not None, seconds)
        if self._error is not None:
            raise self._error

    async def await_time(self, seconds: Duration) -> None:
        """Wait as :meth:`wait` does, without blocking the event loop."""
        await _until_true(lambda: self._error is not None, in_seconds(seconds))
        if self._error is not None:
            raise self._error

    def __str__(self) -> str:
        steps = [str(step) for step in (*self.done, self._current) if step is not None]
        return f"chaos seed {self.seed}: {', '.join(steps) or 'no fault yet'}"

    def __enter__(self) -> Self:
        self._reminder.cancel()
        self.timeline.begin(self.seed)
        if isinstance(self._cluster, Cluster):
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
        self.timeline.has_ended = True
        said += f"\n{self.timeline}"
        if error is not None:
            error.add_note(said)
        elif self._error is not None:
            self._error.add_note(said)
            raise self._error

    async def __aenter__(self) -> Self:
        try:
            return await completed(self.__enter__)
        except asyncio.CancelledError as error:
            if self._thread.ident is not None:  # the faults have begun, and no block will end them
                await self.__aexit__(type(error), error, error.__traceback__)
            raise

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await completed(partial(self.__exit__, kind, error, trace))

    def _made(self, name: str) -> AbstractContextManager[Any]:
        fault: Any = self._faults[name](self._cluster)
        if not isinstance(fault, AbstractContextManager):
            raise BadRequest(
                f"the fault {name} has returned a {type(fault).__name__}, expected a context "
                f"manager. Put @contextmanager above it, and a 'yield' between breaking and healing"
            )
        return fault

    def _run(self) -> None:
        try:
            for step in schedule(self.seed, self._nemeses, self._held_s):
                if isinstance(self._cluster, ServiceCluster) and step.nemesis in LOSSES:
                    self._cluster._wait_after_loss(self._stop)
                if self._stop.wait(step.pause_s):
                    return
                self._current = step
                self._progress(str(step))
                with ExitStack() as stack:
                    if self._history is not None:
                        stack.enter_context(self._history.fault(step.nemesis))
                    hit = stack.enter_context(self._made(step.nemesis))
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


def _all_for(cluster: object) -> tuple[str, ...]:
    """Return the names of all faults that ``cluster`` supports."""
    if isinstance(cluster, ServiceCluster):
        return possible_on(cluster)
    if isinstance(cluster, Cluster):
        return possible(cluster)
    raise BadRequest(
        f"no fault is known for a {type(cluster).__name__}; pass your own as nemeses=, each a "
        f"function that takes this object and gives a context manager"
    )


def _require_reach(cluster: object, name: str) -> None:
    """Raise :class:`BadRequest` if the built-in fault ``name`` cannot act on ``cluster``."""
    fault = f"the fault {name!r}"
    if name in SERVICE_NEMESES:
        require_service(cluster, fault)
    elif not isinstance(cluster, Cluster):
        raise BadRequest(
            f"{fault} acts on a cluster or a service, and found a {type(cluster).__name__}; pass "
            f"one of the plugin's fixtures, or only faults of your own"
        )
    elif name not in ON_ANY_CLUSTER:
        require_chaos(cluster, fault)
    if isinstance(cluster, ServiceCluster):
        require_possible(cluster, name)


async def _until_true(condition: Callable[[], bool], limit_s: float) -> None:
    """Return when ``condition`` holds, or after ``limit_s``."""
    until = time.monotonic() + limit_s
    while not condition():
        if (left_s := until - time.monotonic()) <= 0:
            return
        await asyncio.sleep(min(POLL_S, left_s))
