"""Remembers where a file that never changes is served.

The Hub counts each request for a file against a limit, and redirects to a signed address, which it
does not count. So all ranges go to that address until it fails, which is how its end shows.

An address may be signed only for the range that came with the request. So a server that is known to
redirect to another one is asked without the range.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING

from peer.origins.files import Interrupted, OriginError
from peer.origins.session import ForTarget, is_same_server
from peer.tasks import Cancel, Slots
from tracker_raft.support.system.cancel import interrupting

if TYPE_CHECKING:
    from urllib3 import BaseHTTPResponse as Reply


class KeptAddress:
    """Remembers the address that one file's URL redirects to, for one set of credentials. Any
    thread may use it."""

    def __init__(self) -> None:
        self.url = ""
        """The target of the redirect, or "" if none is known. It is a secret, as it may be
        signed."""
        self.is_direct = False
        """Whether the server sent the file without a redirect, so that each request counts against
        its limit."""
        self.replies = 0
        """The number of replies received for this file so far."""
        self._asking = Slots(1)
        self._leads_away = False

    def ranged(self, is_own: bool, wanted: dict[str, str]) -> dict[str, str]:
        """Return the headers that ask for a range, at the file's own URL or at the kept address."""
        return ForTarget(wanted) if is_own and self._leads_away else wanted

    @contextmanager
    def request(
        self, url: str, send: Callable[[str], AbstractContextManager[Reply]]
    ) -> Iterator[Reply]:
        """Yield the reply of ``send`` for the remembered address, or else for ``url``. Only errors
        for ``url`` are raised, so none reveals the signature."""
        with ExitStack() as ends:
            reply = self._reply(url, lambda at: ends.enter_context(send(at)))
            self.replies += 1
            yield reply

    def _reply(self, url: str, send: Callable[[str], Reply]) -> Reply:
        while True:
            if kept := self.url:
                with suppress(OriginError, Interrupted):
                    return send(kept)
            with ExitStack() as ends:
                if not self.is_direct:  # one reader asks for all
                    if not self._asking.acquire(interrupting() or Cancel()):
                        raise Interrupted("this peer stops reading")
                    ends.callback(self._asking.release)
                if self.url not in ("", kept):
                    continue
                self._leads_away |= bool(kept) and not is_same_server(url, kept)
                self.url = ""
                reply = send(url)
                self._leads_away = not is_same_server(url, reply.url or url)
                self.is_direct = reply.url == url
                self.url = "" if self.is_direct else reply.url or ""
                return reply
