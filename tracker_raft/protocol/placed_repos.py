"""The names under which repositories of the Hugging Face Hub are placed. Pure.

``place hf://org/model`` binds such a name to a URL that no peer can open, and places it. So it is
assigned without ever being published, and the mirror of each agent fetches its files
(:mod:`peer.gateways.hub.preheat`).
"""

from __future__ import annotations

import hashlib
import re
from typing import Final
from urllib.parse import quote, unquote

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import check_name
from tracker_raft.protocol.hashed_files import MIRROR_NAMESPACE

SCHEME: Final = "hf://"
PREFIX: Final = f"{MIRROR_NAMESPACE}/repos/"
BOUND_TO: Final = "mirror://hub"
_REPO: Final = re.compile(r"\w[\w.-]*(?:/\w[\w.-]*){0,2}(?:@[^/@]+)?(?:/.+)?", re.ASCII)
_PAGE: Final = re.compile(
    r"https://(?:huggingface|hf)\.co/((?:datasets/|spaces/)?+[\w.-]+(?:/[\w.-]+)??)"
    r"(?:/(?:tree|blob|resolve)/([^/?#]+)([^?#]*))?/?(?:[?#].*)?",
    re.ASCII,
)


def from_browser(text: str) -> str:
    """The address of a page of the Hub as an ``hf://`` URL; any other text as it is."""
    if (page := _PAGE.fullmatch(text)) is None:
        return text
    repo, revision, path = page.groups("")
    at = "" if revision in ("", "main") else f"@{revision}"
    return f"{SCHEME}{repo}{at}{path.rstrip('/')}"


def repo_name(url: str) -> str:
    """The name for ``hf://[datasets/]ORG/NAME[@REVISION][/PATH]``. Raises :class:`BadRequest`."""
    rest = url.removeprefix(SCHEME).rstrip("/")
    if not _REPO.fullmatch(rest):
        raise BadRequest(f"{url!r}: expected hf://[datasets/]ORG/NAME[@REVISION][/PATH]")
    return check_name(PREFIX + quote(rest))


def is_repo(name: str) -> bool:
    return name.startswith(PREFIX)


def repo_url(name: str) -> str:
    """The URL of such a name; any other name as it is."""
    return SCHEME + unquote(name.removeprefix(PREFIX)) if is_repo(name) else name


def mark_of(name: str) -> bytes:
    """Stands for the content id in agents' reports."""
    return hashlib.sha256(f"placed\0{name}".encode()).digest()
