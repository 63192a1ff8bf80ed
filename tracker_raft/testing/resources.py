"""Judges whether the trackers' use of memory, descriptors, threads and disk stays flat. Pure.

The rule: at each moment the tracker that takes most counts. The median over the last quarter of a
run may exceed the median over its second quarter by a tenth and the slack of :data:`RESOURCES`. The
first quarter does not count, because caches and logs grow to their size then. For the same reason a
run shorter than :data:`JUDGED_S` is not judged.

Trackers that a fault ends begin anew, and take a leak of their memory with them. Faults that leave
all processes alone show it: ``--nemesis isolate-leader --nemesis slow-disk``.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from statistics import median
from typing import Final, NamedTuple

from msgspec import Struct

from tracker_raft.config import MIB

JUDGED_S: Final = 20 * 60.0
GROWTH: Final = 0.1


class Usage(NamedTuple):
    """The resource use of one tracker process at one moment.

    Attributes:
        at_s: When the process was measured, in seconds since the history began.
        node: The id of the tracker.
        pid: The id of its process.
        memory: The resident memory of the process, in bytes.
        descriptors: The number of its open file descriptors.
        threads: The number of its threads.
        disk: The bytes in the tracker's data directory.
    """

    at_s: float
    node: str
    pid: int
    memory: int
    descriptors: int
    threads: int
    disk: int


class Resource(Struct, frozen=True):
    """A measured resource: its field in :class:`Usage`, the growth that is tolerated, and its unit
    for display."""

    name: str
    slack: int
    unit: int = 1
    suffix: str = ""

    def text(self, value: float) -> str:
        return f"{value / self.unit:,.0f}{self.suffix}"


RESOURCES: Final = (
    Resource("memory", 16 * MIB, MIB, " MiB"),
    Resource("descriptors", 16),
    Resource("threads", 4),
    Resource("disk", 16 * MIB, MIB, " MiB"),
)


class Trend(Struct, frozen=True):
    """The highest use of one resource by any tracker, early and late in a run."""

    resource: Resource
    early: float
    late: float

    @property
    def is_flat(self) -> bool:
        return self.late <= self.early * (1 + GROWTH) + self.resource.slack

    def __str__(self) -> str:
        text = self.resource.text
        return f"{self.resource.name} {text(self.early)} early and {text(self.late)} late"


def columns(samples: Iterable[Usage], resource: Resource, column_s: float) -> dict[int, int]:
    """Divide the run into intervals of ``column_s`` seconds, and return the highest use of
    ``resource`` in each interval that has a sample."""
    found: dict[int, int] = {}
    for sample in samples:
        column = int(sample.at_s / column_s)
        found[column] = max(found.get(column, 0), getattr(sample, resource.name))
    return found


def peaks(samples: Sequence[Usage]) -> dict[str, int]:
    """Return the highest use of each resource by any tracker at any time. Without samples, the
    result is empty."""
    return {
        resource.name: max(getattr(sample, resource.name) for sample in samples)
        for resource in RESOURCES
        if samples
    }


def trends(samples: Sequence[Usage]) -> list[Trend]:
    """Return the early and late use of each resource, or an empty list if the run is too short to
    be judged."""
    if not samples or (lasted_s := samples[-1].at_s) < JUDGED_S:
        return []
    found = []
    for resource in RESOURCES:
        highest = columns(samples, resource, lasted_s / 400)
        early = [value for at, value in highest.items() if 100 <= at < 200]
        late = [value for at, value in highest.items() if at >= 300]
        found.append(Trend(resource, median(early or [0]), median(late)))
    return found
