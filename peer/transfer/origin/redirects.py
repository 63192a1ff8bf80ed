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
_DISTINCT: Final = re.compile(r"[0-9a-fA-F]{15}")
"""The ETags of object stores have this many digits in a row. A size or a file's time has fewer."""


def unsigned(url: str) -> str:
    """Return ``url`` without the parameters that object stores and CDNs sign anew each time."""
    path, _, query = url.partition("?")
    if not _SIGNED.search(query):
        return url
    return f"{path}?{'&'.join(one for one in query.split('&') if not _SIGNING.match(one))}"


def telling_path(url: str, target: str, version: str) -> str:
    """Return the path to which ``url`` must lead all hosts that share a download, or "" if the
    ``version`` suffices. Each host may get another server and query."""
    path = urlsplit(target).path
    return path if version and not _DISTINCT.search(version) and path != urlsplit(url).path else ""
