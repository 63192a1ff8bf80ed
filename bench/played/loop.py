"""An event loop for thousands of played hosts. asyncio's tasks, futures and timers would take more
time than the requests.

A turn reads all ready sockets before it runs the timers that were due when it began. Under load a
turn takes long, so :attr:`EventLoop.is_late` tells a timer that replies may lie unread.
"""

from __future__ import annotations

import heapq
import itertools
import math
import select
import time
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from typing import Any

Task = Coroutine[Any, Any, None]
EVENTS_MAX = 20_000
LATE_S = 0.05
TIMERS_S = 0.1
"""The time for timers after which the sockets are read again, so that handshakes can end."""


class Wait[T]:
    """One result that one task awaits. Only the first result counts."""

    __slots__ = ("_loop", "_value", "is_done", "task")
    _value: T

    def __init__(self, loop: EventLoop) -> None:
        self._loop, self.is_done = loop, False
        self.task: Task | None = None

    def end(self, value: T) -> None:
        if not self.is_done:
            self.is_done, self._value = True, value
            if self.task is not None:
                self._loop.spawn(self.task)
                self.task = None

    def __await__(self) -> Generator[Wait[T], None, T]:
        if not self.is_done:
            yield self
        return self._value


class EventLoop:
    """Runs tasks, timers and the callbacks of sockets. An exception in any of them ends the run."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self.now_s = clock
        self.late_s = 0.0
        """The longest delay of a timer since a caller last set this to 0."""
        self._poll, self._polled_s = select.epoll(), clock()
        self._watched: dict[int, Callable[[], None]] = {}
        self._timers: list[tuple[float, int, Callable[[], None]]] = []
        self._order = itertools.count()
        self._ready: deque[Task] = deque()
        self.spawn: Callable[[Task], None] = self._ready.append

    @property
    def is_late(self) -> bool:
        return self.now_s() > self._polled_s + LATE_S

    def at(self, at_s: float, callback: Callable[[], None]) -> None:
        heapq.heappush(self._timers, (at_s, next(self._order), callback))

    def sleep(self, seconds: float) -> Wait[None]:
        wait: Wait[None] = Wait(self)
        self.at(self.now_s() + seconds, lambda: wait.end(None))
        return wait

    def watch(self, descriptor: int, callback: Callable[[], None], events: int) -> None:
        change = self._poll.modify if descriptor in self._watched else self._poll.register
        change(descriptor, events)
        self._watched[descriptor] = callback

    def forget(self, descriptor: int) -> None:
        """Call this before the descriptor is closed, which takes it out of the poll."""
        del self._watched[descriptor]

    def turn(self, wait_s: float = 1.0) -> None:
        """Wait up to ``wait_s`` for work, and do it."""
        timers, begun_s = self._timers, self.now_s()
        if self._ready:
            wait_s = 0.0
        elif timers:
            wait_s = max(0.0, min(wait_s, timers[0][0] - begun_s))
        events = self._poll.poll(wait_s, min(EVENTS_MAX, len(self._watched) + 1))
        self._polled_s = self.now_s()
        # The callbacks are chosen first, because a task may reuse a closed descriptor's number.
        for callback in [self._watched[descriptor] for descriptor, _ in events]:
            callback()
            self._run_ready()
        now_s = self.now_s()
        until_s = now_s + max(TIMERS_S, (now_s - self._polled_s) / 4)
        while timers and timers[0][0] <= begun_s and self.now_s() <= until_s:
            at_s, _, callback = heapq.heappop(timers)
            self.late_s = max(self.late_s, self.now_s() - at_s)
            callback()
            self._run_ready()
        self._run_ready()

    def _run_ready(self) -> None:
        ready = self._ready
        while ready:
            task = ready.popleft()
            try:
                task.send(None).task = task
            except StopIteration:
                continue

    def close(self) -> None:
        for task in self._ready:
            task.close()
        self._poll.close()


class Alarm:
    """A timer that is set often, and rings at the earliest time that it was set to."""

    __slots__ = ("_at_s", "_loop", "_ring")

    def __init__(self, loop: EventLoop, ring: Callable[[], None]) -> None:
        self._loop, self._ring, self._at_s = loop, ring, math.inf

    def set(self, at_s: float) -> None:
        if at_s < self._at_s:
            self._at_s = at_s
            self._loop.at(at_s, self._due)

    def _due(self) -> None:
        if self._at_s <= self._loop.now_s():  # else an earlier setting has rung in its place
            self._at_s = math.inf
            self._ring()


class Repeat:
    """Repeats a step as :class:`peer.tasks.Loop` does: after the pause that it returns, or when it
    is woken."""

    __slots__ = ("_alarm", "_due_s", "_is_running", "_loop", "_step")

    def __init__(
        self, loop: EventLoop, step: Callable[[float], Coroutine[Any, Any, float | None]]
    ) -> None:
        self._loop, self._step, self._alarm = loop, step, Alarm(loop, self._begin)
        self._due_s, self._is_running = math.inf, False

    def wake(self, within_s: float = 0.0) -> None:
        self._due_s = min(self._due_s, self._loop.now_s() + within_s)
        self._begin()

    def _begin(self) -> None:
        if self._is_running:
            return
        if self._due_s > self._loop.now_s():
            self._alarm.set(self._due_s)
        else:
            self._is_running = True
            self._loop.spawn(self._run())

    async def _run(self) -> None:
        self._due_s = math.inf
        pause_s = await self._step(self._loop.now_s())
        self._is_running = False
        self.wake(math.inf if pause_s is None else pause_s)
