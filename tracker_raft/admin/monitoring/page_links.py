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

from tracker_raft.identity.principal import Principal
from tracker_raft.support.structs import dataclass

TOP: Final = "link"
"""``/link`` makes one, and ``/link/SECRET/PATH`` shows ``/PATH``."""
VALID_S: Final = 12 * 3600
LINKS_MAX: Final = 256
"""Above it, the key with the most links loses its oldest one. So nobody displaces another's."""


@dataclass(slots=True)
class Caller:
    """Who asks, by what the certificate says."""

    principal: Principal | None
    certificate_ends_s: float
    tls_context: ssl.SSLContext | None

    @property
    def key(self) -> str:
        return "" if self.principal is None else self.principal.key


class PageLinks:
    """The links of one tracker."""

    def __init__(self) -> None:
        self._makers: dict[bytes, tuple[Caller, float]] = {}
        """With their ends. By the hash of the secret, so the time of a look-up reveals nothing."""

    def make(self, maker: Caller, now_s: float) -> str:
        """The path of a new link."""
        secret = secrets.token_urlsafe(24)
        self._makers[_hash(secret)] = maker, now_s + VALID_S
        if len(self._makers) > LINKS_MAX:
            keys = {link: one.key for link, (one, _) in self._makers.items()}
            ((most, _),) = Counter(keys.values()).most_common(1)
            del self._makers[next(link for link, key in keys.items() if key == most)]
        return f"/{TOP}/{secret}/"

    def maker_of(self, secret: str, now_s: float) -> Caller | None:
        """None: there is no such link, or it has ended. The caller checks the certificate."""
        maker, ends_s = self._makers.get(_hash(secret), (None, 0.0))
        return maker if now_s < ends_s else None


def _hash(secret: str) -> bytes:
    return hashlib.sha256(secret.encode("utf-8", "replace")).digest()
