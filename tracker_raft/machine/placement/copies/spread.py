"""Ranks the agents that could have a copy. Pure.

In this order: an agent that can take it, another zone, another host, one that holds it already, one
that was chosen before, the highest weight (:mod:`~machine.placement.agents.rendezvous`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from enum import IntEnum
from typing import NamedTuple


class Outlook(IntEnum):
    FAILED = 0
    FULL = 1
    """By an estimate, which ignores the files that versions share."""
    LEAVING = 2
    """It is chosen, and needs the room for a placed version."""
    ABLE = 3


class Candidate(NamedTuple):
    """Those that compare higher are better, apart from their zones and hosts."""

    outlook: Outlook
    holds: bool
    is_chosen: bool
    weight: int
    peer: str
    zone: str
    host: str


def spread(candidates: Iterable[Candidate]) -> list[str]:
    """Their peer ids, the best first."""
    ranked = _in_turns(sorted(candidates, reverse=True), lambda one: one.host)
    return [one.peer for one in _in_turns(ranked, lambda one: one.zone)]


def _in_turns(ranked: list[Candidate], group: Callable[[Candidate], str]) -> list[Candidate]:
    """The best of each group, then the second of each, and so on; a worse outlook comes last."""
    seen: Counter[str] = Counter()
    turns = list[tuple[int, int, int]]()
    for at, one in enumerate(ranked):
        turns.append((-one.outlook, seen[group(one)], at))
        seen[group(one)] += 1
    return [ranked[at] for *_, at in sorted(turns)]
