"""Leaves out of a reply to ``assignments`` the rows that the agent has already. Pure.

The agent sends a hash of each row of its last reply. The tracker replaces a row with that hash by
its number in the request. So the tracker remembers nothing, and any tracker can answer.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Any, Final

import msgpack

from tracker_raft.protocol.fields import check_int

HASH_BYTES: Final = 8
LISTS: Final = ("assignments", "kept", "held")
LATER: Final = "later"
"""The key of a reply that tells a patient agent to go on with the assignments that it has."""
Row = dict[str, Any]


def _hash_of(row: Row) -> bytes:
    return blake2b(msgpack.packb(row), digest_size=HASH_BYTES).digest()


def without_known(reply: dict[str, Any], known: bytes) -> dict[str, Any]:
    """Return the reply for an agent that has sent the hashes ``known``."""
    if not known:
        return reply
    starts = range(0, len(known), HASH_BYTES)
    numbers = {known[at : at + HASH_BYTES]: number for number, at in enumerate(starts)}
    lists = (key for key in LISTS if key in reply)
    return reply | {key: [numbers.get(_hash_of(row), row) for row in reply[key]] for key in lists}


class KnownRows:
    """The rows of one reply, as an agent keeps them for its next request."""

    def __init__(self, reply: dict[str, Any] | None = None) -> None:
        self._reply = dict(reply or {})
        self._rows: list[Row] = [row for key in LISTS for row in self._reply.get(key, ())]
        self.hashes = b"".join(map(_hash_of, self._rows))

    def is_of(self, revision: str | None) -> bool:
        """Return whether this is the reply with ``revision``, so that a request can be patient."""
        return bool(revision) and self._reply.get("revision") == revision

    def completed(self, reply: dict[str, Any]) -> dict[str, Any]:
        """Return the whole reply to a request with :attr:`hashes`. Raises :class:`BadRequest`."""
        if reply.get(LATER):
            return dict(self._reply)
        lists = (key for key in LISTS if key in reply)
        return reply | {key: [*map(self._row, reply[key])] for key in lists}

    def _row(self, sent: Row | int) -> Row:
        if isinstance(sent, dict):
            return sent
        return self._rows[check_int("the number of an assignment", sent, 0, len(self._rows) - 1)]
