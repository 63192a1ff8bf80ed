"""Finds the content whose id begins with some digits, as ``ls`` prints them.

The trackers have no index for that, so their names are listed, up to a limit.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from tracker_raft.client import TrackerClient
from tracker_raft.errors import BadRequest, NotFound
from tracker_raft.support.values import hex_digits

SHOWN_CHARS: Final = 16
"""What ``ls`` prints. A content whose id begins with fewer given digits can be made."""
NAMES_MAX: Final = 10_000
HISTORIES_MAX: Final = 500
"""Names whose older versions are searched. Each takes a call."""


class TooManyNames(NotFound):
    """The search was given up."""


def digits_of(text: str) -> str | None:
    """The digits of the id that ``text`` may mean, although it is a valid name: too few of them, in
    upper case, or after ``sha256:``."""
    digits = hex_digits(text)
    return digits if digits is not None and len(digits) >= SHOWN_CHARS else None


def published(trackers: TrackerClient, deadline_s: float | None) -> Iterator[bytes]:
    """The content of each version that the caller may read. Raises :class:`TooManyNames`."""
    longer = []
    for count, record in enumerate(trackers.files(deadline_s=deadline_s), 1):
        yield record.content
        if record.version > 1:
            longer.append(record.name)
        if count > NAMES_MAX or len(longer) > HISTORIES_MAX:
            raise TooManyNames(
                "no such name, and the cluster has too many to search for a short id; give all 64 "
                "digits, which 'ls --json' prints"
            )
    for name in longer:
        try:
            yield from (one.content for one in trackers.versions(name, deadline_s=deadline_s))
        except NotFound:
            continue  # it was removed meanwhile


def only(text: str, contents: Collection[bytes]) -> bytes | None:
    """The one among the ``contents`` that ``text`` may mean. Raises :class:`BadRequest`."""
    if len(contents) > 1:
        ids = " or ".join(sorted(content.hex() for content in contents))
        raise BadRequest(f"{text} is ambiguous: it may mean {ids}; give one. Nothing was fetched")
    return next(iter(contents), None)
