"""An origin that the caller brings: one file, which the trackers know only by its hash."""

from __future__ import annotations

from msgspec import Struct

from peer.origins.files import Origin
from peer.tasks import Scope
from tracker_raft.origins.client import OriginState


class GivenOrigin(Struct, frozen=True):
    """An origin of one file that the caller supplies, in place of a URL from the trackers.

    The caller vouches for ``digest``, so the file needs no signature and no allowed URL. It is read
    in one attempt, and the caller decides what follows a failure.
    """

    origin: Origin
    """The opened origin. All readers share it, and each closes it."""
    state: OriginState
    encoded: bytes
    """The encoded draft: the file's manifest with stand-ins for its piece hashes."""
    digest: bytes
    """The SHA-256 of the file, or the id of its git blob."""
    scope: Scope
    """The scope that reports a wrong hash in the background. That report waits for a lease to end,
    and the caller does not."""
    may_be_git_id: bool = True
    """Whether ``digest`` may be a git blob id. Otherwise only the plain SHA-256 counts."""
