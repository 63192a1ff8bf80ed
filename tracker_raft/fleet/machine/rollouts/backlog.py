"""Records the work on a rollout's rows that one entry has left to the next ones. Pure.

A release, a retry or the end of a placement can concern every host. Such an event takes effect in
its own entry, but from cluster version 10 on, many rows follow in slices (:mod:`.slices`).

Rules
-----
* Each such event begins an *epoch*, and each row carries the epoch in which it was last stored.
* A row is *outdated* if an event of a later epoch concerns it. Its failure halts nothing, and after
  a move it has no place in the queue unless it lags. It catches up before anything changes it.
* A row is *dead* if its reference has lost all placements since. Nothing reads it.
* A *lap* reviews all rows of a rollout in order, when the rest of the state has changed for many.
* Replies show each row as it will be once it has caught up.
* No release completes while a row is outdated. After a retry, and during a lap for a changed
  placement, no healthy host gets a turn either, because the queue or the limit is not known yet.
"""

from __future__ import annotations

from typing import NamedTuple

from tracker_raft.fleet.machine.rollouts.rows import HostRow
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.protocol.fields import check_int, check_peer, split_reference


class Backlog(NamedTuple):
    """A row of ``rollout_backlogs``. A reference has none until an event exceeds an entry."""

    name: str
    ended: int = 0
    """The epoch in which the reference last lost all placements, or 0."""
    moved: int = 0
    """The epoch in which it last moved to another version, or 0."""
    retried: int = 0
    """The epoch of the last retry since that move, or 0."""
    laps: int = 0
    """The number of laps that are left, with the running one."""
    after: str = ""
    """The last peer that the running lap has reviewed."""
    holds: bool = False
    """Whether turns wait for the laps."""

    @property
    def epoch(self) -> int:
        return max(self.ended, self.moved, self.retried)

    def after_end(self) -> Backlog:
        return Backlog(self.name, ended=self.epoch + 1)

    def after_move(self) -> Backlog:
        return self._replace(moved=self.epoch + 1, retried=0)

    def after_retry(self) -> Backlog:
        return self._replace(retried=self.epoch + 1)

    def with_lap(self, *, holds: bool) -> Backlog:
        """Ask for a whole lap. A running one goes on first, so that every row is reached."""
        return self._replace(laps=2 if self.after else 1, holds=self.holds or holds)

    def after_lap(self) -> Backlog:
        return self._replace(laps=self.laps - 1, after="", holds=self.holds and self.laps > 1)

    def missed_move(self, row: HostRow) -> bool:
        return row.epoch < self.moved and not row.is_plain

    def missed_retry(self, row: HostRow) -> bool:
        return row.epoch < self.retried and (row.has_failed or row.is_absent)


def check_backlog(*fields: object) -> None:
    if len(fields) != len(Backlog._fields):
        raise ValueError(f"a backlog with {len(fields)} fields")
    row = Backlog._make(fields)
    split_reference(row.name)
    row_checks.numbers(row.ended, row.moved, row.retried)
    row_checks.indices(row.epoch)
    check_int("laps", row.laps, 0, 2)
    if row.after != "":
        check_peer(row.after)
    if type(row.holds) is not bool or (not row.laps and (row.holds or row.after)):
        raise ValueError("a backlog with the remains of a lap")
    if row == Backlog(row.name):
        raise ValueError("an empty backlog")
