"""Limits the rows that one entry reviews, and works off the backlogs in slices. Pure.

Work is counted in units of about 5 microseconds, from the replicated state alone. Below cluster
version 10 there is no limit, so no backlog begins.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from heapq import nsmallest
from itertools import islice
from typing import Final

from tracker_raft.fleet.machine.copies.conditions import check_peer_and_number
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.stored import StoredRows
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.versions import Features

SLICE_WORK: Final = 1_800
"""The work on rows that one entry does beside that of the hosts which report in it."""
LOOK_WORK, DROP_WORK, CHANGE_WORK = 3, 3, 12
"""The work to review a row without a change, to remove a dead row, and to change a row."""
ROWS_PER_WORK: Final = 30
"""The number of rows that set operations pass in one unit of work."""
SLICE_GAP_MS: Final = 20


class Slices:
    """The work that the present entry may still do. ``review`` brings the row of a peer up to date,
    and returns whether that has changed it."""

    def __init__(
        self,
        digest: Digest,
        features: Features,
        rollouts: Mapping[str, Rollout],
        stored: StoredRows,
        review: Callable[[Rollout, str], bool],
    ) -> None:
        self._features = features
        self._rollouts = rollouts
        self._stored = stored
        self._review = review
        self._left = SLICE_WORK
        self._agents = KeyedRows[int]("agents_to_review", digest)
        self._next = KeyedRows[int]("rollout_slice", digest)

    def begin_entry(self) -> None:
        self._left = SLICE_WORK

    def afford(self, work: int) -> bool:
        """Spend this much work if the entry has it left, and return whether it had."""
        if has_it := self._has_left(work):
            self._left -= work
        return has_it

    def _has_left(self, work: int) -> bool:
        return work <= max(self._left, 0) or not self._features.bounded_entries

    def exhaust(self) -> None:
        """Leave all further work to the next entries."""
        self._left = 0

    def review_gone(self, peer: str) -> None:
        """Review the rows of an agent that has gone, now or in a later slice."""
        if self._has_left(1):
            self._review_agent(peer)
        elif self._stored.of_peer(peer):
            self._agents.put((peer,), 1)

    def awaits(self, peer: str) -> bool:
        """Whether the review of a gone agent's rows is left to a slice."""
        return bool(self._agents) and bool(self._agents.get(peer))

    @property
    def due_ms(self) -> int | None:
        # Each write asks this several times, and even an empty sorted table is slow to walk.
        has_work = self._agents or (self._stored.backlogs and self._unfinished())
        return (self._next.get() or 0) if has_work else None

    def _unfinished(self) -> list[str]:
        """Return the references with work left. Those with a release under way come first."""
        found = list[tuple[bool, str]]()
        for name, backlog in self._stored.backlogs.items():
            rollout = self._rollouts.get(name)
            if rollout is None or rollout.outdated or backlog.laps or name in self._stored.dead:
                found.append((rollout is None or not rollout.is_open, name))
        return [name for _, name in sorted(found)]

    def run(self, now_ms: int) -> list[str]:
        """Run a slice if one is due, and return the placed references that it has worked on."""
        worked = list[str]()
        if (due_ms := self.due_ms) is not None and due_ms <= now_ms and self._left > 0:
            for name in self._unfinished():
                if self._left > 0 and (rollout := self._rollouts.get(name)) is not None:
                    self._catch_up(rollout)
                    self._go_round(rollout)
                    worked.append(name)
                self._drop_dead(name)
            while self._agents and self._left > 0:
                ((peer,), _) = next(self._agents.after(None))
                self._left -= 1
                self._review_agent(peer)
            self._next.put((), now_ms + SLICE_GAP_MS)
        if self._next and self.due_ms is None:
            self._next.put((), None)
        return worked

    def _visit(self, rollout: Rollout, peer: str) -> None:
        if peer in rollout.rows:
            self._left -= CHANGE_WORK if self._review(rollout, peer) else LOOK_WORK

    def _review_agent(self, peer: str) -> None:
        self._agents.put((peer,), None)
        for row in self._stored.of_peer(peer):
            self._visit(self._rollouts[row.name], peer)

    def _catch_up(self, rollout: Rollout) -> None:
        for peer in nsmallest(self._affordable(CHANGE_WORK), rollout.outdated):
            self._visit(rollout, peer)

    def _go_round(self, rollout: Rollout) -> None:
        while rollout.backlog.laps and self._left > 0:
            backlog, most = rollout.backlog, self._affordable(CHANGE_WORK)
            peers = [*islice(self._stored.peers_after(rollout.name, backlog.after), most)]
            for peer in peers:
                self._left -= peer not in rollout.rows  # a dead row
                self._visit(rollout, peer)
            is_over = len(peers) < most
            after = backlog.after_lap() if is_over else backlog._replace(after=peers[-1])
            self._stored.put_backlog(after)

    def _drop_dead(self, name: str) -> None:
        for peer in nsmallest(self._affordable(DROP_WORK), self._stored.dead.get(name, ())):
            self._stored.drop_dead(name, peer)
            self._left -= DROP_WORK
        self._stored.forget_if_ended(name)

    def _affordable(self, work: int) -> int:
        """Return how many rows the entry can still afford at this price, rounded up."""
        return max(0, -(-self._left // work))

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``agents_to_review`` (peer, 1) and ``rollout_slice`` (the
        earliest time of the next slice)."""
        return (
            self._agents.table(check_peer_and_number),
            self._next.table(lambda time_ms: row_checks.numbers(time_ms)),
        )
