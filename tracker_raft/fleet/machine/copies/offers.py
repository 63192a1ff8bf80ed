"""Offers a check to the many holders of a placed name, from cluster version 10 on. Pure.

The check applies to all of them from the entry that opens it, because they would otherwise switch
to their copies unread. Their rows in :mod:`.checks` follow in slices, in the order of peer ids.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice, takewhile
from typing import Final

from tracker_raft.fleet.machine.agents.table import AgentTable
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.fields import check_peer, split_reference

SLICE_HOLDERS: Final = 250
"""The most agents to which one entry offers a check."""


class Offers:
    """``concerns`` says whether a check of ``NAME@vN`` is meant for an agent."""

    def __init__(
        self, digest: Digest, agents: AgentTable, concerns: Callable[[str, str], bool]
    ) -> None:
        self._agents, self._concerns = agents, concerns
        self._reached = KeyedRows[str]("check_offers", digest)
        self._passed = KeyedRows[int]("check_offers_passed", digest)

    def __bool__(self) -> bool:
        return bool(self._reached)

    def begin(self, versioned: str, number: int) -> None:
        self._reached.put((versioned, number), "")

    def ahead(self, peer: str) -> Iterator[tuple[str, int]]:
        """Yield the checks that an agent owes before the slices reach it, the oldest first."""
        for _, (versioned, number, reached) in self._reached.after(None):
            is_owed = peer > reached and not self._passed.get(versioned, number, peer)
            if is_owed and self._concerns(versioned, peer):
                yield versioned, number

    def end_for(self, peer: str, versioned: str) -> None:
        """Record that an agent has passed before the slices reach it."""
        for found, number in [*self.ahead(peer)]:
            if found == versioned:
                self._passed.put((versioned, number, peer), 1)

    def next_slice(self) -> list[tuple[str, str, int]]:
        """Go on with the first offer. Return who owes it, as peer, ``NAME@vN`` and number."""
        key, (versioned, number, reached) = next(self._reached.after(None))
        peers = [one.peer for one in islice(self._agents.after(reached), SLICE_HOLDERS)]
        owing = [peer for peer in peers if (versioned, number) in self.ahead(peer)]
        last = peers[-1] if len(peers) == SLICE_HOLDERS else None
        passed = takewhile(lambda one: one[:2] == key, (at for at, _ in self._passed.after(key)))
        for one in [*takewhile(lambda one: last is None or one[2] <= last, passed)]:
            self._passed.put(one, None)
        self._reached.put(key, last)
        return [(peer, versioned, number) for peer in owing]

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``check_offers`` (NAME@vN, number, last peer reached) and
        ``check_offers_passed`` (NAME@vN, number, peer, 1)."""
        return self._reached.table(_check_offer), self._passed.table(_check_passed)


def _check_offer(versioned: str, number: int, peer: str) -> None:
    split_reference(versioned)
    row_checks.numbers(number)
    if peer != "":
        check_peer(peer)


def _check_passed(versioned: str, number: int, peer: str, one: int) -> None:
    _check_offer(versioned, number, peer)
    row_checks.numbers(one)
