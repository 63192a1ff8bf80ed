"""Lets any number of watches of one client wait in a single long poll.

Rules
-----
* The *feed* polls for the longest prefix that all its watches share, in a thread of its own. It
  runs while a watch has a *seat*.
* A seat gets each change of its prefix from the place at which the feed was when it was taken. Its
  watch reads all earlier changes itself.
* A seat ends if its watch leaves many changes unread, and all end when the feed fails. Each watch
  then asks by itself again, so it meets the failure under its own deadline.
"""

from __future__ import annotations

import os
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final, NamedTuple, Protocol
from weakref import WeakSet

from tracker_raft.errors import P2PError
from tracker_raft.protocol.changes import Change, Place
from tracker_raft.support.system import forks
from tracker_raft.support.system.cancel import Cancel

UNREAD_MAX: Final = 500
JOIN_S: Final = 2.0
"""The thread ends at once, unless a signal handler closes the client under the feed's lock."""


class Source(Protocol):
    """The changes of one prefix."""

    def page(self) -> tuple[list[Change], Place]:
        """Wait for a while, and return the next changes and the place after them. Raises
        :class:`P2PError`."""

    def close(self) -> None:
        """End the wait. Any thread may call it."""


class Seat:
    """The place of one watch in the feed, whose lock guards it."""

    def __init__(self, prefix: str, since: Place) -> None:
        self.prefix, self.since = prefix, since
        self.unread: list[Change] = []
        self.until: Place | None = None
        """The place before which it has got all changes, once it has ended."""
        self.bell = Cancel()
        """It is set when there is something to take."""


class Taken(NamedTuple):
    changes: list[Change]
    place: Place
    has_ended: bool


class Feed:
    """The shared poll of one client in one process. Thread-safe."""

    def __init__(self, source_of: Callable[[str, Place], Source]) -> None:
        self.pid = os.getpid()
        self._source_of = source_of
        self._source: Source | None = None
        self._lock = threading.RLock()  # a signal handler may close a watch
        self._prefix, self._place = "", (0, 0)
        self._seats: dict[str, WeakSet[Seat]] = {}
        self._lengths = Counter[int]()
        self._threads = WeakSet[threading.Thread]()

    @property
    def is_running(self) -> bool:
        return self._source is not None

    def seat(self, prefix: str, place: Place) -> Seat:
        """Return a seat for a watch that has read all changes before ``place``. A feed that does
        not run begins there. Raises :class:`LocalError` if the client is closed."""
        with self._lock:
            if self._source is None:
                self._poll_for(prefix, place)
            elif not prefix.startswith(self._prefix):
                self._poll_for(_shared_start(prefix, self._prefix), self._place)
            if prefix not in self._seats:
                self._lengths[len(prefix)] += 1
            self._seats.setdefault(prefix, WeakSet()).add(seat := Seat(prefix, self._place))
            return seat

    def take(self, seat: Seat) -> Taken:
        """Return what has come for ``seat``, and give it a new bell."""
        with self._lock:
            changes, seat.unread = seat.unread, []
            if seat.bell.is_set():
                seat.bell = Cancel()
            return Taken(changes, seat.until or self._place, seat.until is not None)

    def leave(self, seat: Seat) -> None:
        with self._lock:
            self._end(seat, self._place)
            if not self._seats:
                self._stop()

    def join(self) -> None:
        """Wait for the end of the thread, after the client was closed."""
        with self._lock:
            threads = [*self._threads]
        for thread in threads:
            if thread is not threading.current_thread():
                thread.join(JOIN_S)

    def _end(self, seat: Seat, place: Place) -> None:
        if seat.until is None:
            seat.until = place
            self._seats[seat.prefix].remove(seat)
            self._forget_if_unused(seat.prefix)
            seat.bell.set()

    def _forget_if_unused(self, prefix: str) -> None:
        if not self._seats[prefix]:
            del self._seats[prefix]
            self._lengths -= Counter([len(prefix)])

    def _poll_for(self, prefix: str, place: Place) -> None:
        source = self._source_of(prefix, place)
        thread = threading.Thread(target=self._run, args=(source,), name="watches", daemon=True)
        thread.start()
        self._stop()
        self._source, self._prefix, self._place = source, prefix, place
        self._threads.add(thread)

    def _stop(self) -> None:
        if (source := self._source) is not None:
            self._source = None
            source.close()

    def _run(self, source: Source) -> None:
        forks.watch_thread()
        try:
            with closing(source), suppress(P2PError):
                while self._pass_on(source, *source.page()):
                    pass
        finally:
            with self._lock:
                if source is self._source:
                    self._source = None
                    for seat in [one for seats in self._seats.values() for one in seats]:
                        self._end(seat, self._place)

    def _pass_on(self, source: Source, changes: list[Change], place: Place) -> bool:
        """Give the seats their changes, and return whether ``source`` is still needed."""
        with self._lock:
            if source is not self._source:
                return False
            for change in changes:
                for prefix in {change.file.name[:length] for length in self._lengths}:
                    for seat in [*self._seats.get(prefix, ())]:
                        if len(seat.unread) < UNREAD_MAX:
                            seat.unread.append(change)
                            seat.bell.set()
                        else:
                            self._end(seat, change.place)
            self._place = place
            if not changes:  # a program may have dropped its watches without closing them
                for prefix in [*self._seats]:
                    self._forget_if_unused(prefix)
            if not self._seats:
                self._stop()
            return source is self._source


def _shared_start(one: str, other: str) -> str:
    while not one.startswith(other):
        other = other[:-1]
    return other
