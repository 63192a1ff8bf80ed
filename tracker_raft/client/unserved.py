"""Finds the contents that no peer has whole, for ``ls``, ``doctor`` and ``share``."""

from __future__ import annotations

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from tracker_raft.client.calls.names import NameCalls
from tracker_raft.protocol.operation import Level

CONTENTS_MAX: Final = 2_000
"""The most contents to pass to :func:`unserved`, which sends one request for each."""
AT_ONCE: Final = 8


def unserved(
    client: NameCalls,
    contents: Iterable[bytes],
    *,
    besides: str = "",
    level: Level = Level.SESSION,
    deadline_s: float | None = None,
) -> set[bytes]:
    """Return the ``contents`` that no peer has whole, not counting the peer ``besides``.
    ``deadline_s`` applies to each request. Errors of the trackers pass through."""
    found = without_seeder(client, contents, besides=besides, level=level, deadline_s=deadline_s)
    return set(found)


def without_seeder(
    client: NameCalls,
    contents: Iterable[bytes],
    *,
    besides: str = "",
    level: Level = Level.SESSION,
    deadline_s: float | None = None,
) -> dict[bytes, bool]:
    """Return the contents of :func:`unserved`, each with whether a peer has a part of it."""

    def copies(content: bytes) -> list[bool]:
        peers = client.peers(content, limit=2, level=level, deadline_s=deadline_s).peers
        return [one.complete for one in peers if one.peer != besides]

    asked = [*dict.fromkeys(contents)]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        answers = zip(asked, pool.map(copies, asked), strict=True)
        return {content: bool(whole) for content, whole in answers if not any(whole)}
