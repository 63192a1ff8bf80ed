"""A reply that keeps coming outlasts the time of its attempt, but not that of its call."""

import socket
from contextlib import closing

import pytest

from tracker_raft.client.transport.connection import TrackerConnection
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import ConnectionLost
from tracker_raft.config import Address
from tracker_raft.protocol import wire

REPLY = {"id": 1, "ok": {"text": "x" * 2000}}


def ask(whole_s):
    """Ask over a link on which 100 bytes of the reply take a second."""
    now_s, rest = 0.0, wire.encode(REPLY, 10_000)

    def wait(seconds):
        nonlocal now_s, rest
        now_s += min(seconds, 1)
        if seconds >= 1:
            far.sendall(rest[:100])
            rest = rest[100:]
        return seconds >= 1

    attempt, whole = (Deadline(one, lambda: now_s) for one in (1.5, whole_s))
    near, far = socket.socketpair()
    connection = TrackerConnection(Address("a", 1), near, 10_000, print, clock=lambda: now_s)
    connection._stream.wait = wait
    with far, closing(connection):
        return connection.request({"op": "list"}, attempt, 1.2, whole)


def test_a_slow_reply_arrives_once():
    assert ask(whole_s=60) == REPLY


def test_the_deadline_of_the_call_ends_it():
    with pytest.raises(ConnectionLost):
        ask(whole_s=10)
