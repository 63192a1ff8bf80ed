"""Tells apart the files to which a redirect leads. Pure.

Web servers make an ETag of a file's size and time, so two files of one build can have the same.
So a version vouches for two replies only if their addresses have one :func:`selector`. A token that
is not listed here counts as part of the address, which costs time and never gives wrong bytes.
"""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import urlsplit

_SIGNED: Final = re.compile(r"(x-(amz|goog|oss)-|q-)?sig(nature)?=", re.IGNORECASE)
_SIGNING: Final = re.compile(
    r"(x-(amz|goog)-.*?|q-(ak|sign-time|key-time|signature)|x-cos-security-token"
    r"|x-oss-(date|expires|credential|access-key-id|security-token|signature)|sig"
    r"|signature|expires|policy|key-pair-id|\w*accesskeyid|security-token|jwt|sk?[te])=",
    re.IGNORECASE,
)
"""What changes with each signature or temporary key. Tencent COS uses ``q-`` and ``x-cos-``, and
Alibaba OSS ``x-oss-``. Their other parameters, such as ``x-oss-process``, may change the bytes."""
_TOKEN: Final = re.compile(
    r"(\w*token_*|hdnts|verify|auth_key|authorization|sign|hmac|md5|st|e|exp|expires)=",
    re.IGNORECASE,
)
_FILE: Final = re.compile(
    r"\.(bin|safetensors|gguf|pth?|ckpt|onnx|h5|np[yz]|parquet|arrow|csv|jsonl|tar|t?gz|bz2|xz|zst"
    r"|zip|7z|whl|iso|img|qcow2)$|/lfs-objects(/?[0-9a-f]){64}$",
    re.IGNORECASE,
)
"""The extension of a large file, or its hash at ModelScope. Any other path may be a script, whose
token selects the file."""


def selector(url: str) -> str:
    """Return what may select the file at ``url``. A signature does not, nor does the order of
    different parameters. A token may, unless the path names a file."""
    _, server, path, query, _ = urlsplit(url)
    pairs = sorted(query.split("&"), key=lambda one: one.partition("=")[0])
    if any(map(_SIGNED.match, pairs)):
        pairs = [one for one in pairs if not _SIGNING.match(one)]
    if _FILE.search(path):
        pairs = [one for one in pairs if not _TOKEN.match(one)]
    return f"{server}{path}?{'&'.join(pairs)}"
