"""The published names that a mistyped one may stand for."""

from __future__ import annotations

import difflib
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice, takewhile
from operator import eq
from typing import Final

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import P2PError
from tracker_raft.protocol.operation import Level
from tracker_raft.settings import Settings

SHOWN_MAX: Final = 3
PAGE: Final = 500
ASK_S: Final = 1.0
"""The time limit of each request for similar names. It is short because only a message waits for
it."""
TYPOS_MAX: Final = 2
COMPARED_MAX: Final = 64
"""The most characters between the first and the last difference of two names that are still
compared. The comparison takes quadratic time."""


def near_names(settings: Settings, name: str) -> list[str]:
    """Return the names closest to the mistyped ``name``, among those that the trackers show to this
    user. Raises nothing.

    In a large cluster, only a few pages of names that begin like ``name`` are searched.
    """
    known: set[str] = set()
    with suppress(P2PError, OSError), TrackerClient(settings=settings) as client:
        for length in sorted({0, name.rfind("/") + 1, len(name) // 2, max(len(name) - 2, 0)}):
            page = client.list(name[:length], limit=PAGE, level=Level.LOCAL, deadline_s=ASK_S)
            known.update(one.name for one in page.files)
            if not page.more:
                break
        bound = client.origins(level=Level.LOCAL, deadline_s=ASK_S)
        known.update(one.name for one in islice(bound, PAGE))
    return nearest(name, known)


def nearest(name: str, known: Iterable[str]) -> list[str]:
    """The closest of ``known``; none if ``name`` is among them, or none is close."""
    distances = {one: _distance(name.casefold(), one.casefold()) for one in known}
    best = min(distances.values(), default=None)
    if name in distances or best is None or best > TYPOS_MAX:
        return []
    return sorted(one for one, distance in distances.items() if distance == best)[:SHOWN_MAX]


def _distance(typed: str, known: str) -> float:
    """Estimate the number of typing errors between two names. A missing directory or ending counts
    as one."""
    if known.endswith(f"/{typed}") or typed.endswith(f"/{known}"):
        return 1
    if known.startswith((f"{typed}/", f"{typed}.")):
        return 1
    start = _in_common(typed, known)
    end = _in_common(typed[start:][::-1], known[start:][::-1])
    ours, theirs = typed[start : len(typed) - end], known[start : len(known) - end]
    longer = max(len(ours), len(theirs))
    if longer > COMPARED_MAX:
        return float("inf")
    same = sum(one.size for one in difflib.SequenceMatcher(a=ours, b=theirs).get_matching_blocks())
    return longer - same if 3 * (longer - same) <= len(typed) else float("inf")


def _in_common(one: str, other: str) -> int:
    """The length of the common beginning."""
    return sum(takewhile(bool, map(eq, one, other)))
