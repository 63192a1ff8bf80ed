"""Divides a fetch's limit on the time without progress among its steps. Pure.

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
"""The advice that an error message gives when the deadline has passed."""


def for_trackers(timeout_s: float | None, left_s: float | None, usual_s: float) -> float | None:
    """Return the time limit for a look-up at the trackers, or None if ``timeout_s`` does not
    shorten it. ``left_s`` is the time until the deadline, and ``usual_s`` is the limit without
    one."""
    if timeout_s is None:
        return None
    limit_s = max(timeout_s, TRACKERS_MIN_S)
    return limit_s if limit_s < (usual_s if left_s is None else left_s) else None


def for_agent(timeout_s: float) -> float:
    """Return how long the agent may receive nothing before the fetch continues without it."""
    return min(AGENT_MAX_S, max(timeout_s / 2, STEP_MIN_S))


def carried_over(timeout_s: float, silent_s: float) -> float:
    """Return how much of the agent's silence counts against the download that replaces the
    agent."""
    return max(min(silent_s, timeout_s - STEP_MIN_S), 0.0)
