"""A tracker whose disk can be made slow: ``slow_disk_node.py FILE node ...``.

While FILE holds a number, every sync takes so many milliseconds more. Everything else is as in
``python -m tracker_raft``.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from tracker_raft.cli.group import main


def slowed(sync: Callable[[int], None], file: Path) -> Callable[[int], None]:
    """``sync`` with what ``file`` says beside it."""

    def synced(handle: int) -> None:
        with suppress(FileNotFoundError):
            time.sleep(float(file.read_text() or 0) / 1000)
        sync(handle)

    return synced


if __name__ == "__main__":
    told = Path(sys.argv.pop(1))
    os.fsync, os.fdatasync = slowed(os.fsync, told), slowed(os.fdatasync, told)  # type: ignore[assignment]
    main()
