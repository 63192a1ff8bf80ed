"""What a tracker states about the origin of its log, and when two logs are strangers. Pure.

Raft takes two entries with the same index and term for the same entry. That holds only within one
*history*: the logs that go back to one founding. So trackers state their history in the hello, and
again whenever the statement changes.

* The *mark* names a history. A tracker with an empty log proposes its own, and takes that of the
  first leader whose entries it accepts.
* A history is *firm* once its cluster has committed an entry. The mark never changes after that.
* A history has no mark if an older release has founded it. Its trackers then compare the
  directories of the founders that each of them has met.
* A tracker of an older release states nothing, and only its storage id is judged.
"""

from __future__ import annotations

import hashlib
from typing import Any

from msgspec import Struct

from tracker_raft.config import NODE_ID
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.wire import Message

DIGEST_CHARS = 16
IDS_MAX = 64


def digest(data: bytes) -> str:
    """Return a short public name for ``data``, such as a storage id."""
    return hashlib.sha256(data).hexdigest()[:DIGEST_CHARS]


class History(Struct, frozen=True):
    """One tracker's statement about its history."""

    mark: str = ""
    firm: bool = False
    founders: tuple[tuple[str, str], ...] = ()
    """The id and the digest of the storage id of each founder that the tracker knows. It is empty
    once the log lists the members, because the log has their storage ids."""
    founds: tuple[str, ...] = ()
    """The ids with which a tracker that has a secret waits to found a cluster."""

    def differs(self, other: History) -> bool:
        """Whether the two statements prove different histories, if both are firm.

        Two members of one cluster may know different directories of a founder that was emptied
        before one of them met it. Without any mark, that alone is no proof.
        """
        if self.mark and other.mark:
            return self.mark != other.mark
        theirs = dict(other.founders)
        agree = [theirs[node] == known for node, known in self.founders if node in theirs]
        return not all(agree) and bool(self.mark or other.mark or not any(agree))

    def is_foreign(self, other: History) -> bool:
        """Whether two trackers with these statements must never be linked."""
        return self.firm and other.firm and self.differs(other)

    def to_wire(self) -> Message:
        return {
            "mark": self.mark,
            "firm": self.firm,
            "founders": dict(self.founders),
            "founds": self.founds,
        }

    @classmethod
    def from_wire(cls, said: Any) -> History:
        """Decode a statement. Raises :class:`BadRequest` for a malformed one."""
        match said:
            case {
                "mark": mark,
                "firm": bool(firm),
                "founders": dict(founders),
                "founds": [*founds],
            } if (
                all(map(_is_digest, (mark, *founders.values())))
                and max(len(founders), len(founds)) <= IDS_MAX
                and all(type(one) is str and NODE_ID.fullmatch(one) for one in (*founders, *founds))
            ):
                return cls(mark, firm, tuple(founders.items()), tuple(founds))
        raise BadRequest("a malformed history")


def _is_digest(text: object) -> bool:
    return type(text) is str and len(text) <= DIGEST_CHARS and (not text or text.isalnum())
