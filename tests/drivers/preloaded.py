"""A pytest plugin: trackers, agents and commands are forked from :mod:`fork_server`, which saves
each the half second of its imports. A test of how they start has the marker ``cold``."""

import os
import socket
import subprocess
import sys
from contextlib import ExitStack
from unittest import mock

import fork_server
import pytest


class Preloaded(ExitStack):
    starter = None

    def start(self):
        """Start a server in the present circumstances, in place of an earlier one."""
        self.close()
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        streams = dict.fromkeys(("stdin", "stdout"), subprocess.DEVNULL)
        with theirs:
            command = [sys.executable, "-P", fork_server.__file__, str(theirs.fileno())]
            server = subprocess.Popen(command, pass_fds=[theirs.fileno()], **streams)
        self.enter_context(server)
        self.callback(server.kill)
        self.starter = fork_server.Starter(self.enter_context(ours), {**os.environ})
        execute = self.starter.execute_child()
        self.enter_context(mock.patch.object(subprocess.Popen, "_execute_child", execute))


@pytest.fixture(scope="session", autouse=True)
def _preloaded():
    with Preloaded() as preloaded:
        preloaded.start()
        yield preloaded


@pytest.fixture(autouse=True)
def _cold_start(request, _preloaded):
    """A library that an earlier test has imported may have changed a limit or a variable."""
    if "unit" not in request.path.parts and _preloaded.starter.is_outdated():
        _preloaded.start()
    _preloaded.starter.is_on = request.node.get_closest_marker("cold") is None
    yield
    _preloaded.starter.is_on = True
