"""Has each holder hash its copy again before a push counts it, from cluster version 9 on. Pure.

A stored file can rot unnoticed, and a push is the last moment at which its publisher can repair it.
So a push opens a *check* of its version, with a number that no earlier check had. The chosen agents
get the version as an assignment until they report that number. Agents before release 0.8.0 cannot
check; their copies count, and the push says so.

Other holders on which the name is placed get the check too, because they would switch to their
copies unread. The push does not wait for them, and they repair from the chosen agents.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from itertools import takewhile

from tracker_raft.fleet.machine.agents.table import AgentTable
from tracker_raft.fleet.machine.copies import offers
from tracker_raft.fleet.machine.copies.conditions import check_peer_and_number
from tracker_raft.fleet.machine.copies.demands import KEPT, Demand, DemandTable
from tracker_raft.fleet.protocol.copies import ReportCopies
from tracker_raft.fleet.protocol.inherited import inherited_runs
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.fields import split_reference
from tracker_raft.versions import Features


class Checks:
    """``is_placed_on`` says whether a placement of a name selects an agent."""

    def __init__(
        self,
        digest: Digest,
        features: Features,
        agents: AgentTable,
        demands: DemandTable,
        is_placed_on: Callable[[str, str], bool],
        wake: Callable[[str], None],
    ) -> None:
        self._open = KeyedRows[int]("checks", digest)
        self._passed = KeyedRows[int]("checks_passed", digest)
        self._others = KeyedRows[int]("checks_of_others", digest)
        self._able = KeyedRows[int]("checkers", digest)
        self._inherited = KeyedRows[str]("inherited", digest)
        self._offers = offers.Offers(digest, agents, self._concerns)
        self._features, self._is_placed_on = features, is_placed_on
        self._demands, self._wake = demands, wake

    def open(self, demand: Demand, number: int, inherited: str, holders: Collection[str]) -> None:
        if self.number(demand.name) and self._inherited.get(demand.name) != inherited:
            inherited = ""  # two pushes share this check, and have supplied different files
        self._close(demand.name)
        self._open.put((demand.name,), number)
        self._inherited.put((demand.name,), inherited or None)
        if self._features.bounded_entries and len(holders) > offers.SLICE_HOLDERS:
            self._offers.begin(demand.name, number)
            for peer in holders:
                self._wake(peer)
            return
        for peer in sorted(one for one in holders if self._concerns(demand.name, one)):
            self._others.put((peer, demand.name), number)
            self._wake(peer)

    def _concerns(self, versioned: str, peer: str) -> bool:
        """Whether an agent can check a version, and would otherwise switch to its copy unread."""
        demand = self._demands.all.get((versioned, KEPT))
        if demand is None or not self._demands.counts(peer, demand.content):
            return False
        return self.is_able(peer) and self._is_placed_on(versioned.partition("@")[0], peer)

    @property
    def due_ms(self) -> int | None:
        return 0 if self._offers else None

    def end_entry(self) -> None:
        for peer, versioned, number in self._offers.next_slice() if self._offers else ():
            self._others.put((peer, versioned), number)

    def settle(self, versioned: str) -> None:
        """End the check of a version if its chosen agents have passed, or if it is no longer kept.
        Nothing else ends a check, because several pushes may wait for it."""
        demand = self._demands.all.get((versioned, KEPT))
        if demand is None or len(self.confirmed(demand)) >= max(len(demand.chosen), demand.least):
            self._close(versioned)

    def _close(self, versioned: str) -> None:
        self._open.put((versioned,), None)
        keys = (key for key, _ in self._passed.after((versioned,)))
        for key in [*takewhile(lambda key: key[0] == versioned, keys)]:
            self._passed.put(key, None)
        if (versioned, KEPT) not in self._demands.all:
            self._inherited.put((versioned,), None)

    def open_ones(self) -> list[str]:
        return [versioned for (versioned,), _ in self._open.after(None)] if self._open else []

    def report(self, said: ReportCopies) -> None:
        """Record the checks that an agent has passed."""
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
        for versioned, number in self._asked_of(said.peer):
            demand = self._demands.all.get((versioned, KEPT))
            if demand is None or (demand.content, number) in said.checked:
                self._others.put((said.peer, versioned), None)
                self._offers.end_for(said.peer, versioned)
                self._wake(said.peer)

    def _asked_of(self, peer: str) -> list[tuple[str, int]]:
        if not self._others and not self._offers:
            return []
        rows = takewhile(lambda row: row[0] == peer, (r for _, r in self._others.after((peer,))))
        stored = {versioned: number for _, versioned, number in rows}
        return sorted((stored | dict(self._offers.ahead(peer))).items())

    def set_able(self, peer: str, *, is_able: bool) -> None:
        self._able.put((peer,), 1 if is_able else None)
        for versioned, _ in () if is_able else self._asked_of(peer):
            self._others.put((peer, versioned), None)

    def is_able(self, peer: str) -> bool:
        return bool(self._able.get(peer))

    def number(self, versioned: str) -> int:
        """Return the number of a version's open check, or 0."""
        return self._open.get(versioned) or 0

    def number_for(self, peer: str, versioned: str) -> int:
        """Return the number under which an agent is to check a version, or 0."""
        return self.number(versioned) or dict(self._asked_of(peer)).get(versioned, 0)

    def owes(self, demand: Demand, peer: str) -> bool:
        is_asked = demand.is_kept and bool(self.number(demand.name)) and self.is_able(peer)
        return is_asked and not self._passed.get(demand.name, peer)

    def confirmed(self, demand: Demand) -> list[str]:
        """Return the chosen agents that hold the version, and owe no check."""
        return [peer for peer in demand.holding if not self.owes(demand, peer)]

    def owed_by(self, peer: str) -> Iterator[Demand]:
        """Yield the versions that an agent holds, and has yet to check."""
        for versioned in self.open_ones():
            demand = self._demands.all.get((versioned, KEPT))
            if demand is not None and peer in demand.holding and self.owes(demand, peer):
                yield demand
        for versioned, _ in self._asked_of(peer):
            demand = self._demands.all.get((versioned, KEPT))
            if demand is not None and self._demands.counts(peer, demand.content):
                yield demand

    def inherited(self, content: bytes) -> str:
        """Return the files of a content that no push of it has supplied."""
        kept = (one for one in self._demands.of_content(content) if one.is_kept)
        texts = {self._inherited.get(one.name) or "" for one in kept}
        return texts.pop() if len(texts) == 1 else ""

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``checks`` (NAME@vN, number), ``checks_passed`` (NAME@vN,
        peer, 1), ``checks_of_others`` (peer, NAME@vN, number), ``checkers`` (peer, 1),
        ``inherited`` (NAME@vN, runs), and those of the offers."""
        return (
            self._open.table(_check_open),
            self._passed.table(_check_passed),
            self._others.table(lambda peer, name, number: _check_passed(name, peer, number)),
            self._able.table(check_peer_and_number),
            self._inherited.table(_check_inherited),
            *self._offers.tables(),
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
