"""Ranks the agents that could have a copy. Pure.

Copies in one zone or on one host can be lost together. So the ranking prefers first an agent that
can take the copy, then another zone, and then another host. The fields of :class:`Candidate` decide
the rest, in their order.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from enum import IntEnum
from typing import NamedTuple


class Outlook(IntEnum):
    FAILED = 0
    FULL = 1
    """The host lacks room, by an estimate that ignores the files that versions share."""
    LEAVING = 2
    """The agent is chosen, but needs the room for a placed version."""
    LATE = 3
    """The agent is late with this copy, or is marked (:mod:`.spares`)."""
    ABLE = 4


class Candidate(NamedTuple):
    """An agent that could hold a copy, with the facts that rank it. A candidate that compares
    higher is better, apart from its zone and host."""

    outlook: Outlook
    runs: bool
    """Whether the placement has an ``--at-once`` limit, and the host runs some version of it."""
    keeps_place: bool
    """Whether the placement has an ``--at-once`` limit, and the agent is already chosen. That
    outranks having the files."""
    holds: bool
    is_chosen: bool
    weight: int
    peer: str
    zone: str
    host: str


def spread(candidates: Iterable[Candidate]) -> list[str]:
    """Return the peer ids of the candidates, the best first."""
    ranked = _round_robin(sorted(candidates, reverse=True), lambda one: one.host)
    return [one.peer for one in _round_robin(ranked, lambda one: one.zone)]


def _round_robin(ranked: list[Candidate], group: Callable[[Candidate], str]) -> list[Candidate]:
    """Take the best of each group, then the second, and so on. A worse outlook comes last."""
    seen: Counter[str] = Counter()
    rounds = list[tuple[int, int, int]]()
    for at, one in enumerate(ranked):
        rounds.append((-one.outlook, seen[group(one)], at))
        seen[group(one)] += 1
    return [ranked[at] for *_, at in sorted(rounds)]
