"""Who may read the cluster's names through a gateway. Gateways read with the rights of the agent,
so this rule is all that keeps other users out."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from tracker_raft.errors import Forbidden
from tracker_raft.protocol.commands import parse_content_hex
from tracker_raft.support.http.messages import Request, is_own_host
from tracker_raft.support.net.local_users import is_own_user
from tracker_raft.support.structs import dataclass

OWN_SITES: Final = ("", "none", "same-origin")
"""What a browser says if no page of others has caused a request."""


@dataclass(frozen=True, slots=True)
class Access:
    """The rule of one port."""

    hosts: Sequence[str] = ()
    """The names of this machine."""
    opened: Sequence[str] = ()
    """Beginnings of names, in whole segments, that every caller may read."""
    is_local: bool = True
    """Whether only this machine reaches the port."""

    def check(self, request: Request) -> None:
        """Raises :class:`Forbidden` for a request that a web page may have caused."""
        if request.site not in OWN_SITES:
            raise Forbidden("a web page of another site asks for this; open the address itself")
        if self.is_local and not is_own_host(request.host, self.hosts):
            raise Forbidden("the caller uses a foreign name for this host; use its address")

    def is_owner(self, request: Request) -> bool:
        """Whether a program of the user who runs the agent asks."""
        return is_own_host(request.host, self.hosts) and is_own_user(request.source)

    def is_opened(self, name: str) -> bool:
        """Whether every caller may read a name, with any tag. A content id is never opened."""
        name = name.partition("@")[0]
        is_below = (f"{name}/".startswith(f"{one.rstrip('/')}/") for one in self.opened)
        return parse_content_hex(name) is None and any(is_below)

    def may_read(self, request: Request, name: str) -> bool:
        return self.is_opened(name) or self.is_owner(request)
