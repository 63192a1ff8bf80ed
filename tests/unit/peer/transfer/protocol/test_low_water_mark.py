"""A reader sleeps until much has arrived only on Linux, which makes room for that much."""

import socket
import sys
from unittest.mock import Mock

import pytest

from peer.transfer.protocol.channel import WAKE_BYTES, TlsChannel


@pytest.mark.parametrize(("system", "marks"), [("linux", [WAKE_BYTES, 1]), ("darwin", [])])
def test_only_linux_gets_a_low_water_mark(monkeypatch, system, marks):
    connection = Mock(socket.socket)
    channel = TlsChannel(connection, Mock(), Mock())
    monkeypatch.setattr(sys, "platform", system)
    channel._wait_for_bytes(4 * WAKE_BYTES, until_s=0.0)
    options = (one.args for one in connection.setsockopt.call_args_list)
    assert [value for _, option, value in options if option == socket.SO_RCVLOWAT] == marks
