"""Decides which contents leave the store. Pure.

Bases go first, then what was used longest ago. A content that would free nothing, because others
have the same files, stays. So does one that the cluster needs, or of which the trackers cannot be
asked.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple, Protocol

from tracker_raft.errors import P2PError
from tracker_raft.support.structs import dataclass

FileSizes = Mapping[bytes, int]
"""The different files of a content (:mod:`peer.store.files`), with their sizes."""


@dataclass(frozen=True, slots=True)
class Holding:
    """What takes space: a stored content, or one that is being fetched."""

    content: bytes
    files: FileSizes
    used_s: float
    kept: bool
    """Pinned, placed here, or in use."""
    whole: bool = True
    """All of its files are here."""
    damaged: bool = False
    """It was whole once."""
    base: bool = False
    """It only makes the next push smaller."""

    @property
    def needs_consent(self) -> bool:
        """Whether it may hold the last good pieces of a version."""
        return self.whole or self.damaged


class Total:
    """Bytes of all different files of some contents."""

    def __init__(self) -> None:
        self.bytes = 0
        self._users: Counter[bytes] = Counter()

    def add(self, files: FileSizes) -> None:
        for key, size in files.items():
            self.bytes += 0 if self._users[key] else size
            self._users[key] += 1

    def remove(self, files: FileSizes) -> None:
        for key, size in files.items():
            self._users[key] -= 1
            if not self._users[key]:
                self.bytes -= size
                del self._users[key]

    def __contains__(self, key: bytes) -> bool:
        return key in self._users


def bytes_of(contents: Iterable[FileSizes]) -> int:
    """What these contents take together."""
    total = Total()
    for files in contents:
        total.add(files)
    return total.bytes


def to_evict(holdings: Iterable[Holding], new: FileSizes, limit_bytes: int) -> list[Holding] | None:
    """What must go so that the rest and ``new`` take at most ``limit_bytes``: what was used longest
    ago, and no more than necessary. None if that is impossible."""
    holdings = list(holdings)
    total = Total()
    total.add(new)
    for holding in holdings:
        total.add(holding.files)
    gone: list[Holding] = []
    for holding in sorted(holdings, key=lambda one: (not one.base, one.used_s, one.content)):
        if total.bytes <= limit_bytes:
            break
        if not holding.kept:
            total.remove(holding.files)
            gone.append(holding)
    if total.bytes > limit_bytes:
        return None
    going: list[Holding] = []
    for holding in reversed(gone):  # some may have freed nothing, or too little to matter
        total.add(holding.files)
        if total.bytes > limit_bytes:
            total.remove(holding.files)
            going.append(holding)
    return going[::-1]


@dataclass(frozen=True, slots=True)
class Space:
    """What all files of a store together may take."""

    disk_bytes: int
    limit_bytes: int | None = None
    spare_bytes: int = 0
    """Of the disk, left to others if possible."""

    @property
    def bytes_max(self) -> int:
        return min(
            self.disk_bytes, self.disk_bytes if self.limit_bytes is None else self.limit_bytes
        )


def to_free(
    holdings: Sequence[Holding], new: FileSizes, space: Space, linked: FileSizes
) -> list[Holding] | None:
    """As :func:`to_evict`. ``linked``: files with a hard link outside the store. Removing them
    frees no disk, so that is done only for the limit, and only if nothing else helps."""
    with_links = [*holdings, Holding(b"", linked, 0.0, kept=True)]
    for wanted in (space.bytes_max - space.spare_bytes, space.bytes_max):
        if (going := to_evict(with_links, new, wanted)) is not None:
            return going
    going = to_evict(with_links, new, space.disk_bytes)
    if going is None or space.limit_bytes is None:
        return None
    gone = {one.content for one in going}
    more = to_evict([one for one in holdings if one.content not in gone], new, space.limit_bytes)
    return None if more is None else going + more


def to_collect(holdings: Sequence[Holding], space: Space, linked: FileSizes) -> list[Holding]:
    """As :func:`to_free` with nothing new. If too much is kept for that, all else goes."""
    going = to_free(holdings, {}, space, linked)
    if going is None:
        going = to_evict(holdings, {}, bytes_of(one.files for one in holdings if one.kept))
    return going or []


class CopyGuard(Protocol):
    """Knows which copies the cluster needs. Its methods raise :class:`P2PError`, and must not
    change the store."""

    def needed(self) -> Collection[bytes]:
        """Contents that :meth:`release` would refuse now; it may refuse others too."""

    def release(self, contents: Collection[bytes]) -> Collection[bytes]:
        """Returns those that must stay. The others must not be counted on any more."""


class Consent(NamedTuple):
    going: list[Holding] | None
    """None: there is no room."""
    needed: frozenset[bytes] = frozenset()
    """What stays for the cluster."""
    problem: P2PError | None = None
    """Why the guard did not answer."""


def with_consent(
    holdings: Sequence[Holding],
    plan: Callable[[Sequence[Holding]], list[Holding] | None],
    guard: CopyGuard | None,
) -> Consent:
    """What ``plan`` evicts of the contents that ``guard`` releases. One that was never whole
    needs no consent."""
    needed, released, problem = set[bytes](), set[bytes](), None
    while True:
        going = plan(
            [replace(one, kept=True) if one.content in needed else one for one in holdings]
        )
        asked = {one.content for one in going or () if one.needs_consent} - released
        if guard is None or not asked:
            return Consent(going, frozenset(needed), problem)
        try:
            refused = asked.intersection(guard.release(asked))
            released |= asked - refused
            if refused and not needed:  # else each of thousands would take a request
                refused.update(guard.needed())
        except P2PError as error:
            refused, problem = {one.content for one in holdings if one.needs_consent}, error
        needed |= refused - released
