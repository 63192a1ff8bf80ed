"""The spelling of origins' URLs. The trackers store them in ASCII, with percent-encoding."""

from __future__ import annotations

import string
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import quote, unquote, urlsplit

from peer.origins.files import OriginFile, OriginRefused
from tracker_raft.support.join_scheme import check_no_join_token

WEB: Final = ("http://", "https://")


def encoded_url(typed: str) -> str:
    """Return a URL in the ASCII form that the trackers store. Printable ASCII stays unchanged.

    In a path or key with spaces or other characters, ``%`` stands for itself too. HTTP keeps its
    escapes, as in a browser.
    """
    check_no_join_token(typed)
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
    """Return the URL with its path percent-decoded, as the storage knows it."""
    scheme, between, rest = url.partition("://")
    host, slash, path = rest.partition("/")
    return scheme + between + host + slash + unquote(path)


def in_either_spelling(
    url: str, describe: Callable[[str], Sequence[OriginFile]]
) -> Sequence[OriginFile]:
    """List the files at the percent-decoded URL. If there are none, try the URL as it stands,
    because a key may itself contain ``%20``, and the tools of object stores print it so."""
    decoded = decoded_url(url)
    try:
        return describe(decoded)
    except OriginRefused:
        if decoded == url:
            raise
    return describe(url)


def names_a_folder(url: str) -> bool:
    return url.startswith(WEB) and urlsplit(url).path[-1:] in ("", "/")
