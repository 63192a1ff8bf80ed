"""Decides which costs have grown faster than their job, and words the table. Pure."""

from __future__ import annotations

from typing import Final, NamedTuple

TIMES: Final = 10
ALLOWED: Final = {True: 1.3 * TIMES, False: 2.0}
"""How much a cost may grow, by whether its job does. The margin is for caches and noise."""
NOISE_S: Final = 0.03
"""A smaller CPU time counts as this one. Idle trackers use as much during a call."""
HEAD: Final = (
    "| call | through | caller's CPU time | the others' | peak memory | grows too fast |",
    "|---|---|--:|--:|--:|---|",
)


class Cost(NamedTuple):
    cpu_s: float
    others_s: float
    """The CPU time of the trackers and of the peer that serves."""
    peak_mib: float


def too_fast(usual: Cost, large: Cost, *, grows: bool) -> list[str]:
    """Return the costs of a call that have grown faster than its job."""
    pairs = {
        "CPU time": (max(usual.cpu_s, NOISE_S), large.cpu_s),
        "the others' CPU time": (max(usual.others_s, NOISE_S), large.others_s),
        "memory": (usual.peak_mib, large.peak_mib),
    }
    return [what for what, (before, after) in pairs.items() if after > ALLOWED[grows] * before]


def line(words: str, interface: str, usual: Cost, large: Cost, *, grows: bool) -> str:
    cells = (
        words,
        interface,
        f"{1000 * usual.cpu_s:,.0f} → {1000 * large.cpu_s:,.0f} ms",
        f"{1000 * usual.others_s:,.0f} → {1000 * large.others_s:,.0f} ms",
        f"{usual.peak_mib:.0f} → {large.peak_mib:.0f} MiB",
        ", ".join(too_fast(usual, large, grows=grows)),
    )
    return f"| {' | '.join(cells)} |"
