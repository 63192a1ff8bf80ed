"""Sorts the hosts of a rollout by what they mean for it. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable
from enum import StrEnum
from typing import Final

from tracker_raft.fleet.client.results import RolloutHost
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.fleet.protocol.turns import SwitchState

KEPT: Final = 200
"""The most hosts of each :class:`Standing` that a tally keeps. Further ones are only counted."""
NAMED_MAX: Final = 20
"""The most hosts that one sentence of a message names."""


class Standing(StrEnum):
    """The category of one host in a rollout, such as ready, switching or stuck."""

    READY = "ready"
    COMING = "coming"
    """The host has not begun, is fetching, or waits for its turn."""
    SWITCHING = "switching"
    RESTARTING = "restarting"
    """The host's agent is gone, but the release waits for it."""
    STUCK = "stuck"
    """The host's switch has failed, and it does not try again by itself."""
    RETRYING = "retrying"
    """The host's switch has failed, and it tries again."""
    REFUSING = "refusing"
    """The host does not trust the version's signer."""
    UNFETCHED = "unfetched"
    """The host's fetch has failed, and it tries again."""
    GONE = "gone"
    SKIPPED = "skipped"


FAILED: Final = Standing.STUCK, Standing.RETRYING, Standing.REFUSING, Standing.UNFETCHED
ON_THE_WAY: Final = Standing.COMING, Standing.SWITCHING, Standing.RESTARTING
UNCOUNTED: Final = Standing.GONE, Standing.SKIPPED
"""The standings of hosts that no rollout waits for. Their failures count only in a halt."""


def standing_of(host: RolloutHost) -> Standing:
    if host.state is RolloutState.GONE:
        return Standing.RESTARTING if host.restarting and not host.skipped else Standing.GONE
    if host.skipped:
        return Standing.SKIPPED
    if host.switch in (SwitchState.RETURNING, SwitchState.FAILED):
        return Standing.RETRYING if host.retries else Standing.STUCK
    if host.state is RolloutState.FAILED:
        return Standing.REFUSING if host.refuses_signer else Standing.UNFETCHED
    if host.state is RolloutState.HAS:
        return Standing.READY
    return Standing.SWITCHING if host.switch is SwitchState.SWITCHING else Standing.COMING


def awaits_proof(host: RolloutHost) -> bool:
    """Whether a host has no server, so that it gets no further than the other hosts do."""
    return host.presence == Presence.ABSENT and standing_of(host) is Standing.COMING


class Tally:
    """Counts the hosts of each standing, and keeps the first ones.

    A tracker adds thousands of hosts a slice at a time, and then judges them in bounded time.
    """

    def __init__(self, hosts: Iterable[RolloutHost] = ()) -> None:
        self._counts = Counter[Standing]()
        self._first = defaultdict[Standing, list[RolloutHost]](list)
        self.down: list[RolloutHost] = []
        """The first hosts that are out of service and not skipped."""
        self.absent: list[RolloutHost] = []
        """The first live hosts whose servers have left."""
        self.awaiting_proof = 0
        self.only_linked = 0
        """How many of the ready hosts have no server."""
        self.crashing: list[RolloutHost] = []
        """The first live hosts whose servers are in a crash loop."""
        for host in hosts:
            self.add(host)

    def add(self, host: RolloutHost) -> None:
        standing = standing_of(host)
        self._counts[standing] += 1
        if self._counts[standing] <= KEPT:
            self._first[standing].append(host)
        if host.down and not host.skipped and len(self.down) < KEPT:
            self.down.append(host)
        self.awaiting_proof += awaits_proof(host)
        if standing is Standing.READY:
            self.only_linked += not host.server or host.presence == Presence.ABSENT
        if host.presence in (Presence.ABSENT, Presence.CRASHING):
            kept = self.absent if host.presence == Presence.ABSENT else self.crashing
            if host.state is not RolloutState.GONE and not host.skipped and len(kept) < KEPT:
                kept.append(host)

    def add_ready(self, count: int) -> None:
        """Count hosts that have the version. No verdict names them."""
        self._counts[Standing.READY] += count

    def __len__(self) -> int:
        return self._counts.total()

    def count(self, *standings: Standing) -> int:
        return sum(self._counts[one] for one in standings)

    def first(self, *standings: Standing) -> list[RolloutHost]:
        """Return the remembered hosts of these standings, sorted by name."""
        hosts = (host for one in standings for host in self._first[one])
        return sorted(hosts, key=lambda one: (one.host, one.peer))

    def names(self, *standings: Standing) -> str:
        """List the hosts of these standings, as in ``a, b and 3 more``."""
        names = [one.host for one in self.first(*standings)[:NAMED_MAX]]
        others = self.count(*standings) - len(names)
        return ", ".join(names) + (f" and {others} more" if others else "")
