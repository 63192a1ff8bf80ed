"""Trackers that refuse the agent's protocol do not say that no copy is needed."""

from unittest.mock import Mock

import pytest

from peer.fleet.agent.guard import TrackerGuard
from tracker_raft.client.transport.call import ProtocolRefused
from tracker_raft.errors import Unsupported


def test_trackers_that_refuse_to_answer_let_no_copy_go():
    guard = Mock()
    guard._agent_calls.held_copies.side_effect = ProtocolRefused("2")
    with pytest.raises(Unsupported):
        TrackerGuard.needed(guard)
