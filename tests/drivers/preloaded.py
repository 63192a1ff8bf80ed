"""A pytest plugin: trackers, agents and commands are forked from :mod:`fork_server`, which saves
each the half second of its imports. A test of how they start has the marker ``cold``."""

import os
import socket
import subprocess
import sys

import fork_server
import pytest


@pytest.fixture(scope="session", autouse=True)
def starter():
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    streams = dict.fromkeys(("stdin", "stdout"), subprocess.DEVNULL)
    with theirs:
        command = [sys.executable, "-P", fork_server.__file__, str(theirs.fileno())]
        server = subprocess.Popen(command, pass_fds=[theirs.fileno()], **streams)
    starter = fork_server.Starter(ours, {**os.environ})
    with server, ours, pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess.Popen, "_execute_child", starter.execute_child())
        yield starter
        server.kill()


@pytest.fixture(autouse=True)
def _cold_start(request, starter):
    starter.is_on = request.node.get_closest_marker("cold") is None
    yield
    starter.is_on = True
