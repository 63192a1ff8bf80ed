"""Derives what the rest of the state means for the row of a host, and for its rollout. Pure.

A row depends on more than its agent's reports: the host may leave the placement or be drained, the
limit may change, and a successor may come to run. :meth:`Review.row` takes all that into account.
Applying it to its own result changes nothing.
"""

from __future__ import annotations

from collections.abc import Set
from itertools import islice
from typing import Final

from tracker_raft.fleet.machine.agents.holders import HolderTable
from tracker_raft.fleet.machine.agents.rendezvous import PlacementKey
from tracker_raft.fleet.machine.agents.table import AgentTable
from tracker_raft.fleet.machine.rollouts.machines import Machines
from tracker_raft.fleet.machine.rollouts.members import Members
from tracker_raft.fleet.machine.rollouts.rollout import BY_MARK, Rollout, Successors
from tracker_raft.fleet.machine.rollouts.rows import FAILED, IDLE, PARKED, QUEUED, HostRow
from tracker_raft.support.backoff import backoff_s

RETRY_MIN_S: Final = 5
RETRY_MAX_S: Final = 300
"""The longest pause before a failed switch is tried again. Each attempt may take a working server
out of service, so attempts become rare."""
LACKING_MAX: Final = 256
"""The most members without the target version that are cached at a time, to avoid a search on each
report."""


class Review:
    """Brings a host's rollout row in line with the agents and placements, which it only reads, and
    decides whether a rollout is complete."""

    def __init__(self, agents: AgentTable, holders: HolderTable, members: Members) -> None:
        self._agents = agents
        self._holders = holders
        self._members = members
        self.machines = Machines(agents, members)

    def row(self, rollout: Rollout, row: HostRow, now_ms: int) -> HostRow | None:
        """Return a host's row as the current state implies it, or None if there is nothing to
        record."""
        if self._is_at_rest(rollout, row):
            return row
        if row.verdict and rollout.is_limited and _is_excused(rollout, row):
            row = row.changed(verdict=0)
        if (
            rollout.features.harmless_drains
            and row.has_turn
            and self._agents.has_left(row.peer, row.host)
        ):
            row = row.in_state(IDLE)
        if row.has_turn:
            return row.changed(is_leaving=False)
        if row.has_successor and not row.is_down:
            row = row.changed(has_successor=False)
        if rollout.features.ended_machines:
            row = self.machines.row(rollout, row)
        is_member = self._members.is_member(row.name, row.peer)
        if is_member:
            row = self._with_mark(rollout, row)
        if not self._is_pending(rollout, row, is_member=is_member):
            row = row.in_state(IDLE)
        if row.state == FAILED:
            row = _with_back_off(rollout, row, now_ms)
        if rollout.target is not None and row.runs == rollout.target.version and not row.is_down:
            row = row.changed(is_skipped=row.is_skipped and row.state != IDLE)
        if row.is_down and self._agents.has_left(row.peer, row.host):
            row = row.changed(is_down=False)
        if row.key and not row.is_down and rollout.features.bounded_entries:
            row = row.changed(key="")
        row = row.changed(is_leaving=not is_member and self._awaits_successor(rollout, row))
        if row.is_plain:
            row = _plain(rollout, row)
        agent = self._agents.get(row.peer)
        may_come_back = agent is not None and agent.gone
        if is_member or may_come_back:
            is_known = row.runs or row.has_command or row.replaced_ms or row.programs or row.left
            return row if is_known or not row.is_plain else None
        counts = row.is_down and not row.is_skipped and rollout.is_limited
        return row if counts or row.verdict or row.is_leaving or row.state == PARKED else None

    def _is_at_rest(self, rollout: Rollout, row: HostRow) -> bool:
        """Whether a row only says what a known host runs, and a review would leave it as it is.
        Most rows are like that, so this saves the other steps."""
        if row.state != IDLE or not row.runs or row.replaced_ms or row.fell_alone:
            return False
        if (agent := self._agents.get(row.peer)) is None or row != row.plain():
            return False
        if row.has_command and not self._members.may_select(row.name, agent):
            return False
        if agent.gone:
            return not self._agents.has_left(row.peer, row.host)
        return self._members.is_member(row.name, row.peer) and self._with_mark(rollout, row) is row

    def _with_mark(self, rollout: Rollout, row: HostRow) -> HostRow:
        """Return the row as running the target if the agent reports that version ready. This
        applies to agents that do not say what they run."""
        if row.is_exact or row.state == QUEUED or not self.has_mark(rollout, row.peer):
            return row
        assert rollout.target is not None  # it has a mark
        return row.changed(runs=rollout.target.version, is_down=False)

    def has_mark(self, rollout: Rollout, peer: str) -> bool:
        holder = self._holders.get(peer)
        return holder is not None and rollout.target is not None and holder.is_ready(rollout.mark)

    def _is_pending(self, rollout: Rollout, row: HostRow, *, is_member: bool) -> bool:
        """Whether the state of a host without a turn is about a version that it still lacks."""
        if row.state == PARKED:
            return rollout.is_target(row.target) and self._members.only_fetches(row.name, row.peer)
        if row.state == QUEUED:
            return is_member and rollout.is_due(row, row.target)
        if row.is_absent and not row.verdict:  # the workers that have failed are gone
            return False
        has_recovered = row.runs == row.version and not row.is_down
        return rollout.is_due(row, row.target) and not has_recovered

    def _awaits_successor(self, rollout: Rollout, row: HostRow) -> bool:
        """Whether a placement with a number of copies still needs the server of a former member."""
        if not row.runs or row.is_down or not rollout.is_limited:
            return False
        for key in self._members.placements(row.name):
            copies = self._members.copies_of(key)
            is_meant = copies and self._members.matches(key, row.peer)
            if is_meant and self._serving(rollout, key) < copies:
                return True
        return False

    def has_successors(self, rollout: Rollout) -> bool:
        """Whether any former member that keeps its link is no longer needed."""
        keys = self._members.placements(rollout.name)
        if not any(0 < self._members.copies_of(o) <= self._serving(rollout, o) for o in keys):
            return False
        return not all(self._awaits_successor(rollout, rollout.rows[o]) for o in rollout.leaving)

    def _serving(self, rollout: Rollout, key: PlacementKey) -> int:
        """Count the members of a placement that run any version, or have left one only for their
        turn."""
        stamp = self._members.stamp, self._holders.mark_changes, rollout.mark
        if (known := rollout.successors.get(key[1])) is None or known.stamp != stamp:
            members = self._members.of(key)
            serving = len(rollout.up & members) + len(self.unrecorded(rollout) & members)
            known = rollout.successors[key[1]] = Successors(stamp, members, serving)
        return known.serving

    def unrecorded(self, rollout: Rollout) -> set[str]:
        """Return the agents without a row that report the target as ready."""
        return {*self._holders.ready_for(rollout.mark)}.difference(rollout.rows)

    # -- the whole rollout ------------------------------------------------------------------------

    def is_complete(self, rollout: Rollout) -> bool:
        """Whether all members run the target, or are skipped or absent, and not all are skipped."""
        if rollout.target is None or rollout.is_halted or (rollout.good and rollout.good.awaits_ms):
            return False
        if any(self._members.is_member(rollout.name, peer) for peer in rollout.outdated):
            return False
        if rollout.busy > rollout.left_behind:  # also a silent host, which is no member any more
            return False
        while rollout.lacking:
            peer = rollout.lacking[-1]
            if self._members.is_member(rollout.name, peer) and self._is_awaited(rollout, peer):
                return False
            rollout.lacking.pop()
        others = self._in_doubt(rollout, rollout.target.version)
        rollout.lacking += islice((o for o in others if self._is_awaited(rollout, o)), LACKING_MAX)
        if rollout.lacking:
            return False
        return any(
            self.runs_target(rollout, peer) or _is_absent(rollout.rows.get(peer))
            for peer in self._members.all(rollout.name)
        )

    def _in_doubt(self, rollout: Rollout, version: int) -> Set[str]:
        """Return the members, without those of which the indexes show that they run the target."""
        members, ready = self._members.all(rollout.name), self._holders.ready_for(rollout.mark)
        if len(ready) < len(members) // 2:  # a search finds enough at once
            return members
        held_back = (rollout.rows.keys() & ready).difference(
            rollout.idle_on.get(version, ()), rollout.idle_on.get(BY_MARK, ())
        )
        return (members - ready) | (held_back & members)

    def _is_awaited(self, rollout: Rollout, peer: str) -> bool:
        """Return whether the rollout still waits for this agent to run the target. Agents before
        release 0.3.0 report no marks, so no rollout waits for them."""
        row = rollout.rows.get(peer)
        if (
            self._holders.get(peer) is None
            or (row is not None and row.is_skipped)
            or _is_absent(row)
        ):
            return False
        if row is not None and _cannot_load(rollout, row) and rollout.has_judges:
            return False
        return not self.runs_target(rollout, peer)

    def runs_target(self, rollout: Rollout, peer: str) -> bool:
        return not is_held_back(rollout, rollout.rows.get(peer)) and self.has_mark(rollout, peer)


def is_held_back(rollout: Rollout, row: HostRow | None) -> bool:
    """Whether a row shows that its host does not run the target. Its ready mark may be older."""
    if row is None:
        return False
    runs_another = (
        row.is_exact and rollout.target is not None and row.runs != rollout.target.version
    )
    lacks_proof = row.runs != rollout.proved if row.is_absent else row.is_down
    return row.state != IDLE or lacks_proof or bool(row.verdict) or runs_another


def _is_absent(row: HostRow | None) -> bool:
    """Whether a host's server has left, and had not failed on the target before."""
    return row is not None and row.is_absent and not row.verdict


def _cannot_load(rollout: Rollout, row: HostRow) -> bool:
    """Whether a host is down, and the target has not brought it back."""
    has_failed = row.state == FAILED or row.retries > 0
    return row.is_down and has_failed and rollout.is_target(row.target)


def _plain(rollout: Rollout, row: HostRow) -> HostRow:
    """Return the row without the remains of earlier turns. A server keeps its failure on the
    target, so that the release does not await its restart."""
    if (
        row.has_command
        and row.message
        and row.runs != row.version
        and rollout.is_target(row.target)
    ):
        return row.plain().changed(version=row.version, content=row.content, message=row.message)
    return row.plain()


def _is_excused(rollout: Rollout, row: HostRow) -> bool:
    """Whether a failure on the target says more about the host than about the version."""
    return row.is_skipped or rollout.repeats_good


def _with_back_off(rollout: Rollout, row: HostRow, now_ms: int) -> HostRow:
    """Return a failed host's row with the time of its next try. Only a failure that halts nothing
    is retried, and only under a limit."""
    if not rollout.is_limited or (row.verdict and rollout.is_target(row.target)):
        return row.changed(due_ms=0)
    pause_ms = round(1000 * backoff_s(row.retries, RETRY_MIN_S, RETRY_MAX_S))
    return row.changed(due_ms=row.due_ms or now_ms + pause_ms)
