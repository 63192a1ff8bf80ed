"""Finds the next segments of the names that start with a text, in a few pages. Pure.

A shell inserts whatever all offers begin with. The first names of a long listing have more in
common than all of them do. So once there are enough offers, further pages only look for names that
begin differently.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from itertools import takewhile
from typing import Final

from tracker_raft.errors import Unavailable
from tracker_raft.protocol.fields import NAME_BYTES_MAX

PAGE: Final = 100
"""The number of names in a page, and the number of offers that is enough."""
PAGES_MAX: Final = 32
_LAST_CHARACTER: Final = "\U0010ffff"


def segment_of(typed: str, name: str) -> str:
    """Return ``name`` up to and including its first ``/`` after ``typed``, or all of it."""
    return name[: name.find("/", len(typed)) + 1] or name


def next_segments(typed: str, page: Callable[[str], tuple[list[str], bool]]) -> set[str]:
    """Return the offers for ``typed``. ``page`` lists the names with that prefix after a given one,
    and says whether there are more. It raises :class:`Unavailable` when the time is over."""
    found: set[str] = set()
    after = ""
    with suppress(Unavailable):
        for number in range(PAGES_MAX):
            names, more = page(after)
            found.update(segment_of(typed, one) for one in names)
            if not more or not names:
                return found
            if len(found) < PAGE and number < PAGES_MAX // 2:
                last = segment_of(typed, names[-1])
                skipped = last if last.endswith("/") else ""
            elif (skipped := _common_start(found)) == typed:
                return found
            after = max(names[-1], _beyond(skipped))
    # Unread names may begin differently. As one more offer, the typed text stops the shell there.
    return found | {typed} if found else found


def _common_start(texts: set[str]) -> str:
    pairs = zip(min(texts), max(texts), strict=False)
    return "".join(one for one, _ in takewhile(lambda pair: pair[0] == pair[1], pairs))


def _beyond(start: str) -> str:
    """Return a cursor after the names that begin with ``start``. It is empty if there is none."""
    cursor = start + _LAST_CHARACTER
    return cursor if start and len(cursor.encode()) <= NAME_BYTES_MAX else ""
