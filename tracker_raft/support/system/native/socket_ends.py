"""Gives the end of a TCP connection one form, whichever call or table has named it."""

from __future__ import annotations

import ipaddress
from typing import Any

type End = tuple[bytes, int]


def end_of(place: Any) -> End:
    """Return the packed address and the port. An IPv4 address inside IPv6 counts as itself."""
    host = ipaddress.ip_address(place[0])
    return (getattr(host, "ipv4_mapped", None) or host).packed, place[1]
