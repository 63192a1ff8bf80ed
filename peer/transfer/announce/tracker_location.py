"""Finds out whether the trackers are on this machine, and which local addresses lead to them. It
sends them nothing."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from contextlib import suppress

from peer.transfer.protocol.connection import LOOK_UP_S, is_this_machine
from tracker_raft.config import Address, is_loopback
from tracker_raft.support.net.dialling import is_number, places, route_to
from tracker_raft.support.net.own_addresses import is_own, number_of
from tracker_raft.support.system import real_time as time

LOOPBACK = "127.0.0.1"
RESOLVED_S = 30.0
"""The name of a tracker is resolved again after this time."""


class TrackerLocation:
    """Tells whether the configured ``trackers`` are local, and which local addresses lead to them.

    An empty list means that the caller passed its own client, which counts as local. ``known`` also
    returns the addresses that the trackers have announced. Each method may wait for a name server.
    """

    def __init__(
        self, trackers: Sequence[Address], known: Callable[[], Sequence[Address]] = tuple
    ) -> None:
        self._trackers, self._known = trackers, known
        self._some_here: bool | None = None
        self._resolved: dict[Address, tuple[float, list[str]]] = {}
        """A cache of resolved tracker names: when each entry expires, and its IP addresses."""

    def move_to(self, trackers: Sequence[Address]) -> None:
        """Take ``trackers`` as the configured ones from now on."""
        self._trackers, self._some_here = trackers, None

    def any_local(self) -> bool:
        """Return whether a configured tracker is on this machine. The first answer is cached."""
        if self._some_here is None:
            known = self._trackers
            self._some_here = not known or any(is_this_machine(one.host) for one in known)
        return self._some_here

    def names(self) -> list[str]:
        """Return the hosts of all known trackers."""
        return [one.host for one in (*self._trackers, *self._known())]

    def route_address(self) -> str:
        """Return this machine's address on the route to the first configured tracker beyond
        loopback. Return the loopback address if there is no such tracker."""
        return next(iter(self._ways_to(self._trackers)), LOOPBACK)

    def ways_out(self, *, through_tunnels: bool) -> list[str]:
        """Return the addresses of this machine that lead to trackers now, without loopback.

        A tracker that is reached over loopback may serve the network too. So if no configured
        address leads out, those that the trackers announce are tried. Without
        ``through_tunnels``, that is only done for a tracker on this machine.
        """
        if ways := self._ways_to(self._trackers):
            return ways
        known = sorted(self._known())
        if not through_tunnels:
            known = [one for one in known if any(map(is_own, self._numbers_of(one)))]
        return self._ways_to(known)

    def _ways_to(self, trackers: Sequence[Address]) -> list[str]:
        """Return the local addresses, without loopback, that lead to ``trackers``. Names are
        resolved only until one of the trackers has a route."""
        ways = [*filter(None, (_way_to(one) for one in trackers if is_number(one.host)))]
        for one in trackers:
            if not ways and not is_number(one.host):
                numbers = self._numbers_of(one)
                ways = [*filter(None, (_way_to(Address(host, one.port)) for host in numbers))]
        return [*dict.fromkeys(ways)]

    def _numbers_of(self, tracker: Address) -> list[str]:
        until_s, numbers = self._resolved.get(tracker, (-math.inf, []))
        if time.monotonic() >= until_s:
            with suppress(OSError):  # the last answer is the best guess
                numbers = [place[0] for _, place in places(tracker, LOOK_UP_S)]
            self._resolved[tracker] = time.monotonic() + RESOLVED_S, numbers
        return numbers


def _way_to(tracker: Address) -> str:
    """Return the local address of connections to ``tracker``; empty if that is loopback or
    unknown."""
    try:
        host = number_of(route_to(tracker, LOOK_UP_S))
    except OSError:
        return ""
    return "" if is_loopback(host) else host
