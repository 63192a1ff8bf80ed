"""Where the trackers are, seen from this machine. Sends nothing."""

from __future__ import annotations

from collections.abc import Sequence

from peer.transfer.protocol.connection import LOOK_UP_S, is_this_machine
from tracker_raft.config import Address, is_loopback
from tracker_raft.support.net.dialling import is_number, route_to

LOOPBACK = "127.0.0.1"


class TrackerLocation:
    """Of the configured trackers. Empty: the caller passed its own client, which counts as local.

    Each question is answered once, and may wait for a name server.
    """

    def __init__(self, trackers: Sequence[Address]) -> None:
        self._trackers = trackers
        self._some_here: bool | None = None
        self._way_out: str | None = None

    def any_local(self) -> bool:
        """Whether one of them is on this machine."""
        if self._some_here is None:
            known = self._trackers
            self._some_here = not known or any(is_this_machine(one.host) for one in known)
        return self._some_here

    def route_address(self) -> str:
        """The address of this machine on the route to the first remote tracker, numeric addresses
        first. Loopback if there is none."""
        if self._way_out is None:
            ordered = sorted(self._trackers, key=lambda one: not is_number(one.host))
            self._way_out = next(filter(None, map(_way_to, ordered)), LOOPBACK)
        return self._way_out


def _way_to(tracker: Address) -> str:
    """The local address of connections to ``tracker``; empty if that is loopback or unknown."""
    try:
        host = route_to(tracker, LOOK_UP_S)
    except OSError:
        return ""
    return "" if is_loopback(host) else host
