"""One row of the report."""

from __future__ import annotations

import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Self


@dataclass(frozen=True, slots=True)
class Figure:
    """Ours beside a rival or a limit. Every value is a cost, so a lower ratio is better."""

    case: str
    beside: str
    unit: str
    ours: Sequence[float]
    theirs: Sequence[float]
    """One value for each of ``ours``, from the same round."""
    note: str = ""

    @property
    def ratio(self) -> float:
        return statistics.median(a / b for a, b in zip(self.ours, self.theirs, strict=True))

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
