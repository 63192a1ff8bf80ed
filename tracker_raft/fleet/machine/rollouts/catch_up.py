"""Carries an event that can concern every host to the rows of a rollout. Pure.

The rows follow in the event's own entry if that can afford them. Otherwise the event goes into the
rollout's backlog (:mod:`.backlog`), and each row catches up in a slice (:mod:`.slices`) or before
its next change. Until then, replies show the row as it will be.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Set
from typing import NamedTuple

from tracker_raft.fleet.machine.rollouts import service, transitions
from tracker_raft.fleet.machine.rollouts.members import Members
from tracker_raft.fleet.machine.rollouts.review import Review
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import HostRow
from tracker_raft.fleet.machine.rollouts.slices import CHANGE_WORK, ROWS_PER_WORK, Slices
from tracker_raft.fleet.machine.rollouts.stored import StoredRows
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.versions import Features


class Effects(NamedTuple):
    """The callbacks by which rows change in the rollout table."""

    put: Callable[[Rollout, HostRow], None]
    """Reviews a row, stores it, and signals the change."""
    conclude_later: Callable[[str], None]
    """Receives a reference that may have completed, or have room for other hosts."""
    wake: Callable[[Iterable[str]], None]
    """Receives agents whose assignments may have changed."""


class CatchUp:
    """Brings the rows of all rollouts up to date with an event, now or in later entries."""

    def __init__(
        self,
        digest: Digest,
        features: Features,
        rollouts: Mapping[str, Rollout],
        stored: StoredRows,
        review: Review,
        members: Members,
        effects: Effects,
    ) -> None:
        self.slices = Slices(digest, features, rollouts, stored, self._review_row)
        self._features = features
        self._rollouts = rollouts
        self._stored = stored
        self._review = review
        self._members = members
        self._put, self._conclude_later, self._wake = effects

    # -- events -----------------------------------------------------------------------------------

    def moved(self, rollout: Rollout) -> None:
        """End the queue and the failures of a reference that names another version."""
        if rollout.outdated or not self.slices.afford(len(rollout.special) * CHANGE_WORK):
            self._stored.put_backlog(rollout.backlog.after_move())
            return
        for row in _rows(rollout, rollout.special):
            if not row.only_waits or row.is_lagging:
                self._put(rollout, self._after_move(row))
            else:  # the tag's move wakes them anyway
                self._stored.put(rollout, row.peer, None if self._stored.is_full else row.plain())

    def retried(self, rollout: Rollout) -> int:
        """Let the hosts that have failed or have yet to try go first, and return their number."""
        failures = [*_rows(rollout, rollout.failed)]
        absent = _rows(rollout, rollout.absent - rollout.outdated)
        untried = [row for row in absent if service.is_untried(rollout, row)]
        count = len(failures) + len(untried)
        if self.slices.afford(count * CHANGE_WORK):
            for row in failures:
                self._put(rollout, transitions.retried(rollout, row))
            for row in untried:
                self._put(rollout, transitions.queued_first(rollout, row))
        else:
            self._stored.put_backlog(rollout.backlog.after_retry())
            self._wake(rollout.outdated)
            self._conclude_later(rollout.name)
        return count

    def rights_changed(self, rollout: Rollout, *, is_closed: bool) -> None:
        """Review the rows of the hosts that may have gained or lost the right to see a name."""
        self._conclude_later(rollout.name)
        if not is_closed:  # no member has left
            self.review_rows(rollout, rollout.unsettled())
        elif self.slices.afford(len(rollout.rows)):
            self.review_rows(rollout, self._strangers(rollout) | rollout.unsettled())
        else:
            self._begin_lap(rollout, holds=False)
            self.slices.exhaust()  # the members may have to be counted again

    def placements_changed(self, rollout: Rollout) -> None:
        """Review the rows of a reference that is still placed, but perhaps on other hosts."""
        if self.slices.afford(len(rollout.rows) // ROWS_PER_WORK):
            self.review_rows(rollout, self._strangers(rollout) | rollout.unsettled(), holds=True)
            self._conclude_later(rollout.name)
        else:
            self._begin_lap(rollout, holds=True)

    def unplaced(self, rollout: Rollout) -> None:
        """Remove the rows of a reference that has lost its last placement."""
        self._wake(rollout.rows)
        if self.slices.afford(len(rollout.rows) * CHANGE_WORK):
            for peer in [*rollout.rows]:
                self._stored.put(rollout, peer, None)
        else:
            self.slices.exhaust()
        self._stored.end(rollout)

    def _strangers(self, rollout: Rollout) -> set[str]:
        """Return the hosts with a row that are no members."""
        return rollout.rows.keys() - self._members.all(rollout.name)

    # -- reviews ----------------------------------------------------------------------------------

    def review_rows(self, rollout: Rollout, peers: Set[str], *, holds: bool = False) -> None:
        """Review the rows of these hosts, or begin a lap if they are too many for this entry."""
        if not self.slices.afford(len(peers) * CHANGE_WORK):
            self._begin_lap(rollout, holds=holds)
            self._wake(peers & rollout.special)
            return
        for row in _rows(rollout, peers):
            self._put(rollout, row)

    def review_leaving(self, rollout: Rollout) -> None:
        """Let the former members go whose successors run."""
        if not self._features.bounded_entries or (
            not rollout.backlog.laps and self._review.has_successors(rollout)
        ):
            self.review_rows(rollout, rollout.leaving)

    def _begin_lap(self, rollout: Rollout, *, holds: bool) -> None:
        self._stored.put_backlog(rollout.backlog.with_lap(holds=holds))
        self._conclude_later(rollout.name)

    def _review_row(self, rollout: Rollout, peer: str) -> bool:
        before = rollout.rows[peer]
        self._put(rollout, before)
        return rollout.rows.get(peer) is not before

    # -- rows that the slices have not reached ----------------------------------------------------

    def update(self, rollout: Rollout, peer: str) -> None:
        """Let an agent's row catch up if it is outdated. Call it before a change builds on it."""
        if peer in rollout.outdated:
            self._put(rollout, rollout.rows[peer])

    def current_of(self, peer: str) -> list[HostRow]:
        """Return an agent's rows in all rollouts, after the outdated ones have caught up."""
        for name in self._stored.backlogs:
            if name in self._rollouts:
                self.update(self._rollouts[name], peer)
        return self._stored.of_peer(peer)

    def with_missed(self, rollout: Rollout, stored: HostRow, row: HostRow) -> HostRow:
        """Apply to ``row`` the move and the retry that the stored row has missed."""
        if rollout.backlog.missed_move(stored):
            row = self._after_move(row)
        if rollout.backlog.missed_retry(stored):
            if row.has_failed:
                return transitions.retried(rollout, row)
            if service.is_untried(rollout, row):
                return transitions.queued_first(rollout, row)
        return row

    def _after_move(self, row: HostRow) -> HostRow:
        if self._features.ended_machines and row.has_failed:
            row = self._review.machines.skipped_if_drained(row)
        return transitions.cleared(row)

    def shown(self, rollout: Rollout, peer: str, now_ms: int) -> HostRow | None:
        """Return an agent's row as it will be after the slices, and change nothing."""
        if (row := rollout.rows.get(peer)) is None:
            return None
        if peer in rollout.outdated:
            row = self.with_missed(rollout, row, row)
        elif not (rollout.backlog.laps or self.slices.awaits(peer)):
            return row
        return self._review.row(rollout, row, now_ms)

    def shown_of(self, peer: str, now_ms: int) -> list[HostRow]:
        """Return an agent's rows in all rollouts, as :meth:`shown` does."""
        rows = self._stored.of_peer(peer)
        if not (self._stored.backlogs or self.slices.awaits(peer)):
            return rows
        return [*filter(None, (self.shown(self._rollouts[o.name], peer, now_ms) for o in rows))]


def _rows(rollout: Rollout, peers: Collection[str]) -> Iterator[HostRow]:
    """Yield the rows of these hosts in order, each as it is by then."""
    return filter(None, map(rollout.rows.get, sorted(peers)))
