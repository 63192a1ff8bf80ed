"""The end of a log as readable maps, for the command ``log``. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import msgpack

from tracker_raft.errors import P2PError
from tracker_raft.protocol.entries import as_map, unpack_entry

LogEntry = tuple[bytes, int, int]
"""An entry of the Raft log: its command, index and term. The command of a tracker's entry begins
with a zero byte."""

MEMBERS: Final = b"\x10"
"""First byte of an entry with the cluster's configuration."""
REPLY_BYTES_MAX: Final = 128 * 1024
"""Size of the entries in one reply, so that it fits a frame and takes some milliseconds. The newest
entry is always included."""


def tail(log: Sequence[LogEntry], limit: int, commit: int) -> dict[str, Any]:
    """The reply to ``log``: the entries with the last ``limit`` operations, oldest first.

    An entry without operations counts as one. Entries are consecutive and whole, so the first one
    may have more operations than requested.
    """
    rows: list[dict[str, Any]] = []
    size = count = 0
    for command, index, term in reversed(log):
        size += len(command)
        if rows and (count >= limit or size > REPLY_BYTES_MAX):
            break
        row = {"index": index, "term": term, "committed": index <= commit, **_described(command)}
        count += max(1, len(row.get("operations", ())))
        rows.append(row)
    return {"entries": rows[::-1], "first": log[0][1] if len(log) else 0}


def _members(packed: bytes) -> dict[str, Any]:
    try:
        rows = msgpack.unpackb(packed)["members"]
        names = [f"{row['node']}{'' if row['votes'] else ' (learns)'}" for row in rows]
    except ValueError, TypeError, KeyError, msgpack.UnpackException:
        return {"note": "members that cannot be decoded"}
    return {"note": f"members: {', '.join(names)}"}


def _described(command: bytes) -> dict[str, Any]:
    """Decode a log entry for display. Return ``time_ms`` and ``operations`` for a tracker's entry,
    and a ``note`` for any other."""
    if command[:1] == MEMBERS:
        return _members(command[1:])
    if command[:1] != b"\x00":
        return {"note": "a leader's first entry"}
    try:
        entry = unpack_entry(command[1:])
    except P2PError as error:
        return {"note": error.message}
    operations = [
        {"session": session, "seq": seq, **as_map(body)}
        for session, seq, _, body in entry.operations
    ]
    return {"time_ms": entry.time_ms, "operations": operations}
