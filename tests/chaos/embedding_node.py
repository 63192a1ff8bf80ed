"""An asyncio program that embeds a test tracker, and leaves its process as Python made it."""

import sys
import time
from pathlib import Path
from unittest.mock import patch

from tracker_raft.testing.node import DriftingClock
from tracker_raft.testing.switches import Switches, path_of

if __name__ == "__main__":
    directory, *options = Path(sys.argv[1]), *sys.argv[2:]
    switches = Switches(path_of(directory, options[options.index("--id") + 1]))
    time.monotonic = DriftingClock(switches)  # before any module keeps the real clock
    sys.path.append(str(Path(__file__).parents[2]))

    from bench.tracker.embedding import Program
    from tracker_raft.testing import tracker

    with patch.object(tracker.command, "WholeProcess", Program):
        tracker.main(directory, switches, options)
