"""Time for clients of fake trackers that passes only when waiting is all there is to do.

That is in a pause between attempts, and while a tracker is silent on purpose. It then passes at
once. Connecting, and the answer of a tracker that gives one, take no time however slow they are.
"""

from __future__ import annotations

import inspect
import time
from typing import Any

import fake_tracker
import pytest
from waiting import LIMIT_S

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.transport import connections, requester
from tracker_raft.client.transport.connection import TrackerConnection
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.support.system.cancel import Cancel

LOOK_S = 0.001


class SimulatedTime:
    """The clock of each client that is made from now on without one."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.now_s = 0.0
        dial, read = connections.dial, TrackerConnection._read
        clock = self

        class Pause(Cancel):
            def wait(self, timeout: float | None = None) -> bool:
                assert timeout is not None
                if not self.is_set():
                    clock.now_s += timeout
                return self.is_set()

        def dial_in_no_time(address: Any, deadline: Deadline, tls: Any, *limits_s: float) -> Any:
            return dial(address, Deadline(LIMIT_S), tls)[0], 0.0

        def read_or_pass(own: TrackerConnection, wait_s: float) -> bool:
            until_s = time.monotonic() + LIMIT_S
            ends = own._stream.sock.getsockname()[1], own.address.port
            while time.monotonic() < until_s:
                line = fake_tracker.LINES.get(ends)
                is_silent = line is not None and (line.mute or line.awaits_ping)
                if read(own, LOOK_S):  # also what it sent before it fell silent
                    return True
                if own._reader.outcome is not None:  # another thread has ended the wait
                    return False
                if line is not None and is_silent:
                    line.awaits_ping = False
                    clock.now_s += wait_s
                    return False
            raise AssertionError(f"{own.address} neither answers nor is mute")

        defaults = inspect.unwrap(TrackerClient.__init__).__kwdefaults__
        assert defaults is not None
        patch.setitem(defaults, "clock", lambda: self.now_s)
        patch.setattr(requester, "Cancel", Pause)
        patch.setattr(connections, "dial", dial_in_no_time)
        patch.setattr(TrackerConnection, "_read", read_or_pass)
