"""Decides whether a push that lacks hosts tries again, waits for an agent, or gives up. Pure.

One answer with too few hosts proves nothing. The trackers count a stopped agent for another second,
so they may choose it, and they replace it only a moment after it has gone. The default number of
copies was also fixed while that agent counted. Finally, the agent may be back in a few seconds.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import Enum, auto
from typing import Final

from tracker_raft.fleet.client.results import AgentRecord
from tracker_raft.fleet.protocol.agents import HOST_LABEL, AgentState
from tracker_raft.support.values import labels_of

RESTART_S: Final = 15.0
"""A push waits for an agent until this long after it stopped. The systemd units pause for 5 s."""


class Remedy(Enum):
    TRY_AGAIN = auto()
    """Ask the trackers to choose hosts again, now."""
    WAIT = auto()
    GIVE_UP = auto()


def has_labels(agent: AgentRecord, on: str | None) -> bool:
    return labels_of(on or "").items() <= {**agent.labels, HOST_LABEL: agent.host}.items()


def takers(agents: Iterable[AgentRecord], on: str | None) -> list[AgentRecord]:
    """The agents that may get a copy."""
    return [one for one in _eligible(agents, on) if one.state is AgentState.LIVE]


def restarting(agents: Iterable[AgentRecord], on: str | None) -> list[AgentRecord]:
    """The agents that have just stopped, and may get a copy if they come back."""
    gone = (one for one in _eligible(agents, on) if one.state is not AgentState.LIVE)
    return [one for one in gone if one.seen_s < RESTART_S]


def expected(agents: Sequence[AgentRecord], on: str | None) -> list[AgentRecord]:
    """The agents that may get a copy now, or after their restart."""
    return [*takers(agents, on), *restarting(agents, on)]


def _eligible(agents: Iterable[AgentRecord], on: str | None) -> list[AgentRecord]:
    return [one for one in agents if has_labels(one, on) and not one.draining]


def is_worth_waiting(agents: Sequence[AgentRecord], copies: int | None, on: str | None) -> bool:
    """Whether an agent is restarting, and the agents would be enough with it."""
    return bool(restarting(agents, on)) and len(expected(agents, on)) >= (copies or 1)


class Shortage:
    """One period in which a push lacks hosts.

    ``tried`` are the agents among which the trackers have chosen. None means that they are unknown,
    so the push tries again at least once.
    """

    def __init__(
        self, copies: int | None, on: str | None, tried: Iterable[AgentRecord] | None = None
    ) -> None:
        self._copies, self._on = copies, on
        self._tried = None if tried is None else {one.peer for one in tried}

    def next(self, agents: Sequence[AgentRecord]) -> Remedy:
        """Decide whether the push tries again, waits or gives up. Call it after each answer that
        lacks hosts, with the current ``agents``."""
        live = {one.peer for one in takers(agents, self._on)}
        if live != self._tried:
            self._tried = live
            return Remedy.TRY_AGAIN
        return Remedy.WAIT if is_worth_waiting(agents, self._copies, self._on) else Remedy.GIVE_UP
