"""Derives the order and timing of faults from a seed. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from random import Random

from tracker_raft.support.as_json import AsJson

HOLD_S = 0.5, 2.0
"""The shortest and the longest time that a fault lasts by default."""
PAUSE_S = 0.3, 1.0
"""The shortest and the longest pause between two faults."""
STOPPING = frozenset({"kill-majority", "kill-all", "pause-majority"})
"""The faults that leave no majority, and so stop all writes. Writes must continue during any other
fault."""


@dataclass(frozen=True, slots=True)
class Step(AsJson):
    """One entry of a fault schedule: a pause, and then a fault.

    Attributes:
        pause_s: The seconds to wait before the fault.
        nemesis: The name of the fault, such as ``kill-leader``.
        hold_s: The seconds for which the fault lasts.
    """

    pause_s: float
    nemesis: str
    hold_s: float

    def __str__(self) -> str:
        return f"{self.nemesis} for {self.hold_s:.1f} s"


def schedule(
    seed: int, nemeses: Sequence[str], held_s: tuple[float, float] = HOLD_S
) -> Iterator[Step]:
    """Yield an endless schedule of faults, which is the same for the same arguments. Each fault
    comes once before any comes again."""
    random = Random(seed)
    while True:
        for nemesis in random.sample(nemeses, len(nemeses)):
            pause_s, hold_s = (round(random.uniform(*times), 2) for times in (PAUSE_S, held_s))
            yield Step(pause_s, nemesis, hold_s)
