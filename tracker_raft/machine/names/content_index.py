"""Finds the names under which a content id is published. Pure.

Most contents have one name, kept in a dict. Further names are in one sorted list of
``content + name`` for the whole registry, which needs no list per content and keeps the names of a
content in order.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Sequence

from sortedcontainers import SortedList

from tracker_raft.machine.wide_dict import WideDict, set_each_default
from tracker_raft.protocol.fields import CONTENT_ID_BYTES


class ContentIndex:
    """An index from a content id to all names that have this content."""

    def __init__(self) -> None:
        self._one: WideDict[bytes, str] = WideDict()
        """One name of each content. Which one depends on the order of operations and is not
        observable."""
        self._more: SortedList[bytes] = SortedList()
        """``content + name`` for each name of a content beyond the one in ``_one``, sorted."""

    def add(self, content: bytes, name: str) -> None:
        if self._one.setdefault(content, name) != name:
            self._more.add(content + name.encode())

    def add_many(self, contents: Sequence[bytes], names: Sequence[str]) -> None:
        """Add each pair of content and name to the index."""
        found = set_each_default(self._one.homes(contents), contents, names)
        if found != [*names]:  # another name had one of them
            for content, name, holder in zip(contents, names, found, strict=True):
                if holder != name:
                    self._more.add(content + name.encode())

    def remove(self, content: bytes, name: str) -> bool:
        """Remove a pair; returns True if the content has no name left."""
        if self._one[content] != name:
            self._more.remove(content + name.encode())
            return False
        del self._one[content]
        for key in self._more.irange(content, content + b"\xff"):
            self._more.remove(key)
            self._one[content] = key[CONTENT_ID_BYTES:].decode()
            return False
        return True

    def names_of(self, content: bytes) -> Iterator[str]:
        """The names of ``content`` in order."""
        one = self._one.get(content)
        if one is not None:
            keys = self._more.irange(content, content + b"\xff")
            yield from heapq.merge((one,), (key[CONTENT_ID_BYTES:].decode() for key in keys))
