"""Finds the agents that keep a wait from ending by restarting again and again. Pure.

Such an agent renews its lease with each start, and dies before it can report a failure.

Rules
-----
* Only restarts count, never time. So a slow host, a long load and a tracker outage end no wait.
* A host makes *progress* when it gets further than it has been during this wait. That clears its
  restarts.
* A loop ends the wait only once the other hosts have done what they can, because one of them may
  still show that the version is broken.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Final

from tracker_raft.fleet.client.results import RolloutHost
from tracker_raft.fleet.protocol.placements import RolloutState

RESTARTS_MAX: Final = 3
"""The number of restarts without progress that make a crash loop."""
IDLE_RESTARTS: Final = 2
"""How many of them must come while no other host works. One may fall between two turns."""


class _Agent:
    def __init__(self) -> None:
        self.restarts = self.idle_restarts = 0
        self._start_id = self._percent = 0
        self._steps: set[tuple[object, ...]] = set()

    def advances(self, host: RolloutHost) -> bool:
        """Take the host's next report, and return whether it shows progress."""
        if host.start_id and self._start_id not in (0, host.start_id):
            self.restarts += 1
            self.idle_restarts += 1
        self._start_id = host.start_id or self._start_id
        step = host.switch, host.runs, host.state is RolloutState.HAS
        if step in self._steps and host.percent <= self._percent:
            return False
        self._steps.add(step)
        self._percent, self.restarts = max(self._percent, host.percent), 0
        return True


class CrashLoops:
    """Watches the hosts of one wait. ``works`` says whether a host is busy with something that ends
    by itself."""

    def __init__(self, works: Callable[[RolloutHost], bool]) -> None:
        self._works = works
        self._agents = defaultdict[str, _Agent](_Agent)

    def among(self, hosts: Sequence[RolloutHost]) -> list[RolloutHost]:
        """Return the ``hosts`` to give up on. Call it with each answer of the trackers."""
        pairs = [(one, self._agents[one.peer]) for one in hosts]
        advanced = sum(agent.advances(one) for one, agent in pairs)
        sound = (one for one, agent in pairs if agent.restarts < RESTARTS_MAX - 1)
        working = {one.peer for one in sound if self._works(one)}
        for one, agent in pairs:
            if advanced or len(working) > (one.peer in working):
                agent.idle_restarts = 0
        return [
            one
            for one, agent in pairs
            if agent.restarts >= RESTARTS_MAX and agent.idle_restarts >= IDLE_RESTARTS
            if one.state is not RolloutState.HAS
        ]


def is_moving(host: RolloutHost) -> bool:
    """Whether a host receives bytes or switches. One that only waits for bytes may be waiting for
    the agent that crashes."""
    return host.rate_bytes_s > 0 or host.switching_s is not None
