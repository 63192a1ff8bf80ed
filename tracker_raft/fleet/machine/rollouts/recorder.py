"""Records the releases of each rollout, and derives its last good version from them. Pure.

:mod:`.releases` has the rules of a history. This module feeds them with what happens in a rollout,
from cluster version 7 on.

Only servers prove a version. While a reference has a host with a switch command, a release needs
the success of such a command to complete. One that completed without any server stops being good
when a server appears, until that server has loaded it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from tracker_raft.fleet.machine.copies.conditions import AWAY_MS
from tracker_raft.fleet.machine.rollouts import releases
from tracker_raft.fleet.machine.rollouts.releases import (
    COMPLETE,
    HALTED,
    IN_PROGRESS,
    History,
    ReleaseRow,
)
from tracker_raft.fleet.machine.rollouts.review import Review
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import (
    IDLE,
    SWITCHING,
    GoodRow,
    HostRow,
    has_loaded,
)
from tracker_raft.fleet.machine.rollouts.stored import StoredRows
from tracker_raft.fleet.protocol.releases import RELEASES_KEPT
from tracker_raft.machine.names.registry import Registry
from tracker_raft.protocol.meta import meta_text

PASSED_MAX: Final = 48
"""A host remembers the versions that it has loaded among this many before its present one."""


class Recorder:
    """Keeps a rollout's release history and last good version up to date, and changes nothing
    else."""

    def __init__(self, registry: Registry, stored: StoredRows, review: Review) -> None:
        self._registry = registry
        self._stored = stored
        self._review = review

    def moved(self, rollout: Rollout, by: str | None, time_ms: int) -> None:
        """Record that the reference now names another version, or none. ``by`` is who moved it, and
        None means the version's publisher."""
        if (target := rollout.target) is None:
            self.put(rollout, releases.ended(rollout.history))
            return
        content = bytes(target.content)
        likeness = releases.likeness_of(content, meta_text(target.meta))
        new = ReleaseRow(rollout.name, 0, target.version, content, likeness, target.pointer)
        new = new._replace(time_ms=time_ms, by=target.publisher if by is None else by)
        history = releases.begun(rollout.history, new, self._good_ones(rollout)[:2])
        is_known = any(one.likeness == likeness for one in releases.ways_back(history))
        if rollout.features.server_presence and not is_known:  # it may have halted since its proof
            history = *history[:-1], history[-1]._replace(is_proven=False)
        self.put(rollout, history)

    def host_changed(self, rollout: Rollout, before: HostRow, changed: HostRow) -> None:
        """Note a switch that has failed on a superseded version. ``changed`` is not yet reviewed,
        and a turn begins without a message."""
        has_failed = before.state == SWITCHING != changed.state and bool(changed.message)
        if has_failed and not before.verdict and not rollout.is_target(before.target):
            halts = rollout.is_limited and not changed.is_skipped
            failure = before.version, changed.host, changed.message
            self.put(rollout, releases.failed_late(rollout.history, *failure, halts=halts))

    def host_stored(self, rollout: Rollout, row: HostRow) -> None:
        """Note that a server has loaded a version."""
        release = releases.latest_of(rollout.history, row.runs) if _proves(row) else None
        if release is not None and not release.is_proven:
            self.put(rollout, releases.proven(rollout.history, row.runs))

    def conclude(self, rollout: Rollout, now_ms: int) -> bool:
        """Bring the present release up to date, and return whether it has just completed."""
        self.put(rollout, _with_loaded(rollout))  # servers and versions may have come or gone
        release, target = rollout.release, rollout.target
        if release is None or target is None:
            return False
        was_complete = release.state == COMPLETE and (release.is_proven or not rollout.servers)
        if was_complete and release.pointer == target.pointer:
            return False
        if not was_complete:
            if release.state == COMPLETE:  # its first server has come
                release = release._replace(was_complete=True)
            release = _with_failure(rollout, release)
        if release.awaits_ms or release.lacks_proof:
            release = release._replace(awaits_ms=0, lacks_proof=False)
        is_complete = self._review.is_complete(rollout)
        if is_complete and not was_complete:
            release = self._with_servers(rollout, release, now_ms)
        elif not is_complete and release is rollout.release:  # as after most reports
            return False
        history = *rollout.history[:-1], release
        # Slices hold back only the completion. A wait must still see what the release lacks.
        awaits_slices = rollout.outdated or rollout.backlog.holds
        is_complete &= not (release.awaits_ms or release.lacks_proof or awaits_slices)
        self.put(rollout, releases.completed(history, target.pointer) if is_complete else history)
        return is_complete and not was_complete

    def _with_servers(self, rollout: Rollout, release: ReleaseRow, now_ms: int) -> ReleaseRow:
        """Return a release that all live members run, updated with what it still awaits: a server's
        restart, or a successful switch command."""
        if not rollout.servers:
            return release
        rows = (row for row in rollout.rows.values() if row.runs == release.version)
        release = release._replace(is_proven=release.is_proven or any(map(_proves, rows)))
        until_ms = self._review.machines.awaited_until_ms(rollout)
        if not release.is_proven:  # the last server may only be restarting
            absent = (o for o in map(rollout.rows.__getitem__, rollout.absent) if o.has_command)
            until_ms = max([until_ms, *(row.absent_ms + AWAY_MS for row in absent)])
        if until_ms > now_ms:
            return release._replace(awaits_ms=until_ms)
        return release._replace(lacks_proof=not release.is_proven)

    def way_back(self, rollout: Rollout) -> int:
        """Return the version to which an undo goes, or 0 if there is none."""
        present = None if rollout.release is None else rollout.release.likeness
        ways = self._good_ones(rollout) or self._ways_back(rollout)
        return next((one.version for one in ways if one.likeness != present), 0)

    def last_proved(self, rollout: Rollout) -> int:
        """Return the last version that servers have proved, or 0 if a whole history of releases has
        followed it, because they may have left for good."""
        found = next((one for one in self._ways_back(rollout) if one.is_proven), None)
        if found is None or rollout.history[-1].number - found.number >= RELEASES_KEPT:
            return 0
        return found.version

    def _ways_back(self, rollout: Rollout) -> list[ReleaseRow]:
        find, ways = self._registry.history(rollout.bare).find, releases.ways_back(rollout.history)
        return [one for one in ways if (kept := find(one.version)) and kept.content == one.content]

    def _good_ones(self, rollout: Rollout) -> Sequence[ReleaseRow]:
        ways = self._ways_back(rollout)
        return releases.distinct(one for one in ways if one.is_proven or not rollout.servers)

    def put(self, rollout: Rollout, history: History) -> None:
        """Store a history, and the last good version that follows from it."""
        self._stored.put_history(rollout, history)
        facts = rollout.history, self._registry.history(rollout.bare), bool(rollout.servers)
        if rollout.good_from == (*facts, rollout.good):
            return
        good = None
        for one in reversed(self._good_ones(rollout)[:2]):
            newer = GoodRow(rollout.name, one.version, one.content, one.pointer)
            good = newer if good is None else good.followed_by(newer, is_repeat=False)
        if good is not None and rollout.good is not None:
            good = good._replace(awaits_ms=rollout.good.awaits_ms)
        if good != rollout.good:
            self._stored.put_good(rollout, good)
        rollout.good_from = *facts, good


def with_passed(rollout: Rollout, before: HostRow, row: HostRow) -> HostRow:
    """Return the row of a host that runs another version now, with those that it has loaded."""
    versions = {one.version for one in releases.overtaken(rollout.history)}
    steps = (row.runs - one for one in versions if before.has_command and before.has_loaded(one))
    return row.changed(passed=sum(1 << step for step in steps if 0 < step < PASSED_MAX))


def _with_loaded(rollout: Rollout) -> History:
    """Complete the newest superseded release that every working server has loaded at some time."""
    if rollout.features.passed_releases and rollout.working:
        for one in releases.overtaken(rollout.history):
            if one.is_proven and all(has_loaded(*some, one.version) for some in rollout.loaded):
                return releases.with_state(rollout.history, one, COMPLETE)
    return rollout.history


def _proves(row: HostRow) -> bool:
    return row.serves and row.state == IDLE


def _with_failure(rollout: Rollout, release: ReleaseRow) -> ReleaseRow:
    if rollout.verdicts:
        first = rollout.rows[rollout.verdicts[0][1]]
        release = release._replace(host=first.host, message=first.message)
    state = HALTED if rollout.is_halted else IN_PROGRESS
    return release if release.state == state else release._replace(state=state)
