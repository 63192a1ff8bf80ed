"""Conditional GET and HEAD requests (RFC 9110, section 13). Pure.

Documents here have a strong entity tag and no modification date. So ``If-Modified-Since`` and
``If-Unmodified-Since`` are ignored, and a date in ``If-Range`` never matches.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import Enum, auto
from typing import Final

_TAG: Final = re.compile(r'(?:W/)?"[^"]*"')


class Outcome(Enum):
    PROCEED = auto()
    IGNORE_RANGE = auto()
    """The client has a part of another version: send the whole document."""
    NOT_MODIFIED = auto()
    """The client has the present version: send status 304."""
    FAILED = auto()
    """The client's precondition has failed: send status 412."""


def evaluate(headers: Mapping[str, str], tag: str) -> Outcome:
    """Decide how to answer a conditional request for a document that exists. ``headers`` are by
    lower-case name, with repeated ones joined by commas. ``tag`` is the document's strong entity
    tag, with its quotes."""
    if "if-match" in headers and not _lists(headers["if-match"], {tag}):
        return Outcome.FAILED
    if "if-none-match" in headers and _lists(headers["if-none-match"], {tag, f"W/{tag}"}):
        return Outcome.NOT_MODIFIED
    if headers.get("if-range", tag).strip() != tag:
        return Outcome.IGNORE_RANGE
    return Outcome.PROCEED


def _lists(header: str, tags: set[str]) -> bool:
    return header.strip() == "*" or not tags.isdisjoint(_TAG.findall(header))
