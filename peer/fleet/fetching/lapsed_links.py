"""Decides whether a link that an ended agent has left still determines which version this host
uses.

Only an agent moves or removes its links. So after a machine has retired its agent, a link would
stand for its reference for ever. The link has *lapsed* once the trackers show that the reference
has no limit any more, or that a rollout has completed without this host and its agent stays away.
Without an answer of the trackers the link stands.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from peer.trackers import Trackers
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.fleet.client.calls.placements import read_agents, read_rollout
from tracker_raft.fleet.client.results import AgentRecord, Rollout
from tracker_raft.fleet.protocol.agents import AgentState

RESTART_S: Final = 300.0
"""An agent that has been away for this long is not restarting."""


def has_lapsed(trackers: Trackers, reference: str, peer: str, deadline_s: float) -> bool:
    """Return whether the link that the agent ``peer`` has left for ``reference`` has lapsed.
    ``deadline_s`` applies to each question. This raises nothing."""
    try:
        rollout = read_rollout(trackers, reference, deadline_s)
        if not rollout.at_once:
            return True
        return _is_proven(rollout) and not _may_return(read_agents(trackers, deadline_s), peer)
    except NotFound:
        return True
    except P2PError:
        return False


def _is_proven(rollout: Rollout) -> bool:
    """Return whether the reference names its last good version."""
    return rollout.file is not None and rollout.last_good == rollout.file.version


def _may_return(agents: Iterable[AgentRecord], peer: str) -> bool:
    own = next((one for one in agents if one.peer == peer), None)
    return own is not None and (own.state is AgentState.LIVE or own.seen_s < RESTART_S)
