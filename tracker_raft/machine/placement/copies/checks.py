"""Has each holder hash its copy again before a push counts it, from cluster version 9 on. Pure.

A stored file can rot unnoticed, and a push is the last moment at which its publisher can repair it.
So a push opens a *check* of its version, with a number that no earlier check had. The chosen agents
get the version as an assignment until they report that number. Agents before release 0.8.0 cannot
check; their copies count, and the push says so.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import takewhile

from tracker_raft.machine.placement.copies.conditions import check_peer_and_number
from tracker_raft.machine.placement.copies.demands import KEPT, Demand, DemandTable
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.copies import ReportCopies
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.inherited import inherited_runs


class Checks:
    def __init__(self, digest: Digest, demands: DemandTable, wake: Callable[[str], None]) -> None:
        self._open = KeyedRows[int]("checks", digest)
        self._passed = KeyedRows[int]("checks_passed", digest)
        self._able = KeyedRows[int]("checkers", digest)
        self._inherited = KeyedRows[str]("inherited", digest)
        self._demands, self._wake = demands, wake

    def open(self, demand: Demand, number: int, inherited: str) -> None:
        if self.number(demand.name) and self._inherited.get(demand.name) != inherited:
            inherited = ""  # two pushes share this check, and have supplied different files
        self.close(demand.name)
        self._open.put((demand.name,), number)
        self._inherited.put((demand.name,), inherited or None)

    def close(self, versioned: str) -> None:
        """End the check of a version, and forget the version if it is no longer kept."""
        self._open.put((versioned,), None)
        keys = (key for key, _ in self._passed.after((versioned,)))
        for key in [*takewhile(lambda key: key[0] == versioned, keys)]:
            self._passed.put(key, None)
        if (versioned, KEPT) not in self._demands.all:
            self._inherited.put((versioned,), None)

    def report(self, said: ReportCopies) -> list[Demand]:
        """Record the checks that an agent has passed, and return their demands."""
        if said.can_check and not self.is_able(said.peer):
            self._wake(said.peer)
        self.set_able(said.peer, is_able=said.can_check)
        passed = [
            demand
            for content, number in said.checked
            for demand in self._demands.of_content(content)
            if demand.is_kept and said.peer in demand.chosen and self.number(demand.name) == number
        ]
        for demand in passed:
            self._passed.put((demand.name, said.peer), 1)
            self._wake(said.peer)
        return passed

    def set_able(self, peer: str, *, is_able: bool) -> None:
        self._able.put((peer,), 1 if is_able else None)

    def is_able(self, peer: str) -> bool:
        return bool(self._able.get(peer))

    def number(self, versioned: str) -> int:
        """Return the number of a version's open check, or 0."""
        return self._open.get(versioned) or 0

    def owes(self, demand: Demand, peer: str) -> bool:
        is_asked = demand.is_kept and bool(self.number(demand.name)) and self.is_able(peer)
        return is_asked and not self._passed.get(demand.name, peer)

    def confirmed(self, demand: Demand) -> list[str]:
        """Return the chosen agents that hold the version, and owe no check."""
        return [peer for peer in demand.holding if not self.owes(demand, peer)]

    def owed_by(self, peer: str) -> Iterator[Demand]:
        """Yield the versions that an agent holds, and has yet to check."""
        for (versioned,), _ in self._open.after(None):
            demand = self._demands.all.get((versioned, KEPT))
            if demand is not None and peer in demand.holding and self.owes(demand, peer):
                yield demand

    def inherited(self, content: bytes) -> str:
        """Return the files of a content that no push of it has supplied."""
        kept = (one for one in self._demands.of_content(content) if one.is_kept)
        texts = {self._inherited.get(one.name) or "" for one in kept}
        return texts.pop() if len(texts) == 1 else ""

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``checks`` (NAME@vN, number), ``checks_passed`` (NAME@vN,
        peer, 1), ``checkers`` (peer, 1) and ``inherited`` (NAME@vN, runs)."""
        return (
            self._open.table(_check_open),
            self._passed.table(_check_passed),
            self._able.table(check_peer_and_number),
            self._inherited.table(_check_inherited),
        )


def _check_open(versioned: str, number: int) -> None:
    split_reference(versioned)
    row_checks.numbers(number)


def _check_passed(versioned: str, peer: str, one: int) -> None:
    split_reference(versioned)
    check_peer_and_number(peer, one)


def _check_inherited(versioned: str, runs: str) -> None:
    split_reference(versioned)
    inherited_runs(runs)
