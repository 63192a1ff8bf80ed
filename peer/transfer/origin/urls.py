"""The spelling of origins' URLs. The trackers store them in ASCII, with percent-encoding."""

from __future__ import annotations

import string
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import quote, unquote

from peer.transfer.origin.files import OriginFile, OriginRefused

WEB: Final = ("http://", "https://")


def encoded_url(typed: str) -> str:
    """A URL as the trackers store it. One in printable ASCII is that already.

    In a path or key with spaces or other characters, ``%`` stands for itself too. HTTP keeps its
    escapes, as in a browser.
    """
    if all("!" <= character <= "~" for character in typed):
        return typed
    safe = string.punctuation if typed.startswith(WEB) else string.punctuation.replace("%", "")
    scheme, between, rest = typed.partition("://")
    host, slash, path = rest.partition("/")
    if typed.startswith(WEB):
        with suppress(UnicodeError):  # then it is refused as it is
            host = host.encode("idna").decode()
    return scheme + between + host + slash + quote(path, safe, errors="surrogateescape")


def decoded_url(url: str) -> str:
    """The URL with its path as the storage knows it."""
    scheme, between, rest = url.partition("://")
    host, slash, path = rest.partition("/")
    return scheme + between + host + slash + unquote(path)


def in_either_spelling(
    url: str, describe: Callable[[str], Sequence[OriginFile]]
) -> Sequence[OriginFile]:
    """The files at the decoded URL; if there are none, those at a key with ``%20`` in it as it
    stands, which is how the tools of object stores print it."""
    decoded = decoded_url(url)
    try:
        return describe(decoded)
    except OriginRefused:
        if decoded == url:
            raise
    return describe(url)
