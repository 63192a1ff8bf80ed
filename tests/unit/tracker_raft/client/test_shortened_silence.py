"""When a client keeps its usual silence although the election time-out is short."""

import pytest

from tracker_raft.client.transport.call import Call
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.timeouts import TimeoutPolicy
from tracker_raft.config import Address, ClientConfig
from tracker_raft.protocol.trackers import Ping


def call(**fields):
    return Call(Ping(), Deadline(10), **fields)


def silence_s(policy, *, now_s=0, is_only=False, **fields):
    one = call(**fields)
    timeouts = policy.timeouts(one, Address("127.0.0.1", 1), now_s, is_only=is_only)
    return pytest.approx(policy.silence_s(one, timeouts, 0.05))


def test_retries_long_polls_and_the_only_tracker_keep_their_times():
    policy = TimeoutPolicy(ClientConfig())
    assert silence_s(policy, silences=1) == 0.16
    assert silence_s(policy, silence_s=0.5) == 0.5
    assert silence_s(policy, is_only=True) == 1.5


def test_a_slow_request_counts_until_a_much_later_one_is_prompt():
    policy = TimeoutPolicy(ClientConfig())
    policy.note_request(call(), 0.03, 0)
    policy.note_request(call(), 0.001, 1)
    assert silence_s(policy, now_s=100) == 0.06
    policy.note_request(call(), 0.001, 100)
    policy.note_request(call(silence_s=0.5), 5, 105)  # a long poll
    assert silence_s(policy, now_s=105) == 0.02
