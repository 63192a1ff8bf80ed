"""Names the few hosts that hold up a rollout without progress. Pure.

A turn cannot have a spare (:mod:`tracker_raft.support.lateness`), so a wait can only say whom it
waits for. A switch shows no progress, and is compared with those that have ended.
"""

from __future__ import annotations

import math
from typing import Final

from tracker_raft.fleet.client.absences import awaited_server
from tracker_raft.fleet.client.results import Rollout, RolloutHost
from tracker_raft.fleet.client.rollout_pages import FEW_HOSTS
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.origins.protocol.placed_repos import repo_url
from tracker_raft.support.lateness import BEAT_S, PATIENCE_S, is_slow
from tracker_raft.support.output.hints import quoted_command

NAMED_MAX: Final = 3
STILL_S: Final = PATIENCE_S + 2 * BEAT_S
"""The hosts of a placement report more seldom than those of a push."""
LARGE_FLEET_S: Final = 20.0
"""In a large fleet, a host may report its progress only with its heartbeat."""
SOAK_S: Final = 5.0
"""The longest default soak of Python workers."""


class Stragglers:
    """Watches the reports of one rollout. Times are monotonic."""

    def __init__(self) -> None:
        self._since_s: dict[tuple[object, ...], float] = {}
        self._turns_s: dict[str, float] = {}
        self._longest_s = 0.0
        self._named: set[str] = set()
        self._awaited, self._awaited_s = "", math.inf

    def news(self, found: Rollout, now_s: float) -> list[str]:
        """Return a line for each host that has just become late, or whose server is missed."""
        return self._missed(found, now_s) + self._late(found, now_s)

    def _missed(self, found: Rollout, now_s: float) -> list[str]:
        if (awaited := awaited_server(found)) != self._awaited:
            self._awaited, self._awaited_s = awaited, now_s
        if not awaited or now_s < self._awaited_s + PATIENCE_S:
            return []
        self._awaited_s = math.inf
        return [f"{repo_url(found.name)}: {awaited}"]

    def _late(self, found: Rollout, now_s: float) -> list[str]:
        waited = [one for one in found.awaited if one.state is not RolloutState.HAS]
        busy = [one for one in waited if not _waits_for_others(one)]
        self._since_s = {key: self._since_s.get(key, now_s) for key in map(_progress, busy)}
        turns_s = {one.peer: one.switching_s for one in busy if one.switching_s is not None}
        ended_s = (seconds for peer, seconds in self._turns_s.items() if peer not in turns_s)
        self._longest_s, self._turns_s = max([self._longest_s, *ended_s]), turns_s
        if len(busy) > NAMED_MAX or len(busy) == len(found.awaited):
            return []
        late = [
            one for one in busy if one.peer not in self._named and self._is_late(found, one, now_s)
        ]
        late = late[: NAMED_MAX - len(self._named)]
        self._named.update(one.peer for one in late)
        return [_line(found, one, now_s - self._since_s[_progress(one)]) for one in late]

    def _is_late(self, found: Rollout, host: RolloutHost, now_s: float) -> bool:
        still_s = now_s - self._since_s[_progress(host)]
        if host.switch is SwitchState.SWITCHING:
            still_s -= SOAK_S * bool(host.presence) if found.soak_s is None else found.soak_s
        if len(found.hosts) > FEW_HOSTS:
            still_s -= LARGE_FLEET_S
        return still_s >= STILL_S and (host.switch is None or is_slow(still_s, self._longest_s))


def _waits_for_others(host: RolloutHost) -> bool:
    has_linked = host.presence == Presence.ABSENT and host.percent == 100 and not host.switch
    return has_linked or host.switch is SwitchState.QUEUED


def _progress(host: RolloutHost) -> tuple[object, ...]:
    return host.peer, host.state, host.switch, host.percent, host.rate_bytes_s


def _line(found: Rollout, host: RolloutHost, still_s: float) -> str:
    name = repo_url(found.name)
    if host.restarting:
        return (
            f"{name}: waiting up to a minute for the agent on {host.host}, which may be restarting"
        )
    what = f"has been {host.switch}" if host.switch else f"has stayed at {host.percent} %"
    cure = "If that lasts, see its agent's log"
    if host.switch in (SwitchState.SWITCHING, SwitchState.RETURNING):
        cure = "A load may take until its agent's --switch-timeout"
        cure += ", and a server that has stopped is awaited for a minute" if host.presence else ""
    elif host.percent == 100 and host.presence in (Presence.STARTING, Presence.WAITING):
        return f"{name}: waiting for the server on {host.host} to load its first version"
    elif found.at_once:
        cure += f", or go past it with {quoted_command('rollout', name, '--skip', host.host)}"
    return f"{name}: waiting for {host.host}, which {what} for {still_s:.0f} s. {cure}"
