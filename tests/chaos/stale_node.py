"""A tracker with a defect: it answers every read from what it has itself. See test_nemeses.py."""

from __future__ import annotations

import sys
from unittest.mock import patch

from tracker_raft.protocol.operation import Level
from tracker_raft.raft.proposals.read_index import Reads
from tracker_raft.testing.node import run

if __name__ == "__main__":
    genuine = Reads.read

    def read_here(self: Reads, level: Level, *rest: object, **named: object) -> None:
        genuine(self, Level.LOCAL, *rest, **named)  # type: ignore[arg-type]

    with patch.object(Reads, "read", read_here):
        run(sys.argv[1:])
