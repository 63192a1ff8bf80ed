"""``agents --wait N``: waits until a fleet is there, as after a restore or a power cut."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable

from tracker_raft.errors import P2PError, TooFewHosts, Unavailable
from tracker_raft.fleet.client.results import AgentRecord
from tracker_raft.fleet.client.waiting import OUTAGE_S
from tracker_raft.fleet.protocol.agents import AgentState
from tracker_raft.support.output.printing import echo
from tracker_raft.support.output.units import duration, first_few

TURN_S = 0.5


def wait_for_agents(
    agents: Callable[[], Iterable[AgentRecord]],
    wanted: int,
    timeout_s: float | None,
    clock: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
    is_hopeless: Callable[[P2PError], bool] = lambda error: False,
) -> list[AgentRecord]:
    """Return what ``agents()`` lists, once ``wanted`` of them are not gone. Raises
    :class:`TooFewHosts` after ``timeout_s``, or :class:`Unavailable` if the trackers do not answer
    then. Without ``timeout_s``, only a long outage or one that ``is_hopeless`` ends the wait."""
    began_s = answered_s = clock()
    shown = None
    while True:
        try:
            found = [*agents()]
        except Unavailable as error:
            if timeout_s is None:
                is_over = is_hopeless(error) or clock() - answered_s >= OUTAGE_S
            else:
                is_over = clock() - began_s >= timeout_s
            if is_over:
                raise
            sleep(TURN_S)
            continue
        answered_s = clock()
        live = sorted(one.host for one in found if one.state is not AgentState.GONE)
        if len(live) >= wanted:
            return found
        state = f"{len(live)} of {wanted} agents are running"
        if timeout_s is not None and answered_s - began_s >= timeout_s:
            hosts = f" ({first_few(live)})" if live else ""
            raise TooFewHosts(
                f"{state}{hosts} after {duration(timeout_s)}; check the agents' logs on the other "
                f"hosts",
                retry_after_s=0.0,  # tells a reader of --json that only the time ran out
            )
        if state != shown:
            echo(f"waiting: {state}", err=True)
            shown = state
        sleep(TURN_S)
