"""A registry answers 401 with a challenge, which names the realm that issues its tokens. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import urlencode, urlsplit

from peer.origins.files import OriginError

LIFE_MIN_S: Final = 60
"""The shortest lifetime of a token, by the specification. It is also the default."""
LIFE_MAX_S: Final = 3600
_PART: Final = re.compile(r'([^\s,="]+)(?:\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,]*)))?')
_TOKEN: Final = re.compile("[!-~]+")


def challenges_in(header: str) -> dict[str, dict[str, str]]:
    """Return the parameters of each scheme in a ``WWW-Authenticate`` header, with names in lower
    case."""
    found: dict[str, dict[str, str]] = {}
    parameters: dict[str, str] = {}
    for part in _PART.finditer(header):
        name, quoted, bare = part.groups()
        if quoted is None and bare is None:
            found.setdefault(name.lower(), parameters := {})
        else:
            parameters[name.lower()] = bare or re.sub(r"\\(.)", r"\1", quoted or "")
    return found


def realm_of(challenge: Mapping[str, str], registry: str, *, is_plain: bool) -> str:
    """Return the URL that issues tokens. It needs TLS unless the registry ``is_plain``. Raises
    :class:`OriginError`."""
    realm = challenge.get("realm", "").partition("#")[0]
    try:
        parts = urlsplit(realm)
        is_valid = _TOKEN.fullmatch(realm) and parts.hostname and "@" not in parts.netloc
    except ValueError:
        is_valid = False
    if not is_valid or parts.scheme not in ("https", "http" if is_plain else "https"):
        raise OriginError(
            f"{registry} names no https:// address as the realm of its tokens; nothing was read. "
            f"Correct the realm in the settings of the registry"
        )
    return realm


def token_query(challenge: Mapping[str, str], repository: str) -> str:
    """Return the query that asks for the rights in a challenge, by default for those to pull."""
    scopes = challenge.get("scope", "").split() or [f"repository:{repository}:pull"]
    service = [("service", challenge["service"])] if challenge.get("service") else []
    return urlencode([*service, *(("scope", one) for one in scopes)])


def token_in(reply: bytes, realm: str) -> tuple[str, float]:
    """Return the token in the reply of a realm, and its life in seconds. Raises
    :class:`OriginError`."""
    try:
        fields = json.loads(reply)
        token, life_s = fields.get("token") or fields["access_token"], fields.get("expires_in")
        if _TOKEN.fullmatch(token):
            life_s = life_s if isinstance(life_s, int) else LIFE_MIN_S
            return token, min(max(life_s, LIFE_MIN_S), LIFE_MAX_S)
    except AttributeError, KeyError, TypeError, ValueError, RecursionError:
        pass
    raise OriginError(f"{realm} answers without a token. Check the realm of the registry")
