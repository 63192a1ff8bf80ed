"""Restricts the image mirror to given IP addresses. This lets a mirror in a container serve only
its host, whose connections do not come from loopback."""

from __future__ import annotations

import ipaddress
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from tracker_raft.errors import BadRequest, Forbidden
from tracker_raft.support.net.admission import is_local, source_of

GATEWAY: Final = "gateway"
ROUTES: Final = Path("/proc/net/route")


def gateways_in(routes: str) -> set[str]:
    """Return the next hops of the default routes in the text of :data:`ROUTES`. Pure."""
    rows = (line.split() for line in routes.splitlines()[1:])
    hops = (int(row[2], 16) for row in rows if int(row[7], 16) == 0)
    return {str(ipaddress.IPv4Address(hop.to_bytes(4, sys.byteorder))) for hop in hops if hop}


class Callers:
    """The IP addresses that may use the mirror, besides loopback. If ``named`` is empty, all may.

    Raises :class:`BadRequest` for a word that is neither an IP address nor :data:`GATEWAY`.
    """

    def __init__(self, named: Sequence[str]) -> None:
        self.are_limited = bool(named)
        self._sources: set[str] = set()
        for one in named:
            try:
                if one == GATEWAY:
                    self._sources |= gateways_in(ROUTES.read_text(encoding="utf-8"))
                else:
                    self._sources.add(source_of(str(ipaddress.ip_address(one))))
            except ValueError:
                raise BadRequest(f"{one!r} is neither an IP address nor {GATEWAY!r}") from None
            except OSError as error:
                raise BadRequest(
                    f"{ROUTES}: {error.strerror}; name the gateway's address"
                ) from None

    def check(self, source: str) -> None:
        """Raise :class:`Forbidden` unless the address ``source`` may use the mirror."""
        if self.are_limited and not is_local(source) and source not in self._sources:
            raise Forbidden(f"this mirror does not answer {source}; --oci-from names its callers")
