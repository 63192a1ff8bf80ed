"""Tells failures of hosts that predate a wait from those that happen during it. Pure.

An agent reports a failure until its next attempt, although the cause may have gone. A caller that
begins to wait must not give up on that report. A failed switch is never old: no agent repeats it.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from tracker_raft.client.results import RolloutHost
from tracker_raft.protocol.placements import RolloutState

RETRIED_S: Final = 65.0
"""An agent has retried and reported by then, even if its report reads the same."""


class OldFailures:
    """The failures among ``hosts`` at the start of a wait. Times are monotonic."""

    def __init__(self, hosts: Iterable[RolloutHost], now_s: float) -> None:
        self._old = _failures(hosts)
        self._until_s = now_s + RETRIED_S

    def as_waiting(self, hosts: tuple[RolloutHost, ...], now_s: float) -> tuple[RolloutHost, ...]:
        """``hosts``, with those as waiting that have not retried yet. Call it with each answer."""
        self._old &= _failures(hosts) if now_s < self._until_s else set()
        return tuple(
            replace(one, state=RolloutState.WAITING)
            if (one.peer, one.message) in self._old
            else one
            for one in hosts
        )


def _failures(hosts: Iterable[RolloutHost]) -> set[tuple[str, str]]:
    failed = (one for one in hosts if one.state is RolloutState.FAILED)
    return {(one.peer, one.message) for one in failed if one.switch is None}
