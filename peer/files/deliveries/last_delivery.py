"""Says which entries of a live version a subscriber has brought up to date. Pure.

A subscriber keeps its user's edit until the owner changes the same file. So it must know the entry
with which it last dealt at each path. That is the entry of the last version that it has delivered,
except for the files that nobody served.
"""

from __future__ import annotations

from typing import NamedTuple, Self

import msgpack


class LastDelivery(NamedTuple):
    """The last finished delivery. The default says that there was none."""

    content: bytes = b""
    behind: frozenset[str] = frozenset()
    """The files of that version which the owner has changed, and which have not arrived."""

    def encode(self) -> bytes:
        encoded: bytes = msgpack.packb({"content": self.content, "behind": sorted(self.behind)})
        return encoded

    @classmethod
    def decode(cls, encoded: bytes) -> Self:
        """A damaged record says that nothing was delivered."""
        try:
            row = msgpack.unpackb(encoded)
            return cls(bytes(row["content"]), frozenset(row["behind"]))
        except ValueError, TypeError, KeyError, msgpack.UnpackException:
            return cls()
