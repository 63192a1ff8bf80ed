"""Which agents hold which contents, verified and synced to disk. Pure.

Rules
-----
* A *holder* is a live agent that reports its copies. Its rows end with its lease.
* Each change of a holder gives it a higher revision, and a report names the one that it builds on.
  Revisions are at least the logical time, so those of an earlier lease never fit.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Set
from itertools import filterfalse
from operator import itemgetter
from typing import Any, Final, NamedTuple

from sortedcontainers import SortedDict, SortedList

from tracker_raft.errors import NotFound
from tracker_raft.fleet.protocol.copies import READY_MARK_BYTES, ReportCopies
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.protocol.fields import check_peer

HELD_MAX: Final = 1_000_000
HELD_PER_AGENT_MAX: Final = 20_000
"""The most copies recorded for one agent. Beyond this or :data:`HELD_MAX`, only the copies that an
agent was chosen for count."""
_LAST: Final = b"\xff" * 33
"""A value that sorts after every content id."""
_NOBODY: Final[dict[str, None]] = {}


class Holder(NamedTuple):
    """The registration of a live agent that reports which copies it holds."""

    peer: str
    run: int
    revision: int
    has_reported: bool = False
    room_bytes: int = 0
    ready: bytes = b""

    def is_ready(self, mark: bytes) -> bool:
        at = self.ready.find(mark)
        while at > 0 and at % READY_MARK_BYTES:
            at = self.ready.find(mark, at + 1)
        return at >= 0


class HolderTable:
    """The agents that report their copies, and the contents that each one holds."""

    def __init__(self, digest: Digest) -> None:
        self._digest = digest
        self._holders: SortedDict[str, Holder] = SortedDict()
        self._copies: SortedList[tuple[str, bytes]] = SortedList()
        self._of: dict[bytes, dict[str, None]] = {}
        """The peer ids of the agents that hold each content."""
        self._counts: Counter[str] = Counter()
        self._ready: dict[bytes, set[str]] = {}
        self.mark_changes = 0
        """Counts the changes of ready marks, for caches."""

    def get(self, peer: str) -> Holder | None:
        holder: Holder | None = self._holders.get(peer)
        return holder

    def require(self, peer: str) -> Holder:
        """Return the registration of the agent ``peer``. Raises :class:`NotFound`."""
        if (holder := self.get(peer)) is None:
            raise NotFound(f"agent {peer!r} is not registered here")
        return holder

    def of(self, content: bytes) -> Set[str]:
        """The holders of a content."""
        return self._of.get(content, _NOBODY).keys()

    def unregistered(self, peers: Iterable[str]) -> set[str]:
        """Return those of ``peers`` that are no holders."""
        return {*filterfalse(self._holders.__contains__, peers)}

    def ready_for(self, mark: bytes) -> Set[str]:
        """The holders that report a ready mark."""
        return self._ready.get(mark, frozenset())

    def contents(self, peer: str, after: bytes = b"") -> Iterator[bytes]:
        """Yield the content ids after ``after`` that the agent ``peer`` holds, in order."""
        for _, content in self._copies.irange((peer, after), (peer, _LAST), (False, True)):
            yield content

    def is_full(self, peer: str) -> bool:
        return self._counts[peer] >= HELD_PER_AGENT_MAX or len(self._copies) >= HELD_MAX

    def put(self, holder: Holder) -> None:
        if (before := self.get(holder.peer)) is not None:
            self._digest.remove("holder", *before)
        self._holders[holder.peer] = holder
        self._digest.add("holder", *holder)
        self._mark(holder.peer, b"" if before is None else before.ready, holder.ready)

    def _mark(self, peer: str, before: bytes, after: bytes) -> None:
        if before == after:
            return
        self.mark_changes += 1
        old, new = marks_in(before), marks_in(after)
        for mark in old - new:
            self._ready[mark].remove(peer)
            if not self._ready[mark]:
                del self._ready[mark]
        for mark in new - old:
            self._ready.setdefault(mark, set()).add(peer)

    def revise(self, holder: Holder, now_ms: int) -> int:
        """Store ``holder`` with its next revision, and return that revision."""
        revision = max(holder.revision + 1, now_ms)
        self.put(holder._replace(revision=revision))
        return revision

    def drop(self, peer: str) -> None:
        """Remove the registration of the agent ``peer``, but keep the rows of its copies."""
        if (holder := self._holders.pop(peer, None)) is not None:
            self._digest.remove("holder", *holder)
            self._mark(peer, holder.ready, b"")

    def add(self, peer: str, content: bytes) -> None:
        if peer not in self.of(content):
            self._of.setdefault(content, {})[peer] = None
            self._copies.add((peer, content))
            self._counts[peer] += 1
            self._digest.add("copy", peer, content)

    def remove(self, peer: str, content: bytes) -> None:
        if peer in self.of(content):
            del self._of[content][peer]
            if not self._of[content]:
                del self._of[content]
            self._copies.remove((peer, content))
            self._counts[peer] -= 1
            if not self._counts[peer]:
                del self._counts[peer]
            self._digest.remove("copy", peer, content)

    def remove_all(self, peer: str) -> list[bytes]:
        """Remove the copies of an agent, and return their contents in order."""
        contents = [*self.contents(peer)] if self._counts.pop(peer, 0) else []
        first = self._copies.bisect_left((peer, b""))
        del self._copies[first : first + len(contents)]
        for content in contents:
            del self._of[content][peer]
            if not self._of[content]:
                del self._of[content]
            self._digest.remove("copy", peer, content)
        return contents

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``holders``, with the fields of :class:`Holder` by peer, and
        ``copies``, with (peer, content)."""
        holders = self._holders_after, row_checks.each(_check_holder), self._load_holders
        copies = self._copies_after, row_checks.each(_check_copy), self._load_copies
        return (
            Table("holders", "holder", itemgetter(1), *holders, None),
            Table("copies", "copy", itemgetter(1, 2), *copies, None),
        )

    def _holders_after(self, peer: str | None) -> Iterator[tuple[str, Row]]:
        for found in self._holders.irange(peer, inclusive=(False, True)):
            yield found, self._holders[found]

    def _copies_after(self, key: tuple[str, bytes] | None) -> Iterator[tuple[Row, Row]]:
        for found in self._copies.irange(key, inclusive=(False, True)):
            yield found, found

    def _load_holders(self, rows: Iterable[Any]) -> None:
        for row in rows:
            self.put(Holder(*row))

    def _load_copies(self, rows: Iterable[tuple[str, bytes]]) -> None:
        for peer, content in rows:
            if peer not in self._holders:
                raise ValueError("a copy without a holder")
            self.add(peer, content)


def marks_in(ready: bytes) -> set[bytes]:
    """Return the ready marks that an agent has reported as one string."""
    return {ready[at : at + READY_MARK_BYTES] for at in range(0, len(ready), READY_MARK_BYTES)}


def _check_holder(
    peer: str, run: int, revision: int, has_reported: bool, room_bytes: int, ready: bytes
) -> None:
    ReportCopies(peer, 0, (), (), room_bytes, ready)
    row_checks.numbers(run, revision)
    if type(has_reported) is not bool:
        raise ValueError("a holder that has neither reported nor not")


def _check_copy(peer: str, content: bytes) -> None:
    check_peer(peer)
    row_checks.content(content)
