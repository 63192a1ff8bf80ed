"""The errors with which a download ends, besides those of the trackers and this machine."""

from __future__ import annotations

from tracker_raft.errors import P2PError, Unavailable


class NoSource(Unavailable):
    """No peer served the missing pieces. A repeat helps once one does, and resumes with the pieces
    that have arrived."""

    code = "no_source"
    timed_out = False
    """Whether the stall timeout ended the fetch, so that a longer one may help."""
    missing: tuple[str, ...] = ()
    """The files that a live version lacks at its destination, if all the others have arrived."""


class Cancelled(P2PError):
    """The caller has cancelled the call, or closed its peer. A repeated fetch resumes with the
    pieces that have arrived."""

    code = "cancelled"
