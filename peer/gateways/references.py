"""Decodes the paths of the gateways. Pure.

A path names a content and a file in it, ``models/a@stable/config.json``. Names and paths both have
slashes, so without a tag there are several ways to divide them.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import parse_content_hex, split_reference

DIVISIONS_MAX: Final = 16
"""The most segments that a name without a tag may have if a file's path follows it."""


def divisions(text: str) -> Iterator[tuple[str, str]]:
    """Yield each way to split ``text`` into a name or content id, and the path of a file in it. The
    preferred one comes first: the one with a tag or version, then the longest name."""
    first, _, rest = text.partition("/")
    if parse_content_hex(first) is not None:
        yield first, rest
        return
    name, at, after = text.partition("@")
    if at:
        tag, _, path = after.partition("/")
        yield f"{name}@{tag}", path
    parts = text.split("/")
    for count in (len(parts), *range(min(len(parts) - 1, DIVISIONS_MAX), 0, -1)):
        name = "/".join(parts[:count])
        if "@" not in name:
            yield name, "/".join(parts[count:])


def meanings(text: str) -> dict[str, str]:
    """Map each valid name or id with which ``text`` may begin to the file path that follows it."""
    found = {}
    for name, path in divisions(text):
        with suppress(BadRequest):
            if parse_content_hex(name) is None:
                split_reference(name)
            found[name] = path
    return found
