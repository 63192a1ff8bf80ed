"""Reads what :mod:`bench.played.probe` has recorded, and judges elections."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

STEP_GOAL_S = 0.05
PROFILED_STEP_S = 0.03
CAUSE_S = 2.0
"""A step over the goal counts as the cause of an election that ends within this time after it."""


class Step(NamedTuple):
    ended_s: float
    cpu_s: float
    samples: Sequence[tuple[float, Sequence[str]]] = ()
    """Seconds of CPU time, each with its stack. The innermost function comes first."""


class Elections(NamedTuple):
    after_faults: int
    """The elections that a killed leader or a restart made necessary."""
    after_long_steps: int
    others: int
    """The elections in which a tracker was late without a long step: it waited for a core or a
    disk."""


class Records:
    """Reads each line of the files in ``folder`` once."""

    def __init__(self, folder: Path) -> None:
        self._folder, self._read = folder, Counter[Path]()

    def take(self) -> tuple[list[Step], list[float]]:
        """Return the new steps of all trackers, and the times of the new elections."""
        steps, elections = [], []
        for path in self._folder.iterdir():
            with path.open("rb") as file:
                file.seek(self._read[path])
                lines = [line for line in file if line.endswith(b"\n")]
            self._read[path] += sum(map(len, lines))
            for kind, at_s, *values in map(json.loads, lines):
                if kind == "step":
                    steps.append(Step(at_s, *values))
                else:
                    elections.append(at_s)
        return steps, sorted(elections)


def judged(elections: Sequence[float], steps: Iterable[Step], fault_s: float | None) -> Elections:
    """Sort elections by their causes. A fault at ``fault_s`` explains only the first after it."""
    needed = [at_s for at_s in elections if fault_s is not None and at_s >= fault_s][:1]
    long = [step.ended_s for step in steps if step.cpu_s > STEP_GOAL_S]
    needless = [at_s for at_s in elections if at_s not in needed]
    caused = sum(any(abs(at_s - ended_s) <= CAUSE_S for ended_s in long) for at_s in needless)
    return Elections(len(needed), caused, len(needless) - caused)


def profile(steps: Iterable[Step], lines: int) -> list[str]:
    """Return a table of the functions with the most CPU time: with their callees, and alone."""
    within: dict[str, float] = {}
    alone: dict[str, float] = {}
    for step in steps:
        for seconds, stack in step.samples:
            alone[stack[0]] = alone.get(stack[0], 0.0) + seconds
            for name in set(stack):
                within[name] = within.get(name, 0.0) + seconds
    if not (total_s := sum(alone.values())):
        return []
    names = {name for one in (within, alone) for name in sorted(one, key=one.__getitem__)[-lines:]}
    return [
        f"{1000 * total_s:.0f} ms sampled; % with callees, % alone:",
        *(
            f"{100 * within[name] / total_s:5.1f} {100 * alone.get(name, 0) / total_s:5.1f}  {name}"
            for name in sorted(names, key=lambda name: -within[name])
        ),
    ]
