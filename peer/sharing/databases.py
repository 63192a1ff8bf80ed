"""Recognises an SQLite database, and the side files that SQLite keeps beside one in use.

The functions may raise :class:`OSError`, as :func:`~peer.files.source.heads.head_of` does.
"""

from __future__ import annotations

import os
from typing import Final

from peer.files.source.heads import head_of

CHANGES: Final = ("-wal", "-journal")
"""The endings of a write-ahead log and of a rollback journal."""
SIDE_FILES: Final = (*CHANGES, "-shm")
_DATABASE: Final = b"SQLite format 3\0"
_CHANGES: Final = (b"\x37\x7f\x06\x82", b"\x37\x7f\x06\x83", b"\xd9\xd5\x05\xf9\x20\xa1\x63\xd7")
_HEADER_BYTES: Final = 28
"""SQLite marks a journal that it keeps for later by setting this many bytes to zero."""


def is_database(place: str) -> bool:
    """An encrypted database is known by its side files, and so is one before its first commit."""
    head, sides = head_of(place, len(_DATABASE)), _with_changes(place)
    if head == _DATABASE or (sides and not head and os.access(place, os.F_OK)):
        return True
    return any(one.startswith(_CHANGES) for one in sides.values())


def is_side_file(place: str) -> bool:
    return place.endswith(SIDE_FILES) and is_database(place.rpartition("-")[0])


def unfinished_side_file(place: str) -> str:
    """Return the log or journal without which the database at ``place`` is not whole, if any."""
    sides = _with_changes(place)
    return min(sides) if sides and is_database(place) else ""


def _with_changes(place: str) -> dict[str, bytes]:
    """Return the header of each log or journal of ``place`` that is not empty."""
    there = (place + end for end in CHANGES if os.access(place + end, os.F_OK))
    return {side: head for side in there if any(head := head_of(side, _HEADER_BYTES))}
