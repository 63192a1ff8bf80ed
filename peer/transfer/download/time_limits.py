"""How the steps of one fetch share its limit on the time without progress. Pure.

Rules
-----
* A fetch has one such limit, ``stall_timeout_s``. An answer of the trackers is progress, and so is
  each byte that the agent or this process receives.
* The agent gets a part of the limit. The download that replaces the agent gets the rest.
* No step gets less time than it needs on a healthy network, so a tiny limit can be exceeded.
"""

from __future__ import annotations

from typing import Final

AGENT_MAX_S: Final = 10.0
STEP_MIN_S: Final = 1.0
TRACKERS_MIN_S: Final = 2.0

MORE_TIME: Final = "Repeat the fetch to resume it, or raise --deadline (deadline_s)"
"""The cure for a deadline that has passed."""


def for_trackers(timeout_s: float | None, left_s: float | None, usual_s: float) -> float | None:
    """The time for a look-up, if ``timeout_s`` shortens it. ``left_s``: until the deadline.
    ``usual_s``: what a look-up gets without a deadline."""
    if timeout_s is None:
        return None
    limit_s = max(timeout_s, TRACKERS_MIN_S)
    return limit_s if limit_s < (usual_s if left_s is None else left_s) else None


def for_agent(timeout_s: float) -> float:
    """The fetch continues without an agent that has received nothing for this long."""
    return min(AGENT_MAX_S, max(timeout_s / 2, STEP_MIN_S))


def carried_over(timeout_s: float, silent_s: float) -> float:
    """How much of the agent's silence counts against the download that replaces the agent."""
    return max(min(silent_s, timeout_s - STEP_MIN_S), 0.0)
