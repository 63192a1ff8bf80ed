"""A late reply costs a busy tracker no new handshake."""

import random
import socket
from contextlib import closing
from unittest.mock import Mock

import pytest
from waiting import LIMIT_S

from tracker_raft.client.transport import connections
from tracker_raft.client.transport.connections import ConnectionKey
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import ConnectionLost
from tracker_raft.client.transport.requester import Requester
from tracker_raft.config import Address, ClientConfig
from tracker_raft.protocol import wire
from tracker_raft.protocol.trackers import Status

MAIN = ConnectionKey(Address("127.0.0.1", 1))


@pytest.fixture
def doubted(monkeypatch):
    """A requester, its doubted connection, a function that sends the replies with the given ids on
    that, and the requester's time."""
    ours, theirs = socket.socketpair()
    now_s = [0.0]

    def answer(*numbers):
        theirs.sendall(b"".join(wire.encode({"id": n, "ok": {"n": n}}, 1000) for n in numbers))

    def pass_by(seconds):
        now_s[0] += seconds
        return False

    monkeypatch.setattr(connections, "dial", lambda *_: (ours, 0.0))
    requester = Requester([MAIN.address], ClientConfig(), random.Random(1), lambda: now_s[0])
    with theirs, closing(requester):
        connection = requester._connections.connect(MAIN, Deadline(LIMIT_S))
        connection._stream.wait = pass_by
        with pytest.raises(ConnectionLost, match="answered no ping"):
            connection.request({"id": 7, "op": "status"}, Deadline(LIMIT_S), silence_s=0.001)
        del connection._stream.wait
        yield requester, connection, answer, now_s


def test_a_connection_is_used_again_once_the_tracker_has_said_anything(doubted):
    requester, connection, answer, _ = doubted
    assert requester._connections.find(MAIN).is_doubted
    answer(0)
    assert requester._connections.find(MAIN) is connection
    assert not connection.is_doubted


def test_a_late_reply_is_not_taken_for_that_of_a_request_with_the_same_id(doubted):
    _, connection, answer, _ = doubted
    answer(0, 7, 1, 2)  # the hello, the late reply, the ping, the new request
    assert connection.request({"id": 7, "op": "status"}, Deadline(LIMIT_S))["ok"] == {"n": 2}


def test_after_a_missed_handshake_a_call_waits_for_the_late_connection(doubted, monkeypatch):
    def sleep(seconds, _):
        now_s[0] += seconds
        if now_s[0] > 5:
            answer(1)

    requester, connection, answer, now_s = doubted
    dial = Mock(side_effect=ConnectionLost("missed the handshake", silent=True))
    connection.request = Mock(return_value={"ok": {}})
    monkeypatch.setattr(connections, "dial", dial)
    monkeypatch.setattr("tracker_raft.client.transport.interruption.sleep", sleep)
    requester.call(Status(), Deadline(10, lambda: now_s[0]))
    assert (dial.call_count, connection.request.call_count) == (1, 1)
