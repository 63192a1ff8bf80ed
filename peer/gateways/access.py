"""Decides who may read the cluster's names through a gateway. Gateways read with the rights of the
agent, so only this rule keeps other users out."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from tracker_raft.config import Address
from tracker_raft.errors import Forbidden
from tracker_raft.protocol.fields import parse_content_hex
from tracker_raft.support.http.messages import Request, is_own_host
from tracker_raft.support.net.local_users import is_own_user

OWN_SITES: Final = ("", "none", "same-origin")
"""The values of a browser's ``Sec-Fetch-Site`` header that mean that no page of another site caused
the request."""
_WILDCARDS: Final = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # compared with, not bound to


def local_address(host: str, port: int) -> Address:
    """Return the address at which local programs reach a gateway that is bound to ``host``."""
    return Address(_WILDCARDS.get(host, host), port)


class Access(Struct, frozen=True):
    """The rule that says which callers may read which names through one gateway's port."""

    hosts: Sequence[str] = ()
    """The host names by which callers may address this machine."""
    opened: Sequence[str] = ()
    """The name prefixes, in whole segments, that every caller may read."""
    is_local: bool = True
    """Whether only this machine reaches the port."""

    def check(self, request: Request) -> None:
        """Raise :class:`Forbidden` if a web page may have caused the request."""
        if request.site not in OWN_SITES:
            raise Forbidden("a web page of another site asks for this; open the address itself")
        if self.is_local and not is_own_host(request.host, self.hosts):
            raise Forbidden("the caller uses a foreign name for this host; use its address")

    def is_owner(self, request: Request) -> bool:
        """Return whether the request comes from a program of the user who runs the agent."""
        return is_own_host(request.host, self.hosts) and is_own_user(request.source)

    def is_opened(self, name: str) -> bool:
        """Whether every caller may read a name, with any tag. A content id is never opened."""
        name = name.partition("@")[0]
        is_below = (f"{name}/".startswith(f"{one.rstrip('/')}/") for one in self.opened)
        return parse_content_hex(name) is None and any(is_below)

    def may_read(self, request: Request, name: str) -> bool:
        return self.is_opened(name) or self.is_owner(request)
