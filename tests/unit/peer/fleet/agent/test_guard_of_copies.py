"""Trackers that refuse the agent's protocol do not say that no copy is needed."""

from unittest.mock import Mock

import pytest

from peer.fleet.agent.guard import TrackerGuard
from tracker_raft.client.transport.call import ProtocolRefused
from tracker_raft.errors import UnknownOperation, Unsupported
from tracker_raft.fleet.client.agent_client import AgentClient


def test_only_trackers_that_count_no_copies_need_none():
    guard = Mock()
    AgentClient(guard._trackers).held_copies.side_effect = (
        UnknownOperation("old"),
        ProtocolRefused("2"),
    )
    assert TrackerGuard.needed(guard) == ()
    with pytest.raises(Unsupported):
        TrackerGuard.needed(guard)
