"""Secret links to the live page.

A browser cannot show a user's Ed25519 certificate. So the user asks for a link with that
certificate, and the link counts as it for some hours. The secret is in the path and not in a
cookie, which a browser would also send to other ports of the host. A restart ends all links.
"""

from __future__ import annotations

import hashlib
import secrets
import ssl
from collections import Counter
from typing import Final

from msgspec import Struct

from tracker_raft.identity.principal import Principal

TOP: Final = "link"
"""The first path segment of secret links to the live page. ``/link`` makes a link, and
``/link/SECRET/PATH`` shows ``/PATH``."""
VALID_S: Final = 12 * 3600
LINKS_MAX: Final = 256
"""The most secret links to the live page. Above it, the key with the most links loses its oldest
one, so nobody displaces another's."""


class Caller(Struct):
    """The sender of an HTTP request, as its certificate identifies it."""

    principal: Principal | None
    certificate_ends_s: float
    tls_context: ssl.SSLContext | None

    @property
    def key(self) -> str:
        return "" if self.principal is None else self.principal.key


class PageLinks:
    """The secret links to the live page that one tracker has issued."""

    def __init__(self) -> None:
        self._makers: dict[bytes, tuple[Caller, float]] = {}
        """The maker and the expiry time of each link. The key is the hash of the secret, so the
        time of a look-up reveals nothing."""

    def make(self, maker: Caller, now_s: float) -> str:
        """Make a secret link that has the rights of ``maker``, and return its path."""
        secret = secrets.token_urlsafe(24)
        self._makers[_hash(secret)] = maker, now_s + VALID_S
        if len(self._makers) > LINKS_MAX:
            keys = {link: one.key for link, (one, _) in self._makers.items()}
            ((most, _),) = Counter(keys.values()).most_common(1)
            del self._makers[next(link for link, key in keys.items() if key == most)]
        return f"/{TOP}/{secret}/"

    def maker_of(self, secret: str, now_s: float) -> Caller | None:
        """Return who made the link with ``secret``, or None if it is unknown or has expired. The
        caller must check the maker's certificate."""
        maker, ends_s = self._makers.get(_hash(secret), (None, 0.0))
        return maker if now_s < ends_s else None


def _hash(secret: str) -> bytes:
    return hashlib.sha256(secret.encode("utf-8", "replace")).digest()
