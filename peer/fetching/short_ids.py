"""Finds the content whose id begins with some digits, as ``ls`` prints them.

The trackers have no index for that, so their names are listed, up to a limit.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from peer.trackers import Trackers
from tracker_raft.errors import BadRequest, NotFound
from tracker_raft.support.values import hex_digits

SHOWN_CHARS: Final = 16
"""The number of digits of a content id that ``ls`` prints, and the fewest that are accepted. With
fewer, somebody could craft a content whose id matches."""
NAMES_MAX: Final = 10_000
HISTORIES_MAX: Final = 500
"""The most names whose older versions are searched for a short id. Each takes a call."""


class TooManyNames(NotFound):
    """The search for a short content id was given up, because the cluster has too many names. A
    repeat does not help, but the whole id does."""


def digits_of(text: str) -> str | None:
    """Return the hexadecimal digits if the name ``text`` may also be a content id: shortened, in
    upper case, or after ``sha256:``. Otherwise return None."""
    digits = hex_digits(text)
    return digits if digits is not None and len(digits) >= SHOWN_CHARS else None


def published(trackers: Trackers, deadline_s: float | None) -> Iterator[bytes]:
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
    """Return the single content that ``text`` may mean, or None if ``contents`` is empty. Raises
    :class:`BadRequest` if there are several."""
    if len(contents) > 1:
        ids = " or ".join(sorted(content.hex() for content in contents))
        raise BadRequest(f"{text} is ambiguous: it may mean {ids}; give one. Nothing was fetched")
    return next(iter(contents), None)
