"""Tells failures of hosts that predate a wait from those that happen during it. Pure.

An agent reports a failure until its next attempt, although the cause may have gone. A caller that
begins to wait must not give up on that report. A failed switch is never old: its next attempt is
far off, if there is one.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from tracker_raft.fleet.client.results import Rollout, RolloutHost
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.turns import SwitchState

RETRIED_S: Final = 65.0
"""The time within which an agent has retried a failed fetch and reported again, even if its report
reads the same. A read at an origin may be retried only after 300 s."""
FREED_S: Final = 8.0
"""The time in which an attempt may still lack the room that was made just before the wait."""
ADMITTED_S: Final = 5.0
"""The time within which an agent withdraws its refusal of a signer that its user has just
admitted."""


class OldFailures:
    """Remembers the failed fetches among ``hosts`` at the start of a wait, and excuses them until
    the hosts have retried.

    ``refusal_s`` is how long an old refusal of the signer is excused. Times are monotonic.
    """

    def __init__(
        self, hosts: Iterable[RolloutHost], now_s: float, refusal_s: float = RETRIED_S
    ) -> None:
        failed = [*filter(_has_failed_to_fetch, hosts)]
        self._until_s = {
            (one.peer, one.message): now_s + (refusal_s if one.refuses_signer else RETRIED_S)
            for one in failed
        }
        self._full = {one.peer for one in failed if one.has_failed_with(FailureCode.NO_ROOM)}
        self._freed_at_s = now_s + FREED_S

    def as_waiting(self, hosts: tuple[RolloutHost, ...], now_s: float) -> tuple[RolloutHost, ...]:
        """Return ``hosts``, with those that have not retried an old failure yet shown as waiting.
        Call it with each answer of the trackers."""
        present = {(one.peer, one.message) for one in hosts if _has_failed_to_fetch(one)}
        self._until_s = {
            failure: until_s
            for failure, until_s in self._until_s.items()
            if failure in present and now_s < until_s
        }
        return tuple(
            replace(one, state=RolloutState.WAITING)
            if (one.peer, one.message) in self._until_s
            else one
            for one in hosts
        )

    def excused(self, found: Rollout, now_s: float) -> Rollout:
        """Return ``found`` with the hosts whose failures predate the wait shown as waiting. Such a
        host blocks nothing until it has retried, even if it is down."""
        for one in found.hosts if now_s < self._freed_at_s else ():
            if one.peer in self._full and one.has_failed_with(FailureCode.NO_ROOM):
                self._until_s.setdefault((one.peer, one.message), now_s + RETRIED_S)
        hosts = self.as_waiting(found.hosts, now_s)
        old = {peer for peer, _ in self._until_s}
        may_unblock = any(one.down and one.peer in old for one in found.awaited)
        return replace(found, hosts=hosts, blocked=None if may_unblock else found.blocked)


def _has_failed_to_fetch(host: RolloutHost) -> bool:
    """The report of such a failure can outlast the fetch that ends it, and the start of a turn."""
    is_of_switch = host.switch in (SwitchState.RETURNING, SwitchState.FAILED)
    return host.state is RolloutState.FAILED and not is_of_switch
