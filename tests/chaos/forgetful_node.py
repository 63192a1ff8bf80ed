"""A tracker with little room for request sessions. See test_sessions_survive.py."""

from __future__ import annotations

import os
import sys

from tracker_raft.config import MachineLimits
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.testing.node import run

if __name__ == "__main__":
    limits = MachineLimits(sessions_max=3, session_ttl_ms=int(os.environ["SESSION_TTL_MS"]))
    for method in ("__init__", "loader", "restore"):
        function = getattr(TrackerMachine, method)
        getattr(function, "__func__", function).__defaults__ = (limits,)
    run(sys.argv[1:])
