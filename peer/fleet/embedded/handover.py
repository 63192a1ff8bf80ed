"""Gets a parcel to enough instances, and keeps it there until the put has ended.

Rules
-----
* The trackers rank the instances. Those that were silent last time come last.
* An instance that fails is replaced by the next at once.
* One that is late gets a spare beside it, and the first confirmations count.
* Once all have failed, they are asked again until the time is over.
"""

from __future__ import annotations

import math
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from peer.fleet.embedded import exchange
from peer.fleet.embedded.connections import ANSWER_S, Target, Use
from peer.fleet.embedded.parcels import ChangedSource, Parcel
from peer.fleet.embedded.results import StoreFull, TooFewCopies
from peer.fleet.embedded.time_limit import TimeLimit
from peer.fleet.store.refusal import NoRoom
from peer.transfer.protocol.messages import Answered, Keep
from tracker_raft.errors import Busy, Damaged, LimitReached, P2PError
from tracker_raft.support.awaiting import step_aside
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import Cancel

if TYPE_CHECKING:
    from peer.fleet.embedded.instance import Instance

SLOW_DISK_BYTES_S: Final = 20_000_000
"""An instance may be silent for as long as it takes to sync or hash the parcel at this rate."""
GRACE_S: Final = 30.0
"""How long a late instance may stay silent beyond that, before its connection ends."""
RETRY_S: Final = 0.2
RENEW_S: Final = 30.0
"""The interval of the requests that keep a connection open while other instances still receive."""
TRANSFERS_MAX: Final = 3
"""After this many transfers to one instance, a further one does not count as progress."""


class Candidate(NamedTuple):
    """An instance that may get a copy."""

    id: str
    peer: str
    address: str

    @property
    def target(self) -> Target:
        return Target(self.peer, self.address)


class _Attempt:
    """The transfer to one instance, and then its promise to keep the parcel."""

    def __init__(self, to: Candidate) -> None:
        self.to, self.holds = to, ExitStack()
        self.use: Use | None = None
        """The connection, unless the instance is this one."""
        self.heard_s = time.monotonic()
        self.is_running = True
        self.fence, self.refused_fence = 0, 0
        self.error: BaseException | None = None


class Handover:
    """Hands ``parcel`` to ``copies`` instances. One thread uses it, and then calls :meth:`close`.
    ``plan`` returns the candidates, the best first."""

    def __init__(
        self,
        instance: Instance,
        name: str,
        parcel: Parcel,
        copies: int,
        plan: Callable[[], Sequence[Candidate]],
        limit: TimeLimit,
    ) -> None:
        self._instance, self._name, self._parcel, self._copies = instance, name, parcel, copies
        self._plan, self._limit = plan, limit
        self._late_s = ANSWER_S + parcel.manifest.size / SLOW_DISK_BYTES_S
        self._changed, self._ended = threading.Condition(), Cancel()
        self._attempts: dict[str, _Attempt] = {}
        self._failures: dict[str, BaseException] = {}
        self._transfers = Counter[str]()
        self._candidates: Sequence[Candidate] = ()
        self._plan_at_s = -math.inf
        self._untried = list[Candidate]()

    def gather(self) -> tuple[tuple[str, int], ...]:
        """Wait until enough instances have confirmed, and return their ids and fences. Raises
        :class:`TooFewCopies`, :class:`StoreFull`, :class:`Cancelled` and the errors of ``plan``."""
        with self._limit.cancel.waking(self._wake):
            while True:
                if time.monotonic() >= self._plan_at_s:
                    self._plan_again()
                with self._changed:
                    self._collect()
                    done = [(one.to.id, one.fence) for one in self._attempts.values() if one.fence]
                    if len(done) >= self._copies:
                        return tuple(done[: self._copies])
                    self._limit.check()
                    if not self._begin_more():
                        self._require_hope()
                        self._plan_at_s = min(self._plan_at_s, time.monotonic() + RETRY_S)
                    if not self._limit.total_left_s:
                        raise self._too_few()
                    if not self._changed.wait(min(RETRY_S, self._limit.total_left_s)):
                        step_aside()

    def _wake(self) -> None:
        with self._changed:
            self._changed.notify()

    def _collect(self) -> None:
        """Drop the attempts that have failed, and renew the promises that wait for others."""
        for one in [*self._attempts.values()]:
            if isinstance(one.error, ChangedSource) or not isinstance(one.error, P2PError | None):
                raise one.error
            if one.error is not None:
                self._failures[one.to.id] = one.error
                self._attempts.pop(one.to.id).holds.close()
            elif not one.is_running and time.monotonic() - one.heard_s > RENEW_S:
                self._start(one, self._confirm)

    def _begin_more(self) -> bool:
        """Begin the transfers that are due, and return whether enough are done or in time."""
        timely = 0
        for one in self._attempts.values():
            if one.fence or time.monotonic() - one.heard_s < self._late_s:
                timely += 1
                if not one.fence and self._transfers[one.to.id] <= TRANSFERS_MAX:
                    self._limit.progressed()
            else:
                self._instance.connections.silent.add(one.to.target)
        while timely < self._copies and self._untried:
            attempt = _Attempt(to := self._untried.pop(0))
            self._attempts[to.id], timely = attempt, timely + 1
            self._transfers[to.id] += 1
            self._start(attempt, self._transfer)
        return timely >= self._copies

    def _plan_again(self) -> None:
        self._plan_at_s = math.inf
        if not self._limit.total_left_s:
            return
        self._candidates = candidates = self._plan()
        silent = self._instance.connections.silent
        ranked = sorted(candidates, key=lambda one: one.target in silent)
        is_enough = len(candidates) >= self._copies
        self._untried = [one for one in ranked if one.id not in self._attempts and is_enough]

    def _require_hope(self) -> None:
        listed = [one.id for one in self._candidates]
        full = [one for one in listed if one not in self._attempts and self._is_full(one)]
        if full and len(listed) - len(full) < self._copies:
            raise StoreFull(
                f"{self._name!r} needs room on {self._copies} of the {len(listed)} instances; "
                f"nothing was published. {self._reasons(full)}Remove versions, add an instance, or "
                f"raise 'limit'"
            )
        if self._limit.is_over:
            raise self._too_few()

    def _is_full(self, instance: str) -> bool:
        error = self._failures.get(instance)
        return isinstance(error, NoRoom | LimitReached)

    def _too_few(self) -> P2PError:
        listed = [one.id for one in self._candidates]
        if len(listed) < self._copies:
            return too_few_instances(self._name, self._instance.member.store, listed, self._copies)
        done = {one.to.id for one in self._attempts.values() if one.fence}
        asked = [one for one in listed if one not in done and self._transfers[one]]
        return TooFewCopies(
            f"{self._name!r} needs {self._copies} copies, and got {len(done)} in time; nothing was "
            f"published. {self._reasons(asked)}Check that the instances run and reach each other"
        )

    def _reasons(self, instances: Iterable[str]) -> str:
        found = ((one, self._failures.get(one, "has not finished")) for one in instances)
        return "".join(f"Instance {one}: {why}. " for one, why in found)

    def ask_again(self, instances: Iterable[str]) -> None:
        """Get new confirmations from these instances, whose last ones the trackers have refused."""
        with self._changed:
            for one in filter(None, map(self._attempts.get, instances)):
                one.refused_fence, one.fence = one.fence, 0
                self._transfers[one.to.id] += 1
                if not one.is_running:
                    self._start(one, self._confirm)

    def close(self) -> None:
        """End the transfers that still run, and let the instances free what nothing needs."""
        with self._changed:
            self._ended.set()
            idle = [one for one in self._attempts.values() if not one.is_running]
        for one in idle:
            one.holds.close()

    # -- in other threads -------------------------------------------------------------------------

    def _start(self, attempt: _Attempt, step: Callable[[_Attempt], int]) -> None:
        attempt.is_running, attempt.heard_s = True, time.monotonic()
        try:
            self._instance.threads.submit(partial(self._run, attempt, step))
        except P2PError as error:
            attempt.is_running, attempt.fence, attempt.error = False, 0, error

    def _run(self, attempt: _Attempt, step: Callable[[_Attempt], int]) -> None:
        failure: Exception | None = None
        try:
            if (fence := step(attempt)) == attempt.refused_fence:
                raise Busy("the trackers do not count its copy")
        except Answered as error:
            fence, failure = 0, error.error
        except Exception as error:  # noqa: BLE001  # the put's thread raises a defect
            fence, failure = 0, error
        if isinstance(failure, Damaged) and not self._parcel.is_constant:
            failure = ChangedSource(f"{failure}, so it has changed; nothing was published")
        with self._changed:
            attempt.is_running, attempt.fence, attempt.error = False, fence, failure
            attempt.heard_s, has_ended = time.monotonic(), self._ended.is_set()
            self._changed.notify()
        if has_ended:
            attempt.holds.close()

    def _transfer(self, attempt: _Attempt) -> int:
        instance, parcel, to = self._instance, self._parcel, attempt.to

        def progress() -> None:
            attempt.heard_s = time.monotonic()
            if self._ended.is_set():
                raise Busy("the put has ended")

        def pieces(numbers: Sequence[int]) -> Iterator[memoryview]:
            for piece in parcel.pieces(numbers):
                progress()
                yield piece

        if to.peer == instance.member.peer:
            try:
                return instance.keeper.take(
                    parcel.manifest,
                    parcel.encoded,
                    self._name,
                    parcel.staged or pieces,
                    attempt.holds,
                    is_verified=parcel.is_constant,
                )
            finally:
                instance.connections.silent.discard(to.target)
        talk = partial(exchange.send, instance.member.store, self._name, parcel, progress)
        use, fence = instance.connections.use(to.target, talk, self._ended, self._late_s + GRACE_S)
        attempt.use = use
        attempt.holds.callback(lambda: use.end(is_clean=attempt.error is None))
        return fence

    def _confirm(self, attempt: _Attempt) -> int:
        if (use := attempt.use) is None:
            return self._instance.member.fence()
        with self._ended.waking(use.connection.abort):
            return exchange.number_in(use.ask(Keep(self._instance.member.store)), "fence")


def too_few_instances(name: str, store: str, listed: Sequence[str], copies: int) -> TooFewCopies:
    those = f" ({', '.join(sorted(listed))})" if listed else ""
    return TooFewCopies(
        f"{name!r} needs {copies} instances of the store {store!r}, and {len(listed)} can take "
        f"it{those}; nothing was published. Open more instances under that name, end a drain, or "
        f"lower 'copies'"
    )
