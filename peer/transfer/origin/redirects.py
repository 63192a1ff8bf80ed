"""Tells apart the files to which a redirect leads. Pure.

Web servers make an ETag of a file's size and time, so two files of one build can have the same.
So a version vouches for two replies only if their addresses have one :func:`selector`. A token that
is not listed here counts as part of the address, which costs time and never gives wrong bytes.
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
    r"\.(bin|safetensors|gguf|pth?|ckpt|onnx|h5|np[yz]|parquet|arrow|csv|jsonl|tar|t?gz|bz2|xz|zst"
    r"|zip|7z|whl|iso|img|qcow2)$",
    re.IGNORECASE,
)
"""The extensions of large files. Any other path may be a script, whose token selects the file."""


def unsigned(url: str) -> str:
    """Return ``url`` without the parameters that object stores and CDNs sign anew each time."""
    path, _, query = url.partition("?")
    if not _SIGNED.search(query):
        return url
    return f"{path}?{'&'.join(one for one in query.split('&') if not _SIGNING.match(one))}"


def selector(url: str) -> str:
    """Return what may select the file at ``url``. A token may, unless the path names a file."""
    _, server, path, query, _ = urlsplit(unsigned(url))
    if _FILE.search(path):
        query = "&".join(one for one in query.split("&") if not _TOKEN.match(one))
    return f"{server}{path}?{query}"
