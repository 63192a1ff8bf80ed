"""Stages at which a test may kill this process, to prove that a later fetch resumes, and that the
content store survives.

``P2P_FAILPOINT=NAME`` sends SIGKILL at the first arrival at NAME, ``NAME:7`` at the seventh.
Without it a failpoint costs one comparison.
"""

from __future__ import annotations

import os
import signal
import threading
from typing import Final

ENVIRONMENT: Final = "P2P_FAILPOINT"

FETCH: Final = (
    "partial.made",  # the partial has its directories, nothing is in it
    "resume.adopted",  # a piece of the old destination was copied into the partial
    "resume.checked",  # what is there already was hashed
    "file.made",  # a large file has its size, and none of this piece
    "finish.begun",  # every piece is there
    "finish.links",  # empty files and links were made
    "finish.synced",
    "finish.moved",  # the content has its final name
    "finish.cleared",  # what it replaced is gone
)
PIECE: Final = ("piece.verified", "piece.half", "piece.written", "piece.told")
MERGE: Final = ("merge.moved",)  # one entry that --include selects has its final name
STORE: Final = (
    "store.removed",  # a content has left the store, its files are there
    "store.unlinked",  # one of its files is gone
    "store.reserved",  # there is room for a content
    "store.file",  # a file that arrived was moved to the others
    "store.complete",  # all were
    "store.stored",  # the content is in the store
)
NAMES: Final = (*FETCH, *PIECE, *MERGE, *STORE)

_lock = threading.Lock()
_name, _, _count = os.environ.get(ENVIRONMENT, "").partition(":")
_left = int(_count or 1)
if _name and _name not in NAMES:
    raise ValueError(f"{ENVIRONMENT}={_name}: expected one of {', '.join(NAMES)}")
AT_PIECES: Final = _name in (*PIECE, "file.made")
"""Whether the chosen failpoint counts pieces, so that they must be written one by one."""


def is_chosen(name: str) -> bool:
    return name == _name


def reach(name: str) -> None:
    """Kill this process if a test has chosen the failpoint ``name``, and its count is reached."""
    global _left
    if name == _name:
        with _lock:
            _left -= 1
            if _left == 0:
                os.kill(os.getpid(), signal.SIGKILL)
