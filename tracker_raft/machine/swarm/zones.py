"""Finds the peers of one zone in a swarm. It is an index for reads, which is neither stored nor in
the digest. Pure.

Fetching peers are in the order of their joins, so all trackers name the same first one. After a
snapshot was loaded, those in it are in the order of their names.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from itertools import chain, islice
from typing import Final

FIRST_PART: Final = 4
"""One in this many of the fetching peers on a page are the earliest of their zone."""


class Zones:
    """The leases of each zone, and its fetching peers for each content. It ignores peers without a
    zone."""

    def __init__(self) -> None:
        self._contents: dict[str, dict[str, Mapping[bytes, bool]]] = {}
        """By zone and peer: whether the peer has all of each of its contents."""
        self._fetching: dict[tuple[bytes, str], dict[str, None]] = {}

    def enter(self, zone: str, peer: str, contents: Mapping[bytes, bool]) -> None:
        """Add a peer. ``contents`` is that of its lease, and changes with it."""
        if zone:
            self._contents.setdefault(zone, {})[peer] = contents
            for content in [content for content, is_whole in contents.items() if not is_whole]:
                self.began(zone, peer, content)

    def leave(self, zone: str, peer: str) -> None:
        if zone:
            contents = self._contents[zone].pop(peer)
            for content in [content for content, is_whole in contents.items() if not is_whole]:
                self.ended(zone, peer, content)
            if not self._contents[zone]:
                del self._contents[zone]

    def began(self, zone: str, peer: str, content: bytes) -> None:
        if zone:
            self._fetching.setdefault((content, zone), {})[peer] = None

    def ended(self, zone: str, peer: str, content: bytes) -> None:
        if zone:
            del self._fetching[content, zone][peer]
            if not self._fetching[content, zone]:
                del self._fetching[content, zone]

    def size(self, zone: str) -> int:
        return len(self._contents.get(zone, ()))

    def only_peer(self, zone: str) -> str:
        """Return the peer of a zone that has exactly one, or else empty text."""
        return next(iter(self._contents[zone])) if self.size(zone) == 1 else ""

    def complete(self, zone: str, content: bytes, skip: int) -> Iterator[str]:
        """Iterate over the peers of a zone that have all of ``content``, rotated by ``skip``."""
        peers = rotated(self._contents.get(zone, {}).items(), skip)
        return (peer for peer, contents in peers if contents.get(content))

    def fetching(self, zone: str, content: bytes, skip: int, limit: int) -> list[str]:
        """Return up to ``limit`` fetching peers of a zone in their order: the earliest ones, and
        others that ``skip`` selects."""
        peers = self._fetching.get((content, zone), {})
        if len(peers) <= limit:
            return [*peers]
        first = -(-limit // FIRST_PART)
        start = first + skip % (len(peers) - limit + 1)
        return [*islice(peers, first), *islice(peers, start, start + limit - first)]


def rotated[T](items: Collection[T], skip: int) -> Iterator[T]:
    start = skip % len(items) if items else 0
    return chain(islice(items, start, None), islice(items, start))
