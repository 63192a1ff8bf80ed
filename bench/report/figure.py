"""One row of the report, and the rows of one case."""

from __future__ import annotations

import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Self


@dataclass(frozen=True, slots=True)
class Row:
    """A :class:`Figure` as the page shows it: medians, rounded to three digits."""

    case: str
    beside: str
    unit: str
    ours: float
    theirs: float
    rounds: int
    note: str = ""
    limit: str = ""

    @property
    def ratio(self) -> float:
        return self.ours / self.theirs


@dataclass(frozen=True, slots=True)
class Measured:
    """The rows of one case, which come from one run."""

    release: str
    machine: str
    rows: Sequence[Row]


@dataclass(frozen=True, slots=True)
class Figure:
    """Ours beside a rival or a limit. Every value is a cost, so a lower ratio is better."""

    case: str
    beside: str
    unit: str
    ours: Sequence[float]
    theirs: Sequence[float]
    """As many values as ``ours``, from the same run."""
    note: str = ""
    limit: str = ""
    """What is busy for these seconds per GiB, if a ceiling of the rate follows from them."""

    def row(self) -> Row:
        ours, theirs = (float(f"{statistics.median(one):.3g}") for one in (self.ours, self.theirs))
        if not theirs or not (ours or self.unit == "connections"):  # a count may well be 0
            raise RuntimeError(f"{self.case}: too little to measure; raise --scale")
        rounds = len(self.ours)
        return Row(self.case, self.beside, self.unit, ours, theirs, rounds, self.note, self.limit)

    @classmethod
    def in_turns(
        cls,
        case: str,
        beside: str,
        rounds: int,
        ours: Callable[[], float],
        theirs: Callable[[], float],
    ) -> Self:
        """Seconds of both, measured in turns."""
        first, second = zip(*((ours(), theirs()) for _ in range(rounds)), strict=True)
        return cls(case, beside, "s", first, second)
