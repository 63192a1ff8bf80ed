"""The failures of other sources than peers that a fetch or a subscriber must tell apart. The errors
of agents and origins derive from these."""

from __future__ import annotations

from tracker_raft.errors import LocalError


class SourceFailed(LocalError):
    """The source cannot be read from here. This machine is not at fault, so a subscriber
    retries."""


class NobodyServes(Exception):
    """Another process has fetched for this one, and no peer has served it."""
