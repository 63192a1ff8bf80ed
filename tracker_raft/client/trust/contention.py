"""Repeats a signed write that lost to another writer of its name, in fair turns.

A signature is for one version, so writers of one name race, and the nearest would always win. So a
writer that has met others waits in the leader's queue (``server/write_queues.py``) before it signs.
A writer that always wins meets nobody, so it also joins the queue for every eighth write of a name.

The queue is advice. A writer waits there for half of its time at most. While the queue does not
answer, it pauses for a random time after each loss.
"""

from __future__ import annotations

import logging
import random
import secrets
from collections.abc import Callable
from contextlib import suppress
from typing import Final, TypeVar

from tracker_raft.client.transport import interruption
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import (
    Contended,
    LocalError,
    NoTracker,
    OutcomeUnknown,
    Outdated,
    P2PError,
    Unavailable,
)
from tracker_raft.protocol.write_queue import QueueWrite
from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.checks import INTEGER_MAX
from tracker_raft.support.system.cancel import Cancel

STREAK: Final = 8
"""How often an uncontended writer joins the leader's queue for a name: once in this many writes.
After meeting other writers, it joins for this many writes in a row."""
NAMES_MAX: Final = 1_000
"""The most names whose writes are counted. Beyond that, all counts begin again."""
ASK_S: Final = 1.5
"""The time allowed for finding the leader and getting one answer about a name's write queue."""
GLANCE_S: Final = 0.5
"""The shorter time allowed for asking about a write queue when no other writer is expected, and for
leaving it. The leader may be out of reach while a follower would take the write."""
ATTEMPT_S: Final = 3.0
"""The time that a write attempt needs before its failure to reach any tracker counts as an
outage."""
PAUSE_MIN_S: Final = 0.01
PAUSE_MAX_S: Final = 0.1
"""The cap on the random pause after losing to another writer without being first in the queue. The
pause's bound starts at :data:`PAUSE_MIN_S`."""
REST_MIN_S: Final = 1.0
REST_MAX_S: Final = 300.0
"""The longest time in which a client does not ask for a write queue after the trackers offered
none. That time starts at :data:`REST_MIN_S`."""

Result = TypeVar("Result")
_log = logging.getLogger(__name__)


class Contention:
    """Retries one client's signed writes that lose to other writers of the same name. It is
    thread-safe, because a lost update only moves a visit to the queue."""

    def __init__(self, call: Callable[..., Reply]) -> None:
        self._call = call
        self._streaks: dict[str, int] = {}
        """The number of writes of each name since this client last met other writers there, minus
        :data:`STREAK`."""
        self._rest: Deadline | None = None
        self._failures = 0

    def run(self, name: str, attempt: Callable[[bool], Result], deadline: Deadline) -> Result:
        """Repeat ``attempt`` while it raises :class:`Outdated`. Its argument says that others have
        probably changed ``name``. Raises :class:`Contended` if others used up the time."""
        if len(self._streaks) >= NAMES_MAX:
            self._streaks.clear()
        streak = self._streaks.get(name, 0)
        self._streaks[name] = streak + 1
        joins = streak < 0 or streak % STREAK == STREAK - 1
        request = QueueWrite(name, 1 + secrets.randbelow(INTEGER_MAX))
        queued, has_met, losses = False, False, 0
        try:
            while True:
                is_first, answer = False, None
                if joins or losses:
                    answer = self._wait(request, deadline, expects_others=has_met or streak < 0)
                if answer is not None:
                    queued, is_first = True, answer.get("first") is True
                    has_met = has_met or answer.get("alone") is not True
                if losses and not is_first:
                    pause_s = random.random() * backoff_s(losses - 1, PAUSE_MIN_S, PAUSE_MAX_S)
                    interruption.sleep(min(pause_s, deadline.left_s() / 2), Cancel())
                left_s = deadline.left_s()
                try:
                    return attempt(has_met or streak < 0)
                except Outdated as error:
                    has_met, losses = True, losses + 1
                    # An attempt that the deadline cuts short would have an unknown outcome.
                    if deadline.left_s() <= left_s / 2:
                        raise Contended(_story(name, deadline, losses)) from error
                except (Unavailable, OutcomeUnknown) as error:
                    if not has_met:
                        raise
                    if isinstance(error, NoTracker) and left_s < min(
                        deadline.seconds / 2, ATTEMPT_S
                    ):
                        raise Contended(_story(name, deadline, losses)) from error
                    error.message += f". Before that, it waited for other writers of {name!r}"
                    error.args = (error.message,)
                    raise
        finally:
            if has_met:
                self._streaks[name] = -STREAK
            if queued:
                self._leave(request, deadline)

    def _wait(
        self, request: QueueWrite, deadline: Deadline, *, expects_others: bool
    ) -> dict[str, object] | None:
        """Wait in the leader's write queue until this writer is first, or half of its time is gone.
        Return the leader's last answer, or None if there was none."""
        answer = None
        while self._rest is None or self._rest.over:
            most_s = ASK_S if expects_others or answer is not None else GLANCE_S
            ask_s = min(most_s, deadline.left_s() - deadline.seconds / 2)
            if ask_s < PAUSE_MIN_S:
                break
            try:
                body = self._call(request, deadline_s=ask_s).body
            except LocalError:
                raise
            except P2PError as error:
                _log.debug("writes %s without a position in its queue: %s", request.name, error)
                if answer is None:
                    self._rest = Deadline(backoff_s(self._failures, REST_MIN_S, REST_MAX_S))
                    self._failures += 1
                break
            self._failures = 0
            answer = body if answer is None else {**body, "alone": False}
            if body.get("first") is not False:
                break
        return answer

    def _leave(self, request: QueueWrite, deadline: Deadline) -> None:
        with suppress(P2PError):  # the place ends by itself
            done = QueueWrite(request.name, request.writer, done=True)
            self._call(done, deadline_s=deadline.within(GLANCE_S).rest())


def _story(name: str, deadline: Deadline, losses: int) -> str:
    return (
        f"other writers of {name!r} were ahead for {deadline.seconds - deadline.left_s():.2f} s of "
        f"the deadline of {deadline.seconds:g} s, and made {losses} of this call's signatures "
        f"outdated; nothing was changed. Repeat it with a longer deadline"
    )
