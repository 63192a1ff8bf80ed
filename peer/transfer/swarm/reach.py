"""Decides which addresses of peers may be dialled, and how often. Pure.

Anybody can report an address to the trackers or to a peer. Two rules prevent that this reaches
services that only this machine can reach, or makes many machines connect to one:

* **local addresses only from local sources**: a loopback or link-local address is dialled only if
  its source is on this machine. Unspecified, multicast and broadcast addresses are never dialled.
* **one address, one peer**: names are free, so addresses are counted. While a peer is connected at
  an address, no other name is dialled there. Failures delay every name there, and after
  :data:`FRUITLESS_MAX` connections in a row without a piece the address is given up.
"""

from __future__ import annotations

import ipaddress
from collections import OrderedDict
from functools import lru_cache

from msgspec import Struct

from peer.limits import DEFAULT_TUNING, Tuning
from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.bounded import put_newest

FRUITLESS_MAX = 5
"""The number of connections in a row without a piece after which an address or a peer is given
up."""
ADDRESSES_MAX = 4096


def back_off_s(failures: int, tuning: Tuning = DEFAULT_TUNING) -> float:
    """Return the longest pause after this many failures in a row; the caller adds jitter."""
    return backoff_s(failures - 1, tuning.retry_min_s, tuning.retry_max_s)


@lru_cache(maxsize=1024)
def not_to_be_dialled(host: str, *, named_locally: bool) -> str:
    """Return why an IP address must not be dialled, or "" if it may be. The reason follows the
    address in a sentence.

    ``named_locally`` says that whoever reported the address is on this machine. Host names are
    accepted, because they are checked again after they are resolved.
    """
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        return ""
    mapped = getattr(address, "ipv4_mapped", None)
    address = address if mapped is None else mapped
    if address.is_unspecified or address.is_multicast or str(address) == "255.255.255.255":
        return "is not the address of a single machine"
    if named_locally:
        return ""
    if address.is_loopback:
        return "is a loopback address that another machine named"
    if address.is_link_local:
        return "is a link-local address that another machine named"
    return ""


class _Place(Struct):
    """The history of the connections to one address."""

    peer: str = ""
    """The peer that is being dialled or is connected at this address."""
    connections: int = 0
    failures: int = 0
    fruitless: int = 0
    retry_at_s: float = 0.0


class Dials:
    """The addresses that one download has dialled."""

    def __init__(self, tuning: Tuning = DEFAULT_TUNING) -> None:
        self._tuning = tuning
        self._places: OrderedDict[str, _Place] = OrderedDict()

    def may(self, address: str, peer: str, now_s: float) -> bool:
        """Return whether ``peer`` may be dialled at ``address`` now."""
        place = self._places.get(address)
        if place is None:
            return True
        if place.peer:
            return place.peer == peer
        return now_s >= place.retry_at_s and place.fruitless < FRUITLESS_MAX

    def began(self, address: str, peer: str) -> None:
        """Record that ``peer`` is being dialled at ``address``. :meth:`ended` must follow."""
        place = self._places.get(address) or _Place()
        place.peer = peer
        place.connections += 1
        # The connected addresses are few and recent, so none of them is dropped.
        put_newest(self._places, address, place, ADDRESSES_MAX)

    def ended(self, address: str, now_s: float, *, failed: bool, fruitless: bool) -> None:
        """Record the end of a connection to ``address``.

        ``failed`` says that it ended with an error, and otherwise earlier failures are cleared.
        ``fruitless`` says that it was established but brought no piece.
        """
        place = self._places.get(address)
        if place is None:
            return
        place.connections -= 1
        if place.connections <= 0:
            place.peer = ""
        if not failed:
            place.failures = place.fruitless = 0
            return
        place.failures += 1
        place.fruitless += fruitless
        place.retry_at_s = now_s + back_off_s(place.failures, self._tuning) / 2

    def useless(self, address: str) -> str | None:
        """Return why the address was given up, or None."""
        place = self._places.get(address)
        if place is None or place.fruitless < FRUITLESS_MAX:
            return None
        return f"is at an address where {FRUITLESS_MAX} connections in a row delivered nothing"

    def __repr__(self) -> str:
        return f"<Dials {len(self._places)} addresses>"
