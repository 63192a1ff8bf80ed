"""Tells apart the files to which a redirect leads. Pure.

Web servers make an ETag of a file's size and time, so two files of one build can have the same.
"""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import urlsplit

_SIGNED: Final = re.compile(r"(^|&)(x-amz-|x-goog-)?sig(nature)?=", re.IGNORECASE)
_SIGNING: Final = re.compile(
    r"(x-amz-.*?|x-goog-.*?|sig|signature|expires|policy|key-pair-id|\w*accesskeyid|jwt|sk?[te])=",
    re.IGNORECASE,
)
_TOKEN: Final = re.compile(
    r"(\w*token_*|hdnts|verify|auth_key|sign|hmac|md5|st|e|exp|expires)=", re.IGNORECASE
)
_FILE: Final = re.compile(
    r"\.(?!(php|aspx?|ashx|jsp|cgi|do|action|pl|py)$)\d?[a-z]\w*$", re.IGNORECASE
)
"""The extension of a file that is no server's script."""
_DISTINCT: Final = re.compile(r'[0-9a-f]{32}|^"?(0x)?[0-9a-f]{15,}"?$', re.IGNORECASE)
"""The ETag of an object store is a hash or one long stamp. A time and a size are two numbers."""


def unsigned(url: str) -> str:
    """Return ``url`` without the parameters that object stores and CDNs sign anew each time."""
    path, _, query = url.partition("?")
    if not _SIGNED.search(query):
        return url
    return f"{path}?{'&'.join(one for one in query.split('&') if not _SIGNING.match(one))}"


def telling_part(url: str, target: str, version: str) -> str:
    """Return the path and query to which ``url`` must lead each request of a download, or "" if the
    ``version`` suffices. The server and the signature may differ."""
    if not version or _DISTINCT.search(version):
        return ""
    return "" if selector(target) == selector(url) else selector(target)


def selector(url: str) -> str:
    """Return what may select the file at ``url``. A token may, unless the path names a file."""
    _, _, path, query, _ = urlsplit(unsigned(url))
    if _FILE.search(path):
        query = "&".join(one for one in query.split("&") if not _TOKEN.match(one))
    return f"{path}?{query}" if query else path
