"""Finds the contents that no peer has whole, for ``ls``, ``doctor`` and ``share``."""

from __future__ import annotations

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.protocol import commands

CONTENTS_MAX: Final = 2_000
"""The most contents to pass to :func:`unserved`, which sends one request for each."""
AT_ONCE: Final = 8


def unserved(
    client: TrackerClient,
    contents: Iterable[bytes],
    *,
    besides: str = "",
    level: commands.Level = commands.Level.SESSION,
    deadline_s: float | None = None,
) -> set[bytes]:
    """Return the ``contents`` that no peer has whole, not counting the peer ``besides``.
    ``deadline_s`` applies to each request. Errors of the trackers pass through."""

    def is_served(content: bytes) -> bool:
        peers = client.peers(content, limit=2, level=level, deadline_s=deadline_s).peers
        return any(one.complete and one.peer != besides for one in peers)

    asked = [*dict.fromkeys(contents)]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        answers = zip(asked, pool.map(is_served, asked), strict=True)
        return {content for content, served in answers if not served}
