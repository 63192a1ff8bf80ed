"""``agents --wait N``: waits until a fleet is there, as after a restore or a power cut."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable

from tracker_raft.client import AgentRecord
from tracker_raft.errors import TooFewHosts
from tracker_raft.output.printing import echo
from tracker_raft.output.units import duration, first_few
from tracker_raft.protocol.agents import AgentState

TURN_S = 0.5


def wait_for_agents(
    agents: Callable[[], Iterable[AgentRecord]],
    wanted: int,
    timeout_s: float | None,
    clock: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
) -> None:
    """Return once ``agents()`` lists ``wanted`` agents that are not gone. Raises
    :class:`TooFewHosts` after ``timeout_s``."""
    began_s, shown = clock(), None
    while True:
        live = sorted(one.host for one in agents() if one.state is not AgentState.GONE)
        if len(live) >= wanted:
            return
        state = f"{len(live)} of {wanted} agents are running"
        if timeout_s is not None and clock() - began_s >= timeout_s:
            hosts = f" ({first_few(live)})" if live else ""
            raise TooFewHosts(
                f"{state}{hosts} after {duration(timeout_s)}; check the agents' logs on the other "
                f"hosts"
            )
        if state != shown:
            echo(f"waiting: {state}", err=True)
            shown = state
        sleep(TURN_S)
