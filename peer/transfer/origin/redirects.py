"""Tells apart the files to which a redirect leads. Pure.

Web servers make an ETag of a file's size and time, so two files of one build can have the same.
"""

from __future__ import annotations

import re
from posixpath import basename
from typing import Final
from urllib.parse import urlsplit

_SIGNED: Final = re.compile(r"(^|&)(x-amz-|x-goog-)?sig(nature)?=", re.IGNORECASE)
_SIGNING: Final = re.compile(
    r"(x-amz-.*?|x-goog-.*?|sig|signature|expires|policy|key-pair-id|\w*accesskeyid|jwt|sk?[te])=",
    re.IGNORECASE,
)
_TOKEN: Final = re.compile(r"(token|md5|expires)=", re.IGNORECASE)
_DISTINCT: Final = re.compile(r"[0-9a-fA-F]{32}|0x[0-9A-F]{15}")
"""The ETags of object stores: a hash, or Azure's stamp. A time in nanoseconds has 16 digits."""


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
    name = basename(urlsplit(url).path)
    part = _selector(target, name)
    return "" if part == _selector(url, name) else part


def _selector(url: str, name: str) -> str:
    """Return what may select the file at ``url``. A token may, unless the path ends in ``name``."""
    _, _, path, query, _ = urlsplit(unsigned(url))
    if "." in name and basename(path) == name:
        query = "&".join(one for one in query.split("&") if not _TOKEN.match(one))
    return f"{path}?{query}" if query else path
