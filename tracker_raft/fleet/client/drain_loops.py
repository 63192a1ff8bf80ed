"""Reads whether an agent in a crash loop keeps a drain from ending."""

from __future__ import annotations

import math
from contextlib import suppress

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import NotFound
from tracker_raft.fleet.client.calls.copies import Draining
from tracker_raft.fleet.client.crash_loops import CrashLoops, is_moving
from tracker_raft.fleet.client.results import RolloutHost
from tracker_raft.fleet.protocol.placements import RolloutState


class DrainLoops:
    """Watches the drained host, and those that take over the first version that it must give."""

    def __init__(self, client: TrackerClient) -> None:
        self._client = client
        self._fewest = math.inf
        self._loops = CrashLoops(is_moving)

    def hosts(self, found: Draining) -> list[str]:
        """Return the hosts to give up on. Call it with each state of the drain."""
        if not found.unknown and len(found.needed) < self._fewest:
            self._fewest, self._loops = len(found.needed), CrashLoops(is_moving)
        hosts = {one.peer: one for name in found.needed[:1] for one in self._successors(name)}
        for one in self._client.agents():
            if one.peer in found.agents:
                state = RolloutState.WAITING
                hosts[one.peer] = RolloutHost(one.peer, one.host, state, start_id=one.start_id)
        return sorted(one.host for one in self._loops.among([*hosts.values()]))

    def _successors(self, version: str) -> list[RolloutHost]:
        client, name, hosts = self._client, version.partition("@")[0], list[RolloutHost]()
        with suppress(NotFound):  # it was removed a moment ago
            hosts += client.copies(version).hosts
            for one in client.placements(name):
                if one.copies and one.name.partition("@")[0] == name:
                    hosts += client.rollout(one.name).awaited
        return [one for one in hosts if one.state is not RolloutState.HAS]
