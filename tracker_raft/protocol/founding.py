"""The id of a founding, by which clients tell their cluster from another with the same keys. Pure.

Trackers that start with empty directories and the old secret found a cluster whose certificates
every client accepts. Only this id differs. It is part of the replicated state, so backups have it,
and restored and recovered clusters inherit it.

A client states the id that it knows in its hello. A tracker of another founding runs none of its
requests. The tracker states its own in the hello, or before the first reply after it has got one.
"""

from __future__ import annotations

import hashlib
from typing import Final, NamedTuple

FEATURE: Final = "founding"
"""The feature by which a client's hello says that it wants to learn the founding. It is also the
key under which each side states one."""


class Founding(NamedTuple):
    """The founding of one cluster."""

    id: int
    is_late: bool
    """Whether the cluster had run at an older version before it got this id, as after an upgrade
    or the restore of an older backup. Its clients may then know it by another id."""

    def suits(self, known: int) -> bool:
        """Whether a client may use this cluster. It knows the founding ``known``, or 0 for none."""
        return self.is_late or known in (0, self.id)

    @classmethod
    def from_wire(cls, said: object) -> Founding | None:
        """Decode a tracker's statement. Return None if it makes none."""
        match said:
            case (int(number), bool(is_late)) if number > 0:
                return cls(number, is_late)
        return None


def new_id(storage_id: str) -> int:
    """Return the id that the leader with this directory proposes. It has 63 bits, and is not 0."""
    digest = hashlib.sha256(f"founding {storage_id}".encode()).digest()
    return int.from_bytes(digest[:8]) >> 1 or 1


def as_text(founding: int) -> str:
    """Return an id as people and files see it."""
    return f"{founding:016x}"
