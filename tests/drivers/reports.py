"""Waits for the system's reports of changed files."""

import tempfile
import threading
from pathlib import Path

from waiting import LIMIT_S

from peer.tasks.directory_watch import DirectoryWatch


def all_reported():
    """Return when each earlier change has reached its watch. Events keep their order, so two later
    ones show that."""
    with tempfile.TemporaryDirectory() as place:
        watch = DirectoryWatch((heard := threading.Event()).set)
        try:
            watch.add("", place)
            for name in "ab":
                heard.clear()
                Path(place, name).mkdir()
                assert heard.wait(LIMIT_S)
        finally:
            watch.close()
