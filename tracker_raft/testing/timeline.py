"""Records when faults, versions and tags came during a chaos test, for the report of a failure."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from tracker_raft.client.calls.watch import changes_from
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.outages import reporting_outages
from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import Compacted, P2PError
from tracker_raft.protocol.changes import PUBLISHED, REMOVED, REPLACED, Change, Place
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import Cancel, interrupted_by

LINES_MAX: Final = 40
"""A timeline keeps this many of the last changes."""
NOTES_MAX: Final = 100
"""It keeps this many of the last lines about faults."""
LOOK_S: Final = 0.1

BEGUN: Final[deque[Timeline]] = deque(maxlen=8)
"""The timelines of the last faults, because a test may fail after its faults have ended."""


class Timeline:
    """The faults of one :class:`~tracker_raft.testing.Chaos`, and the changes of names among them.
    A change has the time at which a tracker first showed it.

    Attributes:
        seed: The seed of its last faults, or None before any.
        has_ended: Whether those faults have ended.
    """

    def __init__(self) -> None:
        self._began_s = time.monotonic()
        self._notes: deque[tuple[float, str]] = deque(maxlen=NOTES_MAX)
        self._changes: deque[tuple[float, str]] = deque(maxlen=LINES_MAX)
        self._place: Place | None = None
        self.seed: int | None = None
        self.has_ended = False

    def begin(self, seed: int) -> None:
        """Record that the faults of ``seed`` begin. Times count from now, unless there are
        notes."""
        if not self._notes:
            self._began_s = time.monotonic()
        self.seed, self._place, self.has_ended = seed, None, False
        BEGUN.append(self)

    def note(self, text: str) -> None:
        self._notes.append((time.monotonic(), text))

    @contextmanager
    def recording(self, cluster: Cluster) -> Iterator[None]:
        """Record the changes of names in ``cluster`` during the block."""
        stop = Cancel()

        def look() -> None:
            with interrupted_by(stop):
                while not stop.wait(LOOK_S):
                    self._read(client)

        with TrackerClient(cluster) as client:
            self._read(client)
            thread = threading.Thread(target=look, name="chaos-timeline", daemon=True)
            thread.start()
            try:
                yield
            finally:
                stop.set()
                thread.join()
                self._read(client)

    def _read(self, client: TrackerClient) -> None:
        with suppress(P2PError), reporting_outages():
            end = client.list(limit=1).index + 1
            self._place = self._place or (end, 0)
            if self._place >= (end, 0):
                return
            try:
                deadline = Deadline(client.config.deadline_s)
                changes, self._place = changes_from(client, "", self._place, deadline)
            except Compacted:
                changes, self._place = [], (end, 0)
            self._changes.extend([(time.monotonic(), _in_words(one)) for one in changes])

    def __str__(self) -> str:
        lines = sorted([*self._notes.copy(), *self._changes.copy()], key=lambda line: line[0])
        cut = [f"(only the last {LINES_MAX} changes)"] * (len(self._changes) == LINES_MAX)
        return "\n".join([*cut, *(f"{at_s - self._began_s:7.1f} s  {say}" for at_s, say in lines)])


def _in_words(change: Change) -> str:
    name = change.file.name if change.kind == REMOVED else change.file.versioned
    kind = PUBLISHED if change.kind == REPLACED else change.kind.replace("_", " ")
    return f"  {name} {kind} {change.tag}".rstrip()
