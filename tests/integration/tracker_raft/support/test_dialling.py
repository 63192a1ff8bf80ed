"""Dials on a machine that cannot make a socket: it has no IPv6, or no file descriptor is left."""

from __future__ import annotations

import errno
import select
import socket
from unittest.mock import Mock, patch

import pytest

from tracker_raft.support.net import dialling

UNSUPPORTED = (socket.AF_UNSPEC, ("::1", 1))
"""No kernel makes a socket of this family."""


def test_a_socket_that_cannot_be_made_gives_the_error_of_the_system():
    """Broken: the caller gets an UnboundLocalError, and tries no other tracker."""
    with pytest.raises(OSError) as raised:
        dialling.connect_first([UNSUPPORTED], 60.0, lambda sock, place: None)
    assert raised.value.errno == errno.EAFNOSUPPORT


def test_a_socket_that_cannot_be_made_leaves_the_earlier_attempt_alone():
    """Broken: a machine without IPv6 never reaches a distant host with both kinds of address."""
    poll, slow = select.poll(), Mock()
    waits = iter([lambda wait_ms: []])  # the first address has not answered yet
    slow.register, slow.unregister = poll.register, poll.unregister
    slow.poll = lambda wait_ms: next(waits, poll.poll)(wait_ms)
    with socket.create_server(("127.0.0.1", 0)) as server, patch("select.poll", lambda: slow):
        targets = [(socket.AF_INET, server.getsockname()), UNSUPPORTED]
        with dialling.connect_first(targets, 60.0, lambda sock, place: None) as connected:
            assert connected.getpeername() == server.getsockname()
