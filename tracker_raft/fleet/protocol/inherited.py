"""Says which files of a version come from its base, and were not supplied by its push. Pure.

The text has runs of file numbers in the order of the manifest, without their ends: ``0-3,5-9``.
Holders hash all other files again, so it is always safe to leave a run out.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from heapq import nlargest
from itertools import groupby
from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import brief

RUNS_MAX: Final = 256
_RUN: Final = "[0-9]{1,8}-[0-9]{1,8}"


def inherited_text(files: Iterable[tuple[bool, int]]) -> str:
    """Describe the largest runs. ``files`` says of each file whether it is inherited, and its
    size."""
    runs, first = [], 0
    for is_inherited, group in groupby(files, key=lambda one: one[0]):
        sizes = [size for _, size in group]
        if is_inherited:
            runs.append((first, first + len(sizes), sum(sizes)))
        first += len(sizes)
    largest = nlargest(RUNS_MAX, runs, key=lambda run: run[2])
    return ",".join(f"{first}-{end}" for first, end, _ in sorted(largest))


def inherited_runs(text: object) -> list[range]:
    """Return the numbers of the files that ``text`` describes. Raises :class:`BadRequest`."""
    if text == "":
        return []
    if type(text) is not str or not re.fullmatch(f"{_RUN}(,{_RUN}){{0,{RUNS_MAX - 1}}}", text):
        raise BadRequest(f"inherited is {brief(text)}, expected up to {RUNS_MAX} runs such as 0-3")
    return [range(*map(int, run.split("-"))) for run in text.split(",")]
