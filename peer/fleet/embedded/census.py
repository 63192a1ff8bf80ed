"""Counts the copies of a store, waits for them, and drains an instance.

The trackers count the copies of a dead instance until its lease ends. So a wait asks each instance
itself, and lets the trackers count only those that have answered.
"""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import Future, wait
from functools import partial
from typing import Final, NamedTuple

from msgspec import Struct

from peer.fleet.embedded.connections import Target
from peer.fleet.embedded.instance import Instance
from peer.fleet.embedded.membership import ask
from peer.fleet.embedded.results import InstanceStatus, StoreStatus, TooFewCopies
from peer.fleet.embedded.time_limit import TimeLimit
from tracker_raft.errors import NotFound
from tracker_raft.fleet.protocol.copies import Drain
from tracker_raft.fleet.protocol.stores import LACKING_MAX, Numbered, ReadStore, host_of

POLL_S: Final = 0.05
POLL_MAX_S: Final = 1.0
LAST_COUNT_S: Final = 0.5
"""With less time left, a further count could blame the trackers for the deadline."""
NAMED_MAX: Final = 3
"""The most versions that an error names."""


class Listed(Struct):
    """An instance, as the trackers list it."""

    id: str
    peer: str
    address: str
    is_live: bool
    is_draining: bool
    bytes: int


class Lacking(NamedTuple):
    """A version with too few copies."""

    versioned: str
    content: bytes
    copies: int


class Count(Struct):
    """A reply to ``store``."""

    instances: list[Listed]
    versions: int
    lacking: int
    files: list[Lacking]


class Census:
    """Counts within ``limit``, for one call. The methods raise the client's errors."""

    def __init__(self, instance: Instance, limit: TimeLimit) -> None:
        self._instance, self._limit, self._store = instance, limit, instance.member.store
        self._asked: dict[str, Future[int]] = {}
        self._runs: dict[str, int] = {}

    def count(self, answered: Numbered | None = None, after: str = "", limit: int = 0) -> Count:
        asked = ReadStore(self._store, answered, after, limit)
        return ask(self._instance.client, asked, Count, self._limit.for_trackers)

    def status(self) -> StoreStatus:
        found = self.count(self._call_roll(self.count().instances))
        unknown, live = self._instance.sweeper.unknown(), self._runs
        return StoreStatus(
            tuple(
                InstanceStatus(one.id, one.address, one.id in live, one.is_draining, one.bytes)
                for one in found.instances
            ),
            found.versions,
            found.lacking,
            self._instance.store.used_bytes(),
            len(unknown),
            sum(one.size for one in unknown),
        )

    def _call_roll(self, instances: list[Listed]) -> Numbered:
        """Ask the instances that owe no answer, and return the runs of those that answer."""
        instance, new = self._instance, list[Future[int]]()
        for one in instances:
            if one.is_live and one.id not in self._asked:
                call = partial(instance.run_of, Target(one.peer, one.address))
                self._asked[one.id] = future = instance.threads.submit(call)
                new.append(future)
        wait(new, min(POLL_MAX_S, self._limit.total_left_s / 2))
        for id_ in [id_ for id_, future in self._asked.items() if future.done()]:
            if (future := self._asked.pop(id_)).exception() is None:
                self._runs[id_] = future.result()
            else:
                self._runs.pop(id_, None)
        return tuple(self._runs.items())

    def answering(self) -> set[str]:
        """Return the peer ids of the instances that answer."""
        self._call_roll(listed := self.count().instances)
        return {one.peer for one in listed if one.id in self._runs}

    def lacking(self) -> Iterator[Lacking]:
        """Yield the versions that lack copies on the instances that answer."""
        answered, after = self._call_roll(self.count().instances), ""
        while page := self.count(answered, after, LACKING_MAX).files:
            yield from page
            after = page[-1].versioned

    def wait(self, advice: str = "") -> None:
        """Wait until each version has its copies. Raises :class:`TooFewCopies`."""
        found, pause_s, limit = self.count(), POLL_S, self._limit
        while (found := self.count(self._call_roll(found.instances), limit=NAMED_MAX)).lacking:
            limit.pause(pause_s := min(1.5 * pause_s, POLL_MAX_S))
            if limit.total_left_s < LAST_COUNT_S:
                raise self._too_few(found, advice)

    def _too_few(self, found: Count, advice: str) -> TooFewCopies:
        named = ", ".join(one.versioned for one in found.files)
        silent = ", ".join(one.id for one in found.instances if one.id not in self._runs)
        return TooFewCopies(
            f"{found.lacking:,} of {found.versions:,} versions still lack copies"
            f"{named and f', such as {named}'}. "
            f"{silent and f'These instances do not answer: {silent}. '}{advice}Wait longer, add "
            f"instances or room, or remove the versions that are lost"
        )

    def drain(self, id_: str, copies: int) -> None:
        """Move the copies of an instance to the others. Raises :class:`NotFound` and
        :class:`TooFewCopies`."""
        found = self._with(id_)
        others = [o for o in found.instances if o.id != id_ and o.is_live and not o.is_draining]
        if found.versions and len(others) < copies:
            raise TooFewCopies(
                f"the store needs {copies} instances for its copies, and has {len(others)} besides "
                f"{id_!r}; nothing was changed. Add an instance first"
            )
        self._set_drain(id_, undo=False)
        self.wait(f"{id_!r} stays drained, and must not leave yet. ")

    def undrain(self, id_: str) -> None:
        """Let an instance get copies again. Raises :class:`NotFound`."""
        if any(one.id == id_ and one.is_draining for one in self._with(id_).instances):
            self._set_drain(id_, undo=True)

    def _with(self, id_: str) -> Count:
        """Count once ``id_`` is listed. Only this instance is waited for, as it may be starting."""
        while True:
            found = self.count()
            if id_ in (ids := [one.id for one in found.instances]):
                return found
            if id_ != self._instance.member.id or self._limit.is_over:
                raise NotFound(
                    f"the store {self._store!r} has no instance {id_!r}; nothing was changed. It "
                    f"has: {', '.join(ids) or 'none'}"
                )
            self._limit.pause(POLL_S)

    def _set_drain(self, id_: str, *, undo: bool) -> None:
        operation = Drain(host_of(self._store, id_), undo)
        self._instance.client.call(operation, deadline_s=self._limit.for_trackers)
