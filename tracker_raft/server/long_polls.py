"""Ends long polls: at their deadline or earlier, a few in each iteration of the event loop.

Thousands of them may end at the same moment, by chance or because somebody wants it. Answering them
together would delay heartbeats and all other clients.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Hashable, Iterable
from typing import Final, Protocol

from tracker_raft.raft.interfaces import Scheduler
from tracker_raft.support.boundary import Boundary

TICK_MS: Final = 10
"""Deadlines are rounded down to a multiple of this. All of one tick share a timer."""
ANSWERS_PER_ITERATION: Final = 200
ITERATION_S: Final = 0.001
WAVE: Final = 200
"""More polls than this that are due together are a *wave*. All others end before it."""
HELD_S: Final = 0.005
"""The pause after which polls that are held back are tried again."""
HELD_MAX_S: Final = 0.05
"""A wave that is held back still ends one poll in this time."""


class LongPoll(Hashable, Protocol):
    """A request that waits at the tracker for an event or for its deadline."""

    tick: int | None
    """The timer tick at which the poll ends at the latest, or None once it has ended."""


class LongPolls[Poll: LongPoll]:
    """The long polls of one kind on this tracker. ``end`` answers one, and calls :meth:`ended`.
    While ``is_held()``, the polls of a wave end slowly, or when their time is over."""

    def __init__(
        self,
        loop: Scheduler,
        boundary: Boundary,
        end: Callable[[Poll], None],
        is_held: Callable[[], bool] = bool,
    ) -> None:
        self._is_held = is_held
        self._loop = loop
        self._boundary = boundary
        self._end = end
        self._by_tick: dict[int, dict[Poll, None]] = {}
        self._due: deque[Poll] = deque()
        self._wave: OrderedDict[Poll, bool] = OrderedDict()
        """Whether each poll may wait beyond its time."""
        self._waved_s = loop.time()
        self._scheduled = False

    def begin(self, poll: Poll, until_s: float) -> None:
        """End ``poll`` at ``until_s`` (loop time)."""
        poll.tick = tick = round(until_s * 1000) // TICK_MS
        polls = self._by_tick.get(tick)
        if polls is None:
            polls = self._by_tick[tick] = {}
            self._loop.call_at(tick * TICK_MS / 1000, self._over, tick)
        polls[poll] = None

    def ended(self, poll: Poll) -> None:
        """Stop tracking a poll that was answered, or whose connection is closed."""
        if poll.tick in self._by_tick:
            self._by_tick[poll.tick].pop(poll, None)
        poll.tick = None
        self._wave.pop(poll, None)

    def due(self, polls: Iterable[Poll]) -> None:
        """Queue ``polls`` to be ended, starting with the next :meth:`end_some`.

        A wave goes before one that is under way. Those who are only in the new one have acted on
        the earlier news, which a rollback has just taken back.
        """
        found = [*polls]
        if len(found) <= WAVE:
            self._due.extend(found)
        elif not self._wave:
            self.join_wave(found)
        else:
            for poll in reversed([one for one in found if one not in self._wave]):
                self._wave[poll] = False
                self._wave.move_to_end(poll, last=False)

    def join_wave(self, polls: Iterable[Poll]) -> None:
        """Queue ``polls`` at the end of the wave."""
        if not self._wave:
            self._waved_s = self._loop.time()
        self._wave.update(dict.fromkeys(polls, True))

    def has_waited_in_vain(self, poll: Poll) -> bool:
        """Return whether the time of ``poll`` is over before its wave has reached it, and its
        news may wait for longer."""
        is_over = round(self._loop.time() * 1000) // TICK_MS >= (poll.tick or 0)
        return is_over and self._wave.get(poll, False)

    def _over(self, tick: int) -> None:
        self._due.extend(self._by_tick.pop(tick))
        self.end_some()

    def _next(self) -> None:
        self._scheduled = False
        self.end_some()

    def end_some(self) -> None:
        """End as many due polls as one iteration of the loop allows, and schedule the rest."""
        until_s = self._loop.time() + ITERATION_S
        is_held = False
        for _ in range(ANSWERS_PER_ITERATION):
            if self._due:
                poll = self._due.popleft()
            elif not self._wave or (
                is_held := self._loop.time() < self._waved_s + HELD_MAX_S and self._is_held()
            ):
                break
            else:
                poll, self._waved_s = self._wave.popitem(last=False)[0], self._loop.time()
            if poll.tick is not None:
                self._boundary.guard("long poll", self._end, poll)
                if self._loop.time() >= until_s:
                    break
        if (self._due or self._wave) and not self._scheduled:
            self._scheduled = True
            if is_held:
                self._loop.call_at(self._loop.time() + HELD_S, self._next)
            else:
                self._loop.call_soon(self._next)
