"""A reply that keeps coming outlasts the time of its attempt, but not that of its call."""

import pytest

from tracker_raft.client.transport.connection import TrackerConnection
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import ConnectionLost
from tracker_raft.config import Address
from tracker_raft.protocol import wire

REPLY = {"id": 1, "ok": {"text": "x" * 2000}}


class SlowLink:
    """A socket on which 100 bytes of the reply take a second."""

    def __init__(self):
        self.now_s, self._timeout_s, self._rest = 0.0, 0.0, wire.encode(REPLY, 10_000)

    def settimeout(self, seconds):
        self._timeout_s = seconds

    def send(self, data):
        return len(data)

    def recv(self, _):
        self.now_s += min(self._timeout_s, 1)
        if self._timeout_s < 1:
            raise TimeoutError
        data, self._rest = self._rest[:100], self._rest[100:]
        return data


def ask(whole_s):
    link = SlowLink()
    attempt, whole = (Deadline(one, lambda: link.now_s) for one in (1.5, whole_s))
    connection = TrackerConnection(Address("a", 1), link, 10_000, lambda _: None)
    return connection.request({"op": "list"}, attempt, 1.2, whole)


def test_a_slow_reply_arrives_once():
    assert ask(whole_s=60) == REPLY


def test_the_deadline_of_the_call_ends_it():
    with pytest.raises(ConnectionLost):
        ask(whole_s=10)
