"""Decides when a wait for a rollout ends. Pure.

Rules
-----
* A wait is for one release: the one that it began with. Once the reference has left that release,
  the history decides. The wait succeeds if the release had completed, and fails otherwise.
* Until then it ends when the :mod:`~tracker_raft.fleet.client.verdict` is complete or has an
  obstacle.
* A wait for a change goes on with a later release that still has that change (:func:`heir`).
* A failed fetch that predates the wait ends nothing until that host has tried again.
* An agent in a :mod:`crash loop <tracker_raft.fleet.client.crash_loops>` is an obstacle.
* A lack of servers is none at first, because the command before the wait may have started one.
  That only delays a failure, and makes no success of it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from enum import StrEnum
from typing import Final

from tracker_raft.errors import P2PError
from tracker_raft.fleet.client.crash_loops import CrashLoops
from tracker_raft.fleet.client.old_failures import ADMITTED_S, OldFailures
from tracker_raft.fleet.client.results import Release, Rollout, RolloutHost
from tracker_raft.fleet.client.verdict import Status, Tally, judge
from tracker_raft.fleet.client.verdict.rules import unfinished
from tracker_raft.fleet.client.verdict.tally import ON_THE_WAY, awaits_proof, standing_of
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.fleet.protocol.releases import ReleaseState
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.origins.protocol.placed_repos import repo_url
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.escape import shown
from tracker_raft.support.output.hints import quoted_command

START_S: Final = 20.0
"""How long a server may take from its start until it follows."""
_MAY_START: Final = Presence.ABSENT, Presence.WAITING, Presence.STARTING


class WaitFailure(StrEnum):
    """Why a wait for a rollout has failed.

    Attributes:
        FAILED: A switch has failed or halted the rollout, and the reference still names that
            release.
        SUPERSEDED: The reference has left the release before it was complete.
        TIMEOUT: The time has passed, and the rollout goes on.
        BLOCKED: Something else needs an operator, such as missing hosts or a failed fetch.
    """

    FAILED = "failed"
    SUPERSEDED = "superseded"
    TIMEOUT = "timeout"
    BLOCKED = "blocked"


class RolloutFailed(P2PError):
    """A wait ended before all hosts ran the version, and :attr:`reason` says why. The wait has
    undone nothing. A repeated wait helps after a time-out, or once the cause is gone."""

    code = "rollout_failed"

    def __init__(
        self,
        message: str,
        rollout: Rollout | None = None,
        reason: WaitFailure = WaitFailure.BLOCKED,
    ) -> None:
        super().__init__(message)
        self.rollout = rollout
        """The rollout as the trackers last reported it, or None if they did not answer."""
        self.reason = reason


class Wait:
    """The state of one wait for a rollout, whose first report was ``found``. Times are monotonic.

    With ``is_strict``, the wait is for one release, and gives hosts that had failed to fetch
    another attempt. ``version`` is the version of that release. None means the one that the wait
    began with.
    """

    def __init__(
        self, found: Rollout, now_s: float, *, is_strict: bool = True, version: int | None = None
    ) -> None:
        self._is_strict = is_strict
        self._old = OldFailures(found.hosts if is_strict else (), now_s, ADMITTED_S)
        self._loops = CrashLoops(_works)
        self._began_s = now_s
        self.version = version
        self.file: FileRecord | None = None
        """The record of the awaited version. It is None until the wait has seen the reference name
        that version."""
        self._number: int | None = None
        """The number of the awaited release, or None if it is not known."""
        self.update(found, now_s)

    def update(self, found: Rollout, now_s: float) -> None:
        if looping := {one.peer for one in self._loops.among(found.awaited)}:
            hosts = (replace(one, keeps_restarting=one.peer in looping) for one in found.hosts)
            found = replace(found, hosts=tuple(hosts))
        is_early = self._is_strict and now_s < self._began_s + START_S
        if is_early and any(one.presence in _MAY_START for one in found.awaited):
            hopeful = replace(found, unproven=False, blocked=None)
            found = found if judge(hopeful).status is Status.COMPLETE else hopeful
        self.found = found
        if self.file is None and found.file and self.version in (None, found.file.version):
            self.file, self.version = found.file, found.file.version  # late, at an origin
        if self._number is None and found.release and found.release.version == self.version:
            self._number = found.release.number
        self.moved = self._how_it_moved() if self._is_strict and not found.is_past else ""
        """A text that says how the reference has left the awaited release. It is empty if it has
        not."""
        self.verdict = judge(self._old.excused(found, now_s))

    def goes_on_with(self, found: Rollout, now_s: float) -> bool:
        """Take a report whose hosts may be stale, unless it would end the wait. Return whether it
        was taken."""
        before = self.found, self.verdict, self.moved
        self.update(found, now_s)
        if self.is_complete or self.obstacle:
            self.found, self.verdict, self.moved = before
            return False
        return True

    def _how_it_moved(self) -> str:
        began, now, release = self.file, self.found.file, self.found.release
        if began is None:
            return "" if now is None else f"it refers to v{now.version}, not to v{self.version}"
        if now is None:
            return f"v{began.version} was removed during the wait"
        if (now.version, now.content) != (began.version, began.content):
            return f"v{began.version} was superseded by v{now.version} during the wait"
        if release is not None and release.number != self._number:
            return f"v{began.version} was superseded during the wait, and then released again"
        return ""

    def look_back(self, history: Iterable[Release]) -> Release | None:
        """Find the release of the wait after the reference has :attr:`moved`. ``history`` has the
        newest release first. Returns the release if it had completed."""
        mine = (one for one in history if one.version == self.version)
        release = next((one for one in mine if self._number in (None, one.number)), None)
        if release is None or release.state is ReleaseState.COMPLETE:
            return release
        if release.host:
            because = f" ({release.message})" if release.message else ""
            self.moved += f"; v{self.version} had failed on {release.host}{because}"
        if release.state is ReleaseState.UNDONE:
            self.moved += "; its release was undone"
        return None

    @property
    def obstacle(self) -> str:
        """Why the wait has failed, or empty text if it has not."""
        verdict = self.verdict
        return self.moved or (verdict.finding if verdict.is_failure else verdict.obstacle)

    @property
    def is_complete(self) -> bool:
        return self.verdict.status is Status.COMPLETE and not self.moved

    def failure(self, late: str = "") -> RolloutFailed:
        """The error for :attr:`obstacle`, or else for a wait that gives up because of ``late``."""
        name = repo_url(self.found.name)
        if self.moved:
            reason, why = WaitFailure.SUPERSEDED, self.moved
        elif self.verdict.obstacle:
            reason = WaitFailure.FAILED if self.verdict.is_failure else WaitFailure.BLOCKED
            why = self.verdict.text
        else:
            again = quoted_command("rollout", name, "--wait")
            hosts = unfinished(Tally(self.found.hosts))
            reason = WaitFailure.TIMEOUT
            why = f"{late}{hosts}. The rollout goes on; to wait again, run {again}"
        error = RolloutFailed(shown(f"{name}: {why}"), self.found, reason)
        is_stopped = reason is WaitFailure.BLOCKED and self.verdict.status is Status.BLOCKED
        if reason is WaitFailure.FAILED or (
            is_stopped and self.verdict.cure and self.found.awaited
        ):
            error.lines = f"{name}: {self.verdict.finding}", self._where(), self.verdict.cure
        return error

    def _where(self) -> str:
        """Say what the hosts run."""
        hosts = (one for one in self.found.hosts if one.state is not RolloutState.GONE)
        runs = Counter(map(_runs, hosts))
        return "Hosts: " + ", ".join(f"{count} {what}" for what, count in sorted(runs.items()))


def heir(releases: Sequence[Release], has_change: Callable[[int], bool]) -> Release | None:
    """Return the release that decides a wait for a change, or None if the change is out.

    ``releases`` begin with the change's own, and end with the present one. Of those that have the
    change, a complete one decides, or else a later one that has failed, or else the present one.
    A rollback ends the change, even if that has left all files as they were.
    """
    complete = (one for one in releases if one.state is ReleaseState.COMPLETE)
    failed = (one for one in releases[1:] if one.host)
    deciding = (o for o in (*complete, *failed, *releases[-1:]) if o is releases[0] or not o.back)
    return next((one for one in deciding if has_change(one.version)), None)


def _runs(host: RolloutHost) -> str:
    if host.down:
        return "down"
    if host.switch in (SwitchState.SWITCHING, SwitchState.RETURNING):
        return host.switch.value
    if host.presence == Presence.ABSENT:
        return "without a server"
    return f"on v{host.runs}" if host.runs else "without a version"


def _works(host: RolloutHost) -> bool:
    waits = host.switch is SwitchState.QUEUED or awaits_proof(host)
    return standing_of(host) in ON_THE_WAY and not waits
