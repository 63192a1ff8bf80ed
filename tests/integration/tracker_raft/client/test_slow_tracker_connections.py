"""A late reply costs a busy tracker no new handshake."""

import random
import socket
from contextlib import closing
from unittest.mock import Mock

import pytest
from waiting import LIMIT_S

from tracker_raft.client.transport.connection import (
    ConnectionLost,
    ConnectionPool,
    TrackerConnection,
)
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.requester import Requester
from tracker_raft.config import Address, ClientConfig
from tracker_raft.protocol import commands, wire

TRACKER = Address("127.0.0.1", 1)


@pytest.fixture
def ends():
    """A pool, a connection, and a function that sends the replies with the given ids on it."""
    ours, theirs = socket.socketpair()

    def answer(*numbers):
        theirs.sendall(b"".join(wire.encode({"id": one, "ok": {}}, 1000) for one in numbers))

    with ours, theirs, closing(ConnectionPool(ClientConfig(), lambda hello: None)) as pool:
        yield pool, TrackerConnection(TRACKER, ours, 1000, lambda hello: None), answer


def test_a_connection_is_used_again_once_its_late_replies_have_come(ends):
    pool, connection, answer = ends
    with pytest.raises(ConnectionLost, match="answered no ping"):
        connection.request({"op": "status"}, Deadline(LIMIT_S), silence_s=0.001)
    pool.give_back(connection)
    answer(0, 2)  # the hello and the ping
    assert pool.take(TRACKER) is None
    answer(1)
    assert pool.take(TRACKER) is connection


def test_a_reply_that_overtakes_a_ping_does_not_end_the_connection(ends):
    pool, connection, answer = ends
    ping = connection._ping
    connection._ping = lambda deadline: (ping(deadline), answer(0, 1, 2))
    assert connection.request({"op": "status"}, Deadline(LIMIT_S), silence_s=0.001)["id"] == 1
    pool.give_back(connection)
    assert pool.take(TRACKER) is connection


def test_idle_connections_to_a_silent_tracker_rest_until_it_answers(ends):
    pool, connection, answer = ends
    pool.give_back(connection)
    pool.doubt(TRACKER)
    assert pool.take(TRACKER) is None
    answer(1)
    assert pool.take(TRACKER) is connection


def test_after_a_missed_handshake_a_call_waits_for_the_late_connection(ends, monkeypatch):
    def sleep(seconds, _):
        now_s[0] += seconds
        if now_s[0] > 5:
            answer(1)

    pool, connection, answer = ends
    pool.give_back(connection)
    pool.doubt(TRACKER)
    pool.connect = Mock(side_effect=ConnectionLost("missed the handshake", silent=True))
    connection.request, now_s = Mock(return_value={"ok": {}}), [0.0]
    monkeypatch.setattr("tracker_raft.client.transport.interruption.sleep", sleep)
    requester = Requester([TRACKER], ClientConfig(), random.Random(1), lambda: now_s[0])
    requester._pool = pool
    requester.call(commands.Status(), Deadline(10, lambda: now_s[0]))
    assert (pool.connect.call_count, connection.request.call_count) == (1, 1)
